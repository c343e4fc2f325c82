"""A class gets PyTorch's deterministic algorithms, and one that cannot be deterministic still trains."""

from scripts_of_users import UserProject

MODEL = """
import pathlib, torch

class Model:
    def build(self, config, data):
        self.value = 0
    def train(self, rows):
        %s
    def validate(self, rows):
        return {"loss": self.value, "samples": 1}
    def save(self, path):
        pathlib.Path(path).write_text(str(self.value))
    def load(self, path):
        self.value = int(pathlib.Path(path).read_text())
"""


class Determinism(UserProject):
    def train(self, step: str, preamble: str = "") -> str:
        self.write("model.py", preamble + MODEL % step)
        self.write("shard", "1")
        data = {"format": "files", "path": "shard", "validation": "validation"}
        self.write("validation", "2")
        return self.study({"class": "model.py:Model"}, trials=1, data=data, budget={"epochs": 2})

    def test_algorithms_are_strict(self) -> None:
        enabled = "torch.are_deterministic_algorithms_enabled()"
        self.train(f"self.value = int({enabled} and not torch.is_deterministic_algorithms_warn_only_enabled())")
        self.assertEqual(self.column("objective"), [1])

    def test_an_operation_without_a_deterministic_algorithm_is_named(self) -> None:
        said = self.train("torch.zeros(2).put_(torch.tensor([0]), torch.ones(1)); self.value += 1")
        self.assertEqual(self.column("end"), ["completed"], said)
        self.assertIn("may not be reproducible: put_ does not have a deterministic implementation", said)

    def test_two_repeats_that_agree_by_chance_do_not_fail_a_complete_checkpoint(self) -> None:
        # The first pass, then two without a restore, then two restored ones that are equal.
        said = self.train("self.value += next(noise, 0)", "noise = iter([0, 0, 1, 2, 2])")
        self.assertEqual(self.column("end"), ["completed"], said)
        self.assertIn("training is nondeterministic", said)
