"""The defaults of `wallaby.run`, and studies that were stored with other ones."""

import itertools
import json
from typing import Any

from scripts import Outcome, Scripts

import wallaby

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


class Calls(Scripts):
    def setUp(self) -> None:
        super().setUp()
        self.write("train.sh", SCRIPT)


class Defaults(Calls):
    def test_the_best_epoch_of_a_function_ranks_it(self) -> None:
        study = wallaby.Study(self.project / self.run_script(call("")).path)
        self.assertEqual((study.best.value, study.best.epoch, len(study.epochs)), (1, 2, 6))
        self.assertIsNone(study.best.command)

    def test_the_study_file_states_no_default(self) -> None:
        document: dict[str, Any] = json.loads(self.study_files(self.run_script(call("")).path)["study.json"])
        self.assertNotIn("resumes", document["model"])
        self.assertNotIn("epochs", document.get("budget", {}))

    def test_a_returned_value_still_ranks_a_function(self) -> None:
        script = call("").replace("epoch=epoch)\n", "epoch=epoch)\n    return 2 * config['x']\n")
        self.assertEqual(self.run_script(script).best, 2)

    def test_an_edition_is_ignored_and_a_budget_extends_the_study(self) -> None:
        first = self.run_script(call("trials=1"))
        for arguments in ("edition=2027, trials=2", "settings={'edition': 2027}, trials=2"):
            again = self.run_script(call(arguments))
            self.assertEqual((again.path, first.trials, again.trials), (first.path, 1, 2))
            self.assertNotIn("edition", again.stderr)

    def test_a_declared_length_and_an_open_one_are_different_studies(self) -> None:
        for model in ("train", COMMAND):
            with self.subTest(model):
                lengths = ["epochs=1", "epochs='any'", ""]
                self.assertEqual([self.run_script(call(it, model)).best for it in lengths], [2, 1, 1])

    def test_the_best_trial_has_its_files_and_its_command(self) -> None:
        best = wallaby.Study(self.project / self.run_script(call("", COMMAND)).path).best
        self.assertEqual(best.command, "sh train.sh 1")
        assert best.files is not None
        self.assertEqual((best.files / "model").read_text(), "x = 1\n")


class StoredWithOtherDefaults(Calls):
    def store(self, model: str, has_edition: bool) -> Outcome:
        """A study whose `.study` folder is as 0.6 wrote it. Without an edition, a trial had one epoch."""
        arguments = "name='with'" if has_edition else "name='without', epochs=1"
        outcome = self.run_script(call(arguments, model))
        folder = self.project / f"{outcome.path}.study"
        document, manifest = (json.loads((folder / it).read_text()) for it in ("study.json", ".manifest.json"))
        if has_edition:
            document["edition"], manifest["parts"]["edition"] = 2027, "a hash"
        else:
            del document["budget"]["epochs"]
        (folder / "study.json").write_text(json.dumps(document))
        (folder / ".manifest.json").write_text(json.dumps(manifest))
        return outcome

    def test_a_call_finds_its_study_with_or_without_an_edition(self) -> None:
        for model, has_edition in itertools.product(("train", COMMAND), (True, False)):
            stored = self.store(model, has_edition)
            name = "name='with'" if has_edition else "name='without'"
            for arguments in (name, f"{name}, edition=2027"):
                with self.subTest(model=model, arguments=arguments):
                    again = self.run_script(call(arguments, model))
                    self.assertEqual((again.path, again.best), (stored.path, 1 if has_edition else 2))

    def test_a_study_of_one_epoch_is_revised_and_is_also_that_of_the_call_that_states_it(self) -> None:
        stored = self.store("train", has_edition=False)
        for arguments in ("accept_changes=True", "epochs=1"):
            again = self.run_script(call(f"name='without', {arguments}").replace("[1, 2]", "[1, 2, 0.25]"))
            self.assertEqual(again[:3], (stored.path, 0.5, 3))

    def test_a_study_without_a_manifest_is_found_by_the_title_that_0_6_gave_it(self) -> None:
        for title in ("study-9e1ee937", "study-fa6cb5dd"):
            with self.subTest(title):
                self.setUp()
                patch = f"from wallaby._study.plan import Plan\nPlan.title = lambda *_: {title!r}\n"
                self.run_script(patch + call("", COMMAND))
                (self.project / f"runs/{title}.study/.manifest.json").unlink()
                self.assertEqual(self.run_script(call("", COMMAND)).path, f"runs/{title}")
