"""Released interfaces may only grow, and a stored `wallaby.run` call finds its study again."""

import pathlib
import re
import subprocess
import sys
import tempfile
import unittest

from interfaces import call, interfaces

TESTS = pathlib.Path(__file__).parents[2] / "tests"


def plain_enums(text):
    """With Optuna installed, its own `TrialState` is used, whose `repr` has the number too."""
    return re.sub(r"<(TrialState\.\w+): \d>", r"\1", text)


class Released(unittest.TestCase):
    maxDiff = None

    def test_nothing_is_removed_from_a_released_interface(self):
        current, snapshots = interfaces(), sorted(TESTS.glob("released/interfaces-*.txt"))
        self.assertGreaterEqual(len(snapshots), 5)
        for snapshot in snapshots:
            with self.subTest(snapshot.name):
                self.assertEqual(
                    sorted(set(snapshot.read_text().splitlines()) - set(map(plain_enums, current))), []
                )

    def test_a_run_with_shards_and_a_chunked_checkpoint_opens(self):
        with tempfile.TemporaryDirectory() as folder:
            subprocess.run(["tar", "-xzf", TESTS / "fixtures/format-3-shards.tar.gz"], cwd=folder, check=True)
            run, weights = pathlib.Path(folder, "run"), pathlib.Path(folder, "weights")
            self.assertEqual(call("hashes", run), pathlib.Path(folder, "hashes").read_text())
            call("weights", run, "0", "--stored", "--out", weights)
            self.assertEqual(weights.read_bytes(), bytes([4]) + bytes(20_000_000))

    @unittest.skipUnless(sys.platform == "linux", "the fixture refers to /proc")
    def test_the_same_call_resumes_and_extends_a_study_of_format_2(self):
        self.repeat_the_call_of("format-2")

    @unittest.skipUnless(sys.platform == "linux", "the fixture refers to /proc")
    def test_the_same_call_resumes_and_extends_a_study_of_release_0_3(self):
        self.repeat_the_call_of("release-0.3")

    @unittest.skipUnless(sys.platform == "linux", "the fixture refers to /proc")
    def test_the_same_calls_resume_and_extend_the_studies_of_release_0_4(self):
        self.repeat_the_call_of("release-0.4")
        # A function's study names its project's folder, so in another one it is found but not extended.
        self.repeat_the_call_of("release-0.4", "call_function.py", "called_function", budgets=["2"])

    @unittest.skipUnless(sys.platform == "linux", "the fixture refers to /proc")
    def test_the_same_calls_resume_and_extend_the_studies_of_release_0_5(self):
        self.repeat_the_call_of("release-0.5")
        self.repeat_the_call_of("release-0.5", "call_function.py", "called_function", budgets=["2"])

    def test_optuna_studies_of_release_0_4_open_whole_and_continue_in_every_storage(self):
        self.continue_the_optuna_studies_of("release-0.4")

    def test_optuna_studies_of_release_0_5_open_whole_and_continue_in_every_storage(self):
        self.continue_the_optuna_studies_of("release-0.5")

    def continue_the_optuna_studies_of(self, fixture):
        with tempfile.TemporaryDirectory() as folder:
            subprocess.run(["tar", "-xzf", TESTS / f"fixtures/{fixture}.tar.gz"], cwd=folder, check=True)
            before = pathlib.Path(folder, "expected/call_optuna.txt").read_text().splitlines()
            printed = subprocess.check_output([sys.executable, "call_optuna.py", "1"], cwd=folder, text=True)
            self.assertEqual([line for line in plain_enums(printed).splitlines() if line in before], before)
            self.assertEqual(len(printed.splitlines()), len(before) + 3)

    def repeat_the_call_of(self, fixture, script="call.py", runs="called", budgets=("2", "3")):
        with tempfile.TemporaryDirectory() as folder:
            subprocess.run(["tar", "-xzf", TESTS / f"fixtures/{fixture}.tar.gz"], cwd=folder, check=True)
            (stored,) = (it.parent for it in pathlib.Path(folder).glob(f"{runs}/*/run.json"))
            before = call("hashes", stored)
            for trials in budgets:
                printed = subprocess.check_output([sys.executable, script, trials], cwd=folder, text=True)
                self.assertEqual(printed.split()[-2:], [f"{runs}/{stored.name}", trials])
                self.assertTrue(call("hashes", stored).startswith(before))
