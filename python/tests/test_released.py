"""The names that the user docs of 0.6 show still exist, and a stored `wallaby.run` call finds its study again."""

import contextlib
import itertools
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import unittest

from interfaces import call, interfaces

import wallaby

TESTS = pathlib.Path(__file__).parents[2] / "tests"


def plain_enums(text):
    """With Optuna installed, its own `TrialState` is used, whose `repr` has the number too."""
    return re.sub(r"<(TrialState\.\w+): \d>", r"\1", text)


@contextlib.contextmanager
def unpacked(fixture):
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run(["tar", "-xzf", TESTS / f"fixtures/{fixture}.tar.gz"], cwd=folder, check=True)
        yield pathlib.Path(folder)


class Released(unittest.TestCase):
    maxDiff = None

    def test_every_name_that_the_docs_of_release_0_6_show_exists(self):
        documented = (TESTS / "released/documented-0.6.txt").read_text().splitlines()
        self.assertEqual(sorted(set(documented) - interfaces()), [])

    def test_a_run_with_shards_and_a_chunked_checkpoint_opens(self):
        with unpacked("format-3-shards") as folder:
            run, weights = pathlib.Path(folder, "run"), pathlib.Path(folder, "weights")
            self.assertEqual(call("hashes", run), pathlib.Path(folder, "hashes").read_text())
            call("weights", run, "0", "--stored", "--out", weights)
            self.assertEqual(weights.read_bytes(), bytes([4]) + bytes(20_000_000))

    @unittest.skipUnless(sys.platform == "linux", "the fixture refers to /proc")
    def test_the_studies_of_calls_before_release_0_5_open_and_can_be_extended(self):
        for fixture in ("format-2", "release-0.3", "release-0.4"):
            with self.subTest(fixture), unpacked(fixture) as folder:
                (stored,) = (it.parent for it in folder.glob("called/*/run.json"))
                before = call("hashes", stored)
                call("extend", stored, "--trials", "+1", folder=folder)
                self.assertTrue(call("hashes", stored).startswith(before))
                self.assertEqual(len(wallaby.Study(stored).trials), 3)

    @unittest.skipUnless(sys.platform == "linux", "the fixture refers to /proc")
    def test_the_same_calls_resume_and_extend_the_studies_of_releases_0_5_and_0_6(self):
        for fixture in ("release-0.5", "release-0.6"):
            with self.subTest(fixture):
                self.repeat_the_call_of(fixture)
                # A function's study names its project's folder, so in another one it is found but not extended.
                self.repeat_the_call_of(fixture, "call_function.py", "called_function", budgets=["2"])

    @unittest.skipUnless(sys.platform == "linux", "the fixture refers to /proc")
    def test_a_function_stored_without_the_edition_starts_over_and_ranks_by_its_last_value(self):
        self.repeat_with_and_without_the_edition("function", trained="2 1\n2 2\n2 3\n", best=(1, 1.0))

    @unittest.skipUnless(sys.platform == "linux", "the fixture refers to /proc")
    def test_a_function_stored_with_the_edition_resumes_and_ranks_by_its_best_epoch(self):
        self.repeat_with_and_without_the_edition("function-2027", trained="2 3\n", best=(2, 0.5))

    @unittest.skipUnless(sys.platform == "linux", "the fixture refers to /proc")
    def test_a_built_in_model_stored_with_or_without_the_edition_keeps_its_search(self):
        self.repeat_with_and_without_the_edition("model")
        self.repeat_with_and_without_the_edition("model-2027")

    @unittest.skipUnless(sys.platform == "linux", "the fixture refers to /proc")
    def test_the_edition_selects_between_two_stored_studies_of_one_call(self):
        with unpacked("release-0.6") as folder:
            runs = "calls/function-finished"
            (without,) = (it.parent.name for it in folder.glob(f"{runs}/*/run.json"))
            shutil.copytree(folder / "calls/function-2027-finished", folder / runs, dirs_exist_ok=True)
            (with_it,) = {it.parent.name for it in folder.glob(f"{runs}/*/run.json")} - {without}
            for edition, expected in [([], without), (["2027"], with_it), ([], without)]:
                command = [sys.executable, "call_edition.py", "function", runs, *edition]
                printed = subprocess.check_output(command, cwd=folder, text=True)
                self.assertEqual(printed.split()[-1], f"{runs}/{expected}")

    @unittest.skipUnless(sys.platform == "linux", "the fixture refers to /proc")
    def test_a_call_finds_its_study_again_after_one_that_states_the_old_default(self):
        with unpacked("release-0.6") as folder:
            runs, script = "calls/function-finished", folder / "call_edition.py"
            (stored,) = (it.parent.name for it in folder.glob(f"{runs}/*/run.json"))
            original = script.read_text()
            for text in (original.replace('metric="loss"', 'metric="loss", epochs=1'), original):
                script.write_text(text)
                command = [sys.executable, script.name, "function", runs]
                printed = subprocess.check_output(command, cwd=folder, text=True)
                self.assertEqual(printed.split()[-1], f"{runs}/{stored}")

    def test_optuna_studies_of_release_0_4_open_whole_and_continue_in_every_storage(self):
        self.continue_the_optuna_studies_of("release-0.4")

    def test_optuna_studies_of_release_0_5_open_whole_and_continue_in_every_storage(self):
        self.continue_the_optuna_studies_of("release-0.5")

    def test_optuna_studies_of_release_0_6_open_whole_and_continue_in_every_storage(self):
        self.continue_the_optuna_studies_of("release-0.6")

    def repeat_with_and_without_the_edition(self, study, trained=None, best=None):
        """The finished and the killed study are both found, and end with the results that 0.6 gave."""
        for state, edition in itertools.product(("finished", "killed"), ([], ["2027"])):
            with self.subTest(study, state=state, edition=edition), unpacked("release-0.6") as folder:
                runs = f"calls/{study}-{state}"
                (stored,) = (it.parent for it in folder.glob(f"{runs}/*/run.json"))
                # Each trial has a private view of the folder.
                outside = tempfile.TemporaryDirectory()
                self.addCleanup(outside.cleanup)
                (folder / "trained.log").symlink_to(f"{outside.name}/trained.log")
                command = [sys.executable, "call_edition.py", study.removesuffix("-2027"), runs, *edition]
                done = subprocess.run(command, cwd=folder, capture_output=True, text=True)
                self.assertEqual(done.stdout.split()[-1:], [f"{runs}/{stored.name}"], done.stderr)
                if "numerics class changes" not in done.stdout + done.stderr:
                    expected = folder / f"expected/{study}-finished/hashes"
                    self.assertEqual(call("hashes", stored), expected.read_text())
                if trained:
                    log, winner = folder / "trained.log", wallaby.Study(stored).best
                    self.assertEqual(log.read_text() if log.exists() else "", trained * (state == "killed"))
                    self.assertEqual((winner.epoch, winner.value), best)

    def continue_the_optuna_studies_of(self, fixture):
        with unpacked(fixture) as folder:
            before = pathlib.Path(folder, "expected/call_optuna.txt").read_text().splitlines()
            printed = subprocess.check_output([sys.executable, "call_optuna.py", "1"], cwd=folder, text=True)
            self.assertEqual([line for line in plain_enums(printed).splitlines() if line in before], before)
            self.assertEqual(len(printed.splitlines()), len(before) + 3)

    def repeat_the_call_of(self, fixture, script="call.py", runs="called", budgets=("2", "3")):
        with unpacked(fixture) as folder:
            (stored,) = (it.parent for it in pathlib.Path(folder).glob(f"{runs}/*/run.json"))
            before = call("hashes", stored)
            for trials in budgets:
                printed = subprocess.check_output([sys.executable, script, trials], cwd=folder, text=True)
                self.assertEqual(printed.split()[-2:], [f"{runs}/{stored.name}", trials])
                self.assertTrue(call("hashes", stored).startswith(before))
