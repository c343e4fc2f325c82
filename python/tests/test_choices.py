"""Tuples, dicts and other objects reach the code as they were given, and come back so."""

import functools
import pathlib
import tempfile
import unittest

from scripts import Scripts

import wallaby
from wallaby._study.choices import Choices

FUNCTION = """
import math
class Head:
    pass

SHAPES = [(1, (2, None)), [1, [2, None]], {"k": (3,)}, None]
space = {
    "shape": SHAPES,
    "net": {"head": [Head], "act": [math.sin]},
    "extra": {"values": [(0.1, 0.2)], "when": {"shape": {"k": (3,)}}},
}

def f(config):
    assert config["net"] == {"head": Head, "act": math.sin}, config
    assert config.get("extra") == ((0.1, 0.2) if config["shape"] == {"k": (3,)} else None), config
    return SHAPES.index(config["shape"])

study = wallaby.run(f, space=space, metric="loss", sampler="grid")
rows = study.trials.to_dict("records")
assert [row["end"] for row in rows] == ["completed"] * 4, rows
assert [row["shape"] for row in rows] == SHAPES, rows
assert study.best.config == {"shape": SHAPES[0], "net": {"head": Head, "act": math.sin}}, study.best.config
assert wallaby.Study(study.path).best.config["shape"] == SHAPES[0]
show(study)
"""

CLASS = """
class Model:
    def build(self, config, data):
        assert config["shape"] == self.config["shape"] == (1, 2)
    def train(self, rows): pass
    def validate(self, rows): return {"loss": 7, "samples": 1}
    def save(self, path): open(path, "w").close()
    def load(self, path): pass

settings = {"data.format": "files", "data.validation": "b"}
study = wallaby.run(Model, data="a", space={"shape": [(1, 2)]}, trials=1, epochs=1, settings=settings)
assert type(study.best.model()) is Model
show(study)
"""

OBJECTS = """
class Aug:
    def __init__(self, k): self.k = k
    def loss(self): return {loss}

def f(config): return config["aug"].loss()

study = wallaby.run(f, space={{"aug": [Aug(k) for k in {ks}]}}, metric="loss", accept_changes=True)
study.retry()
rows = [row for row in study.trials.to_dict("records") if row["end"] == "completed"]
found = sorted((row["loss"], getattr(row["aug"], "k", None)) for row in rows)
assert found == {expected}, found
show(study)
"""


class InTrials(Scripts):
    def test_a_function_gets_its_choices_in_a_fork(self) -> None:
        self.assertEqual(self.run_script(FUNCTION).trials, 4)

    def test_a_function_gets_its_choices_in_a_new_process(self) -> None:
        self.assertEqual(self.run_script(FUNCTION, forks=False).trials, 4)

    def test_a_class_gets_its_choices(self) -> None:
        self.write("a", "a")
        self.write("b", "b")
        first = self.run_script(CLASS)
        self.assertEqual(first.best, 7)
        self.wallaby("extend", first.path, "--epochs", 2)
        self.assertEqual([row["end"] for row in self.json("trials", first.path)], ["completed"])

    def test_objects_keep_their_records_across_revisions(self) -> None:
        for ks, expected in [
            ([1], [(1, 1)]),
            ([2], [(1, None), (2, 2)]),
            ([50, 1, 2], [(1, 1), (2, 2), (50, 50)]),
        ]:
            self.run_script(OBJECTS.format(loss="self.k", ks=ks, expected=expected))

    def test_a_fix_in_the_class_of_a_choice_keeps_the_choice(self) -> None:
        self.run_script(OBJECTS.format(loss="1 / self.k", ks=[0, 1], expected=[(1, 1)]))
        self.run_script(OBJECTS.format(loss="self.k", ks=[0, 1], expected=[(0, 0), (1, 1)]))

    def test_a_retried_trial_whose_choice_was_removed_runs_with_a_remaining_one(self) -> None:
        self.run_script(OBJECTS.format(loss="1 / self.k", ks=[0, 1], expected=[(1, 1)]))
        done = self.run_script(OBJECTS.format(loss="1 / self.k", ks=[1], expected=[(1, 1), (1, 1)]))
        self.assertEqual(done.trials, 2)

    def test_a_name_is_not_given_to_the_function_of_another_module(self) -> None:
        text = "import cmath, functools, math\ndef f(config): return abs(config['g'](4))\n"
        text += "show(wallaby.run(f, space={{'g': [{}]}}, metric='loss', accept_changes=True))"
        first = self.run_script(text.format("math.sqrt"))
        self.assertIn("wrap the new one in functools.partial", self.error_of(text.format("cmath.sqrt")))
        self.assertEqual(self.run_script(text.format("functools.partial(cmath.sqrt)"))[:3], (first.path, 2, 2))


class InThisProcess(unittest.TestCase):
    def test_a_loop_hands_out_enqueued_choices(self) -> None:
        shapes = [(1, 2), {"k": [1]}, None]
        space = {"shape": shapes, "x": dict(low=0.0, high=1.0)}
        with tempfile.TemporaryDirectory() as folder:
            with wallaby.Loop(space, "loss", trials=1, folder=pathlib.Path(folder)) as first:
                for trial in first:
                    trial.tell(1)
            for shape in shapes:
                first.study.enqueue(shape=shape)
            with wallaby.Loop(space, "loss", trials=4, folder=pathlib.Path(folder)) as second:
                given = []
                for trial in second:
                    given.append(trial.config["shape"])
                    trial.tell(0)
        self.assertEqual(given, shapes)

    def test_an_object_outside_a_list_is_no_choice(self) -> None:
        with self.assertRaisesRegex(TypeError, "a list of choices"):
            Choices().encode_space({"act": abs})
        self.assertEqual(Choices().encode_space({"act": [abs]}), {"act": ["abs"]})

    def test_choices_with_one_label_stay_apart(self) -> None:
        choices, functions = Choices(), [lambda: 1, lambda: 2]
        labels = choices.encode_space({"f": functions})["f"]
        self.assertEqual([choices.decode({"f": label})["f"] for label in labels], functions)

    def test_a_label_does_not_depend_on_the_position(self) -> None:
        for pair in [[lambda: 1, lambda: 2], [functools.partial(max, k) for k in (1, 2)], [abs, "abs"]]:
            forward, backward = (Choices().encode_space({"f": it})["f"] for it in (pair, pair[::-1]))
            self.assertEqual(forward, backward[::-1])
            self.assertEqual(len(set(forward)), 2)

    def test_objects_that_cannot_be_compared_stay_apart(self) -> None:
        choices, generators = Choices(), [(i for i in [k]) for k in (1, 2)]
        labels = choices.encode_space({"g": generators})["g"]
        self.assertEqual([choices.decode({"g": label})["g"] for label in labels], generators)

    def test_a_label_by_position_is_not_decoded(self) -> None:
        choices = Choices()
        choices.encode_space({"f": [lambda: 1, lambda: 2]})
        self.assertEqual(choices.decode({"f": "<lambda> #0"}), {"f": "<lambda> #0"})
