"""Studies from Python, with the real program."""

import functools
import importlib.util
import os
import pathlib
import signal
import socket
import subprocess
import sys
import tempfile
import time
import unittest

import wallaby
from wallaby.process import program


def objective(config):
    return (config["x"] - 2) ** 2


def broken(config):
    raise ValueError(f"no such x: {config['x']}")


def as_rows(table):
    return table if isinstance(table, list) else table.to_dict("records")


SPACE = {"x": dict(low=-10.0, high=10.0)}
ERROR = dict(space=SPACE, metric="error", direction="minimize")


class Studies(unittest.TestCase):
    def setUp(self):
        self.before = os.getcwd()
        self.place = tempfile.TemporaryDirectory()
        os.chdir(self.place.name)

    def tearDown(self):
        os.chdir(self.before)
        self.place.cleanup()

    def test_the_same_call_goes_on_and_more_trials_are_added(self):
        first = wallaby.run(objective, trials=4, **ERROR)
        self.assertEqual(len(first.trials), 4)
        again = wallaby.run(objective, trials=4, **ERROR)
        more = wallaby.run(objective, trials=7, **ERROR)
        self.assertEqual((first.path, first.path), (again.path, more.path))
        self.assertEqual(len(more.trials), 7)
        self.assertLessEqual(more.best.value, first.best.value)
        other = wallaby.run(objective, trials=4, seed=1, **ERROR)
        self.assertNotEqual(other.path, first.path)

    def test_a_warm_start_is_found_from_the_working_directory(self):
        pathlib.Path("old.csv").write_text("x,error\n2.0,0.0\n9.0,49.0\n")
        settings = {"search.known": ["old.csv"]}
        first, again = (wallaby.run(objective, trials=2, settings=settings, **ERROR) for _ in range(2))
        self.assertEqual((len(first.trials), first.path), (2, again.path))

    def test_anything_that_can_be_called_is_searched(self):
        def inner(config):
            print("x: 100, error: 0")
            wallaby.report(error=config["x"] * offset)

        offset = 2
        ways = [
            inner,
            lambda config: config["x"] * offset,
            functools.partial(lambda k, config: config["x"] * k, 2),
        ]
        for at, way in enumerate(ways):
            found = wallaby.run(
                way, space={"x": [3, 4]}, metric="error", trials=2, name=f"way-{at}", direction="minimize"
            )
            self.assertEqual(found.best.value, 6)

    def test_a_report_is_an_epoch(self):
        def ten(config):
            for epoch in range(10):
                wallaby.report(error=epoch + config["x"])

        def errors(epochs):
            study = wallaby.run(
                ten, space={"x": [0]}, metric="error", direction="minimize", trials=1, epochs=epochs
            )
            return [row["error"] for row in as_rows(study.epochs)]

        self.assertEqual(errors(3), [0, 1, 2])
        self.assertEqual(errors(5), [0, 1, 2, 3, 4])
        self.assertEqual(errors(1), [9])

    def test_an_error_in_the_function_is_told_with_its_line(self):
        with self.assertRaises(wallaby.StudyFailed) as caught:
            wallaby.run(broken, trials=2, slots=1, **ERROR)
        self.assertIn("no such x", str(caught.exception))
        self.assertRegex(str(caught.exception), r"\.py, line \d+\)")

    def test_a_mistake_in_the_call_is_told_at_once(self):
        with self.assertRaises(wallaby.StudyFailed) as caught:
            wallaby.run(objective, space=SPACE, metric="reward")
        self.assertIn("objective.direction: missing", str(caught.exception))

    def test_a_command_is_searched(self):
        found = wallaby.run("echo loss: {x}", space=SPACE, metric="loss", trials=3)
        self.assertEqual(found.best.value, found.best.config["x"])

    def test_a_loop_names_a_result_that_comes_too_late(self):
        with wallaby.Loop(SPACE, "error", "minimize", trials=1, settings={"budget.stall": "1s"}) as loop:
            trial = loop.ask()
            # The wire closes when the trial's process is ended.
            self.assertEqual(trial._wire.recv(1), b"")
            with self.assertRaisesRegex(RuntimeError, "1.5.* is not recorded"):
                trial.tell(1.5)
            again = loop.ask()
            self.assertEqual(again.config, trial.config)
            again.tell(1.5)

    def test_an_open_trial_of_a_loop_shows_that_it_has_not_stalled(self):
        code = "import wallaby.loop as it; it._SIGN_OF_LIFE = 0.01; it.pass_on({})"
        with tempfile.TemporaryDirectory() as folder, socket.socket(socket.AF_UNIX) as server:
            server.bind(f"{folder}/loop")
            server.listen()
            environment = {**os.environ, "WALLABY_LOOP": f"{folder}/loop"}
            with subprocess.Popen([sys.executable, "-c", code], env=environment, stdout=subprocess.PIPE) as trial:
                with server.accept()[0] as wire:
                    lines = [trial.stdout.readline() for _ in range(2)]
                    wire.sendall(b'{"metrics": {"error": "1.0"}}\n')
                    trial.communicate()
        self.assertEqual((lines, trial.returncode), ([b"waiting for tell()\n"] * 2, 0))

    def test_a_loop_is_asked_and_told_and_goes_on(self):
        def loop(trials):
            return wallaby.Loop(SPACE, "error", "minimize", trials=trials, slots=2)

        first = loop(6)
        one, two = first.ask(), first.ask()
        with self.assertRaisesRegex(RuntimeError, "2 trials are awaiting"):
            first.ask()
        two.tell(5)
        one.fail("the machine was on fire")
        third = first.ask()
        first.close()
        second = loop(6)
        told = [trial for trial in second if trial.tell(objective(trial.config)) is None]
        self.assertEqual(len(told), 4)
        self.assertIn(third.config, [trial.config for trial in told])
        self.assertEqual(len(second.study.trials), 6)

    def test_a_study_ends_with_its_process(self):
        script = pathlib.Path("script.py")
        script.write_text(
            "import time, wallaby\n"
            "def slow(config):\n    time.sleep(0.3)\n    return config['x']\n"
            f"wallaby.run(slow, space={SPACE}, metric='error', direction='minimize', trials=1000)\n"
        )
        script_run = subprocess.Popen([sys.executable, script])
        while not list(pathlib.Path("runs").glob("*/running/*")):
            self.assertIsNone(script_run.poll())
            time.sleep(0.05)
        script_run.send_signal(signal.SIGKILL)
        script_run.wait()
        [run] = [path for path in pathlib.Path("runs").iterdir() if path.suffix != ".study"]
        deadline = time.monotonic() + 30
        show = [program(), "show", run]
        while "interrupted" not in subprocess.run(show, capture_output=True, text=True).stdout:
            self.assertLess(time.monotonic(), deadline)
            time.sleep(0.1)

    @unittest.skipUnless(importlib.util.find_spec("pandas"), "there is no pandas")
    def test_a_table_is_learnt_and_asked(self):
        import pandas

        frame = pandas.DataFrame({"a": [37 * row % 200 for row in range(200)], "b": ["x", "y"] * 100})
        frame["label"] = (frame.a > 100).map({True: "high", False: "low"})
        found = wallaby.run("trees", data=frame, target="label", trials=2, epochs=3, name="table")
        self.assertGreater(found.best.value, 0.9)
        answers = found.best.predict(frame.drop(columns="label"))
        self.assertGreater((answers["class"] == frame.label).mean(), 0.9)
        self.assertEqual(len(found.epochs), 6)
        self.assertIn("<iframe srcdoc=", found.report()._repr_html_())
        with self.assertRaisesRegex(TypeError, "no class of yours"):
            found.best.model()

    @unittest.skipUnless(importlib.util.find_spec("pandas"), "there is no pandas")
    def test_categories_of_intervals_and_periods_are_read_as_their_text(self):
        import pandas

        ages = pandas.Series([37 * row % 100 for row in range(200)])
        months = pandas.period_range("2020-01", periods=4, freq="M").repeat(50)
        frame = pandas.DataFrame({"band": pandas.cut(ages, [0, 30, 60, 99]), "month": months.astype("category")})
        # It depends on both columns, since one that predicts it alone is left out as a leak.
        frame["label"] = pandas.cut((ages > 30) * 1 + (months.month > 2), [-1, 1, 2])
        found = wallaby.run("trees", data=frame, target="label", trials=1, epochs=3, name="bands")
        answers = found.best.predict(frame.drop(columns="label"))
        self.assertEqual(list(answers["class"]), list(frame.label.astype(str)))
        self.assertEqual(frame.band.cat.categories.inferred_type, "interval")


class Sources(unittest.TestCase):
    def test_code_of_a_script_becomes_a_script_with_all_that_it_uses(self):
        script = pathlib.Path(tempfile.mkdtemp(), "script.py")
        script.write_text(
            "import math, array\n"
            "from collections import OrderedDict as Ordered\n"
            "from wallaby import source\nfrom wallaby._code.script import script_of\n"
            "WIDTH = 3\nnumbers = array.array('d', [1.0])\nunused = open(__file__, 'a')\n"
            "def helper(x):\n    return math.sqrt(x) + WIDTH\n"
            "class Base:\n    def half(self):\n        return helper(4) / 2\n"
            "class Model(Base):\n    def build(self, config, data):\n"
            "        unused = Ordered(a=numbers)\n        return unused\n"
            "text = script_of(Model, {}).body\n"
            "assert 'numbers = _study_values.load()' in text, text\n"
            "assert 'WIDTH = 3' in text and 'class Base' in text and 'import math' in text, text\n"
            "assert 'unused = open' not in text\n"
            "def lazy(config):\n    return unused.read()\n"
            "try:\n    script_of(lazy, {})\nexcept source.NotMovable as error:\n    print(error)\n"
        )
        done = subprocess.run([sys.executable, script], capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertIn("lazy uses unused, a TextIOWrapper that other processes cannot load", done.stdout)

    def test_other_code_is_another_study_and_the_same_is_the_same(self):
        script = pathlib.Path(tempfile.mkdtemp(), "script.py")

        def said(text):
            script.write_text(f"from wallaby._identity.identity import identity\n{text}\nprint(identity(f))\n")
            return subprocess.run([sys.executable, script], capture_output=True, text=True, check=True).stdout

        first = said("NAMES = {'a', 'b', 'c', 'd'}\ndef g(x): return x\ndef f(c): return g(1) in NAMES")
        moved = said("NAMES = {'a', 'b', 'c', 'd'}\n\n\ndef g(x): return x\ndef f(c): return g(1) in NAMES")
        other = said("NAMES = {'a', 'b', 'c', 'd'}\ndef g(x): return -x\ndef f(c): return g(1) in NAMES")
        self.assertEqual(first, moved)
        self.assertNotEqual(first, other)


if __name__ == "__main__":
    unittest.main()
