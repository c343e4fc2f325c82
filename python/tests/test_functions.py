"""What a function returns besides metrics, what it cannot share with other trials, and inactive placeholders."""

import re
import sys
import unittest

from scripts_of_users import UserProject

from wallaby._trial.shared_state import Snapshot

FUNCTION = {"function": "train.py:objective"}


def changed(definitions: str) -> list[str]:
    """The names in the warning after one call of `f`."""
    scope = {"__name__": "__main__"}
    exec(compile(definitions, "notebook.py", "exec"), scope)
    snapshot = Snapshot(scope["f"])
    scope["f"]()
    return re.findall("`(.*?)`", (snapshot.warning() or "").partition(", but")[0])


class Changes(unittest.TestCase):
    def test_what_a_function_changes_is_named(self) -> None:
        for name, definitions in [
            ("results", "results = []\ndef f(): results.append(1)"),
            ("best", "def f():\n global best\n best = object()"),
            ("history", "history = {'loss': []}\ndef log(): history['loss'].append(1)\ndef f(): log()"),
            ("count", "def make():\n count = 0\n def f():\n  nonlocal count\n  count += 1\n return f\nf = make()"),
            ("load", "import functools\n@functools.cache\ndef load(): return 1\ndef f(): load()"),
            ("ids", "import itertools\nids = itertools.count()\ndef f(): next(ids)"),
            ("scores", "import numpy\nscores = numpy.zeros(9)\ndef f(): scores[3] = 1"),
            ("self", "class Objective:\n def __call__(self): self.best = 1\nf = Objective()"),
            ("rng", "import numpy\nrng = numpy.random.default_rng(0)\ndef f(): rng.random()"),
            ("state", "import numpy\nstate = numpy.random.RandomState(0)\ndef f(): state.rand()"),
            ("dice", "import random\ndice = random.Random(0)\ndef f(): dice.random()"),
            ("done", "import queue\ndone = queue.Queue()\ndef f(): done.put(1)"),
            ("Stats", "class Stats: calls = 0\ndef f(): Stats.calls += 1"),
        ]:
            with self.subTest(name):
                self.assertEqual(changed(definitions), [name])

    def test_reading_and_the_state_of_libraries_are_no_change(self) -> None:
        definitions = """
import logging, numpy, random
data, log, rng, nan = [numpy.ones(3), {"a": 1}], logging.getLogger("a"), random.Random(), float("nan")
def f():
    global json
    import json
    log.info(nan)
    results = list(data)
    results.append((rng, random.random()))
"""
        self.assertEqual(changed(definitions), [])


class Functions(UserProject):
    def test_a_changed_global_is_said_once_and_the_advice_works(self) -> None:
        script = """
        import wallaby
        results = []

        def shares(config):
            results.append(config["x"])
            return config["x"]

        def returns(config):
            (wallaby.folder() / "model").write_text(f"model {config['x']}")
            return {"loss": config["x"], "results": [config["x"]]}

        wallaby.run(shares, space={"x": [1, 2, 3]}, metric="loss")
        best = wallaby.run(returns, space={"x": [1, 2, 3]}, metric="loss").best
        print(best.attributes, (best.folder / "files/model").read_text())
        """
        said = self.script(script)
        self.assertEqual(said.count("the function changes `results`"), 1, said)
        self.assertIn("{'results': [1]} model 1", said)

    def test_a_global_generator_is_said_and_the_advice_works(self) -> None:
        script = """
        import numpy, os, wallaby
        rng = numpy.random.default_rng(0)
        own = lambda _: numpy.random.default_rng(int(os.environ["WALLABY_SEED"])).random()
        for name, objective in [("shared", lambda _: rng.random()), ("own", own)]:
            study = wallaby.run(objective, space={"x": [1, 2, 3]}, metric="loss", name=name)
            print(name, len(set(study.trials["objective"])))
        """
        said = self.script(script)
        self.assertEqual(said.count("the function draws from `rng`"), 1, said)
        self.assertRegex(said, "shared 1(.|\n)*own 3")

    def test_rows_written_to_a_file_that_the_script_opened_arrive_once(self) -> None:
        script = """
        import csv, wallaby

        def objective(config):
            writer.writerow([config["x"], config["weights"][1]])
            return config["x"]

        with open("results.csv", "w") as file:
            writer = csv.writer(file)
            writer.writerow(["x"])
            wallaby.run(objective, space={"x": [1, 2, 3], "weights": {0: 1, 1: 5}}, metric="loss")
        print(sorted(open("results.csv").read().split()))
        """
        self.assertIn("['1,5', '2,5', '3,5', 'x']", self.script(script))

    def test_a_returned_object_fails_only_a_trial_that_has_not_reported(self) -> None:
        code = """
        import wallaby

        def objective(config):
            if config["x"] < 5:
                wallaby.report(loss=config["x"])
            return [object(), "done", {"model": object()}, (0.5, object()), object()][config["x"] - 1]
        """
        self.write("train.py", code)
        said = self.study(FUNCTION, trials=5)
        self.assertEqual(self.column("objective"), [1, 2, 3, 4, None])
        self.assertIn("objective returned a value of type object, expected a number", said)
        self.assertIn("returns a tuple, which is ignored", said)

    def test_what_a_library_prints_at_exit_does_not_hide_the_exception(self) -> None:
        code = "import atexit, sys\natexit.register(print, 'leak\\n' * 200, file=sys.stderr)"
        self.write("train.py", code + "\ndef objective(config): raise KeyError('width')")
        self.assertRegex(self.study(FUNCTION, trials=1), r"KeyError: 'width' \(.*train.py, line 3\)")


class InactivePlaceholders(UserProject):
    def test_the_program_gets_its_default_or_the_error_names_forms_that_work(self) -> None:
        code = """
        import argparse, json
        parser = argparse.ArgumentParser()
        parser.add_argument("--momentum", "--beta", type=json.loads, default=5)
        parser.add_argument("rest", nargs="*", type=json.loads)
        given = parser.parse_args()
        print("loss:", (given.rest[0] or 5) if given.rest else given.momentum)
        """
        self.write("train.py", code)
        search = {"space": {"x": [1, 2], "momentum": {"values": [9], "when": {"x": 2}}}}
        said = self.study({"command": f"{sys.executable} train.py {{momentum}}"}, search=search)
        self.assertIn("write {--momentum} or {momentum:--option}", said)
        for form in ("--momentum {momentum}", "{--momentum}", "{momentum:--beta}", "{momentum:json}"):
            self.study({"command": f"{sys.executable} train.py {form}"}, search=search)
            self.assertEqual(self.column("objective"), [5, 9], form)
