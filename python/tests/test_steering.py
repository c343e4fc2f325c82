"""Repeats, guesses and the steering of single trials, from Python."""

import contextlib
import random
import tempfile
import unittest

import wallaby
from wallaby.study import StudyFailed

LOSS = dict(metric="loss", direction="minimize")


def noisy(config):
    return config["x"] + random.Random(wallaby.context().seed).random()


def branching(trial):
    x = trial.suggest_float("x", 0, 1) if trial.suggest_categorical("kind", ["a", "b"]) == "a" else 2
    return x + random.Random(wallaby.context().seed).random() / 100


def descending(config):
    """Each epoch lowers the loss by `step`."""
    state = wallaby.folder() / "loss"
    loss = float(state.read_text()) if state.exists() else 100.0
    for _ in range(config["length"]):
        loss -= config["step"]
        state.write_text(str(loss))
        wallaby.report(loss=loss)


class Counter:
    """Its loss falls by `step` with each partition."""

    def build(self, config, data):
        self.config, self.loss = config, 100.0

    def train(self, rows):
        self.loss -= self.config["step"]
        return {"loss": self.loss}

    def validate(self, rows):
        return {"loss": self.loss}

    def save(self, path):
        with open(path, "w") as file:
            file.write(str(self.loss))

    def load(self, path):
        with open(path) as file:
            self.loss = float(file.read())


def by_number(study):
    return {row["trial"]: row for row in study.trials.to_dict("records")}


class Steering(unittest.TestCase):
    def setUp(self):
        self.enterContext(contextlib.chdir(self.enterContext(tempfile.TemporaryDirectory())))

    def test_a_finished_call_is_repeated_with_more_trials_for_repeats(self):
        search = dict(space={"x": dict(low=0.0, high=9.0, guess=0.5)}, **LOSS)
        first = wallaby.run(noisy, trials=6, **search)
        self.assertEqual(by_number(first)[0]["x"], 0.5)
        study = wallaby.run(noisy, trials=14, repeats=8, **search)
        self.assertEqual(study.path, first.path)
        best = study.best
        low, high = best.repeats["interval"]
        self.assertEqual(len(set(best.repeats["values"])), 4)
        self.assertTrue(low < best.config["x"] + 0.5 < high, best)
        self.assertIn("95 % interval", repr(best))

    def test_repeats_of_a_define_by_run_function_get_the_same_values(self):
        study = wallaby.run(branching, trials=8)
        study.repeat(8)
        rows, best = by_number(study), study.best
        self.assertEqual({rows[trial]["x"] for trial in best.repeats["trials"]}, {rows[best.repeats["of"]]["x"]})

    def test_a_guess_may_be_any_choice(self):
        space = {"x": [1.0], "shape": dict(values=[(1, 2), (3, 4), None], guess=(3, 4))}
        study = wallaby.run(noisy, space=space, sampler="random", trials=1, **LOSS)
        self.assertEqual(study.best.config["shape"], (3, 4))

    def test_a_clone_of_a_function_that_has_returned_continues_from_its_files(self):
        space = {"step": dict(low=1.0, high=9.0, guess=2.0), "length": 2}
        study = wallaby.run(descending, space=space, trials=1, epochs=2, settings={"model.resumes": True}, **LOSS)
        study.clone(0, {"step": 5.0}, weights=True, epochs="+2")
        self.assertEqual((study.best.trial, study.best.value, study.best.epoch), (1, 86.0, 4), by_number(study))

    def test_a_function_that_has_returned_and_does_not_resume_is_not_extended(self):
        space = {"step": [2.0], "length": 2}
        study = wallaby.run(descending, space=space, epochs=2, settings={"model.resumes": False}, **LOSS)
        with self.assertRaisesRegex(StudyFailed, "its program has exited: clone it"):
            study.extend(0, "+2")

    def test_a_class_is_validated_within_a_pass_extended_and_excluded(self):
        data = [[float(row)] for row in range(40)], [row % 2 for row in range(40)]
        settings = {"data.partitions": 4, "data.partitions_per_epoch": 1}
        study = wallaby.run(Counter, data=data, space={"step": [1.0, 2.0]}, epochs=4, settings=settings, **LOSS)
        self.assertEqual(list(study.epochs["loss"]), [99, 98, 97, 96, 98, 96, 94, 92])
        study.extend(0, 10)
        self.assertEqual((study.best.trial, study.best.value), (0, 90.0))
        study.exclude(0)
        self.assertEqual((study.best.trial, study.best.model().loss), (1, 92.0))
