"""Define-by-run objectives, and declared spaces as other tools write them."""

import contextlib
import io
import os
import subprocess
import unittest

from projects import Project

import wallaby
from wallaby.process import program

SCRIPT = """
import os
import time

import optuna


def objective(trial: optuna.Trial):
    x = trial.suggest_float("x", -10, 10)
    cost = (x - 2) ** 2
    if trial.suggest_categorical("family", ["deep", None]):
        layers = trial.suggest_int("layers", 1, 3)
        cost += sum(trial.suggest_float(f"rate_{at}", 1e-3, 1, log=True) for at in range(layers))
    else:
        cost += trial.suggest_int("even", 0, 2 * int(abs(x)), step=2)
    for step in range(3):
        time.sleep(float(os.environ.get("PAUSE", 0)))
        trial.report(cost + 1 / (step + 1), step)
        if trial.should_prune():
            raise optuna.exceptions.TrialPruned()
    # Asked for after the reports, so only by trials that survive them.
    return cost + trial.suggest_float("late", 0, 0.1)
"""

STUDY = """
[model]
function = "train.py:objective"
[search]
space = "dynamic"
[budget]
trials = 24
"""


def rows_of(study):
    rows = study.trials
    rows = rows if isinstance(rows, list) else rows.astype(object).where(rows.notna(), None).to_dict("records")
    return sorted(rows, key=lambda row: row["trial"])


class InThisProcess(Project):
    def setUp(self):
        super().setUp()
        self.enterContext(contextlib.chdir(self.project))
        self.errors = self.enterContext(contextlib.redirect_stderr(io.StringIO()))


class Dynamic(InThisProcess):
    def test_the_search_learns_and_records_what_the_objective_was_given(self):
        def objective(trial):
            x, scale = trial.suggest_float("x", -10, 10), trial.suggest_categorical("scale", [abs, (1, 2), abs])
            trial.set_user_attr("seen", {"number": trial.number, "x": trial.params["x"], "is_abs": scale is abs})
            return -((x - 2) ** 2)

        study = wallaby.run(objective, direction="maximize", trials=25)
        # Random search comes this close once in eight such studies.
        self.assertAlmostEqual(study.best.config["x"], 2, delta=0.05)
        seen = {
            "number": study.best.trial,
            "x": study.best.config["x"],
            "is_abs": study.best.config["scale"] != [1, 2],
        }
        self.assertEqual(study.best.attributes, {"seen": seen})
        for row in rows_of(study):
            self.assertEqual(row["value"], -((row["x"] - 2) ** 2))

    def test_failed_and_self_pruned_trials_keep_their_hyperparameters_and_never_win(self):
        def objective(trial):
            x = trial.suggest_int("x", 0, 2)
            if x == 0:
                raise wallaby.TrialPruned()
            return 1 / (x - 1)

        study = wallaby.run(objective, trials=3, settings={"search.first": [{"x": 0}, {"x": 1}, {"x": 2}]})
        found = [(row["x"], row["end"], row["objective"]) for row in rows_of(study)]
        self.assertEqual(found, [(0, "stopped", None), (1, "failed", None), (2, "completed", 1)])
        study.enqueue(x=2)

    def test_only_should_prune_prunes_and_the_objective_may_clean_up(self):
        def objective(trial, asks):
            for step in range(3):
                trial.report(trial.number, step)
                if asks and trial.should_prune():
                    print("cleaned up")
                    raise wallaby.TrialPruned()
            return 100 - trial.number

        pruned = wallaby.run(lambda trial: objective(trial, True), trials=7)
        self.assertEqual([row["end"] for row in rows_of(pruned)], 5 * ["completed"] + 2 * ["stopped"])
        self.assertEqual((pruned.best.trial, pruned.best.value), (4, 96))
        self.assertIn("cleaned up", pruned.log(5))
        whole = wallaby.run(lambda trial: objective(trial, False), trials=7)
        self.assertEqual((whole.best.trial, whole.best.value), (6, 94))

    def test_a_name_with_a_range_in_each_branch_is_not_pushed_to_their_ends(self):
        def objective(trial):
            if trial.number == 19:
                return -1
            low, high = (1e-6, 1e-3) if trial.suggest_categorical("adam", [True, False]) else (1e-2, 1)
            return abs(trial.suggest_float("rate", low, high, log=True) - 1e-4)

        study = wallaby.run(objective, trials=20, settings={"search.first": [{"adam": True, "rate": 5}]})
        self.assertEqual(len({row["rate"] for row in rows_of(study)}), 20)
        self.assertEqual((study.best.trial, study.best.config), (19, {}))
        self.assertIn("enqueued rate = 5 was not used", self.errors.getvalue())

    def test_a_trial_that_is_cut_off_by_epochs_ranks_after_those_that_return(self):
        def objective(trial):
            for step in range(2 + 2 * trial.number):
                trial.report(0, step)
                trial.should_prune()
            return 10 + trial.suggest_int("wide", -(2**63), 2**63 - 1) % 2

        rows = rows_of(wallaby.run(objective, trials=2, epochs=3))
        self.assertEqual([(row["rank"], row["end"]) for row in rows], [(1, "completed"), (2, "stopped")])
        self.assertGreater(abs(rows[0]["wide"]), 2**32)

    def test_a_tuple_has_one_value_for_each_direction(self):
        def objective(trial):
            x = trial.suggest_float("x", 0, 1)
            return x, 2 * x

        for row in rows_of(wallaby.run(objective, direction=["minimize", "maximize"], trials=3)):
            self.assertEqual((row["value_0"], row["value_1"]), (row["x"], 2 * row["x"]))
        with self.assertRaisesRegex(wallaby.StudyFailed, "expected a number, one for each direction"):
            wallaby.run(objective, trials=1)
        with self.assertRaisesRegex(wallaby.StudyFailed, '"x" has a log scale and low 0'):
            wallaby.run(lambda trial: trial.suggest_float("x", 0, 1, log=True), trials=1)

    def test_a_function_with_a_metric_and_no_space_still_gets_an_empty_config(self):
        self.assertEqual(wallaby.run(lambda config: len(config), metric="loss", trials=1).best.value, 0)


class Declared(InThisProcess):
    def test_none_nesting_and_reserved_names_reach_the_function_and_other_values_are_kept(self):
        def objective(config):
            return {"loss": 1, "given": config, "note": "a text", "folds": [1, 2]}

        optim = {"lr": [0.1], "kind": "sgd", "schedule": {"steps": dict(low=3, high=4)}}
        space = {"depth": [None], "optim": optim, "family": ["vit"], "folder": "x", "a.b": [1]}
        best = wallaby.run(objective, space=space, metric="loss", trials=1).best
        optim = {"lr": 0.1, "kind": "sgd", "schedule": {"steps": 3}}
        config = {"depth": None, "optim": optim, "family": "vit", "folder": "x", "a.b": 1}
        self.assertEqual(best.attributes, {"given": best.config, "note": "a text", "folds": [1, 2]})
        best.config["optim"]["schedule"]["steps"] = 3
        self.assertEqual(best.config, config)

    def test_a_range_in_other_words_is_an_error_and_no_nested_value(self):
        for values in ({"min": 0, "max": 1}, {"choices": [1, 2]}, {"lo": 0, "hi": 1}):
            with self.subTest(values), self.assertRaisesRegex(wallaby.StudyFailed, "search.space.x"):
                wallaby.run(lambda config: 0, space={"x": values}, metric="loss")


class FromAFile(Project):
    def trials(self, study):
        return {row.pop("trial"): row for row in self.json("trials", study)}

    def test_slots_kills_and_a_cluster_change_no_trial(self):
        self.write("train.py", SCRIPT)
        self.write("study.toml", STUDY)
        self.wallaby("run", "study.toml", "--run", "one", "--set", "run.slots=1")
        expected = self.trials("one")
        self.assertEqual({row["end"] for row in expected.values()}, {"completed", "stopped"})
        for row in expected.values():
            self.assertEqual(row["config.late"] is None, row["end"] == "stopped", row)
            self.assertEqual(row["config.layers"] is None, row["config.family"] is None, row)
            self.assertLessEqual(row["config.even"] or 0, 2 * abs(row["config.x"]))
        self.wallaby("verify", "one")

        run = ["run", "study.toml", "--run", "many", "--set", "run.slots=4", "--json"]
        options = {"cwd": self.project, "env": {**self.environment, "PAUSE": "0.05"}, "text": True}
        with subprocess.Popen([program(), *run], stdout=subprocess.PIPE, **options) as killed:
            ended = (line for line in killed.stdout if "trial_ended" in line)
            for _ in range(12):
                next(ended)
            killed.kill()
        self.wallaby(*run)
        self.assertEqual(self.trials("many"), expected)

        self.start_cluster(3, lambda name: ["--user", os.geteuid()])
        self.wallaby("submit", "study.toml", "--name", "remote")
        self.wait_for(lambda: len(self.trials("remote")) > 10)
        self.nodes["n1"].kill()
        self.end_of("remote")
        self.assertEqual(self.trials("remote"), expected)


if __name__ == "__main__":
    unittest.main()
