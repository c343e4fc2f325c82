"""`wallaby.run` with an edition, or without a declared number of epochs."""

import json
import pathlib
import re
from typing import Any

from scripts import Scripts

import wallaby

ROOT = pathlib.Path(__file__).parents[2]

# The best of the three epochs is the second.
TRAIN = """
def train(config):
    for epoch, loss in enumerate([3, 1, 2], 1):
        wallaby.report(loss=loss * config["x"], epoch=epoch)
"""
SCRIPT = """
echo "x = $1" >"$WALLABY_FOLDER/model"
echo "epoch 1 loss: $(($1 * 3))"
echo "epoch 2 loss: $1"
echo "epoch 3 loss: $(($1 * 2))"
"""
COMMAND = repr("sh train.sh {x}")


def call(arguments: str, model: str = "train") -> str:
    return f'{TRAIN}\nshow(wallaby.run({model}, space={{"x": [1, 2]}}, metric="loss", slots=1, {arguments}))'


class Edition(Scripts):
    def setUp(self) -> None:
        super().setUp()
        self.write("train.sh", SCRIPT)

    def test_the_best_epoch_of_a_function_ranks_it(self) -> None:
        outcome = self.run_script(call("edition=2027"))
        study = wallaby.Study(self.project / outcome.path)
        self.assertEqual((study.best.value, study.best.epoch, len(study.epochs)), (1, 2, 6))
        self.assertIsNone(study.best.command)

    def test_the_study_file_has_the_edition_and_none_of_its_defaults(self) -> None:
        outcome = self.run_script(call("edition=2027"))
        document: dict[str, Any] = json.loads(self.study_files(outcome.path)["study.json"])
        self.assertEqual(document["edition"], 2027)
        self.assertNotIn("resumes", document["model"])
        self.assertNotIn("epochs", document.get("budget", {}))

    def test_a_returned_value_still_ranks_a_function(self) -> None:
        script = call("edition=2027").replace("epoch=epoch)\n", "epoch=epoch)\n    return 2 * config['x']\n")
        self.assertEqual(self.run_script(script).best, 2)

    def test_the_setting_is_the_same_call_and_a_budget_extends_it(self) -> None:
        first = self.run_script(call("edition=2027, trials=1"))
        again = self.run_script(call("settings={'edition': 2027}, trials=2"))
        self.assertEqual((again.path, first.trials, again.trials), (first.path, 1, 2))

    def test_adding_the_edition_starts_another_study_and_says_so(self) -> None:
        without, added = self.run_script(call("")), self.run_script(call("edition=2027"))
        self.assertEqual((without.best, added.best), (2, 1))
        self.assertRegex(added.stderr, f"differs from {without.path} in .*edition")
        self.assertEqual(self.run_script(call("")).path, without.path)

    def test_a_declared_length_and_an_open_one_are_different_studies(self) -> None:
        for model in ("train", COMMAND):
            for lengths in (["epochs=1", "epochs='any'"], ["edition=2027, epochs=1", "edition=2027"]):
                with self.subTest(model=model, lengths=lengths):
                    self.assertEqual([self.run_script(call(it, model)).best for it in lengths], [2, 1])

    def test_a_call_without_it_has_the_title_that_release_0_5_gave_it(self) -> None:
        self.assertEqual(self.run_script(call("", COMMAND)).path, "runs/study-9e1ee937")

    def test_the_best_trial_has_its_files_and_its_command(self) -> None:
        best = wallaby.Study(self.project / self.run_script(call("edition=2027", COMMAND)).path).best
        self.assertEqual(best.command, "sh train.sh 1")
        assert best.files is not None
        self.assertEqual((best.files / "model").read_text(), "x = 1\n")

    def test_an_unknown_edition_is_rejected(self) -> None:
        self.assertRegex(self.error_of(call("edition=2999")), "(?s)StudyFailed.*edition")


def test_every_example_has_the_edition() -> None:
    for study in [*ROOT.glob("examples/*.toml"), *ROOT.glob("examples/*/*.toml")]:
        assert "\nedition = 2027\n" in study.read_text().partition("\n[")[0], study
    for script in ROOT.glob("examples/cerebro/*.py"):
        assert re.search(r'edition=2027|"edition": 2027', script.read_text()), script
