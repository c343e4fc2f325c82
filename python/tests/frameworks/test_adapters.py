"""`KerasModel` on the other backends, and `LightningModel` against a real `Trainer`."""

import subprocess
import sys

import test_keras
from projects import Project

LIGHTNING = """
import lightning, torch, wallaby

SCHEDULE = {}

class Module(lightning.LightningModule):
    def __init__(self):
        super().__init__()
        torch.manual_seed(0)
        self.layers = torch.nn.Sequential(torch.nn.Linear(3, 8), torch.nn.BatchNorm1d(8), torch.nn.Linear(8, 2))
        self.layers.append(torch.nn.BatchNorm1d(2).eval())
        self.validations = 0

    def on_train_epoch_start(self):
        if self.current_epoch == 2:
            self.layers[1].eval()

    def on_validation_epoch_end(self):
        self.validations += 1

    def training_step(self, batch, index):
        weight = 1 + self.current_epoch + index / 10 + self.global_step / 100
        return weight * torch.nn.functional.cross_entropy(self.layers(batch[0]), batch[1])

    def validation_step(self, batch, index):
        self.log("val_loss", torch.nn.functional.cross_entropy(self.layers(batch[0]), batch[1]))

    def configure_optimizers(self):
        optimizer = torch.optim.Adam(self.parameters(), 0.05)
        return [optimizer], [{"scheduler": torch.optim.lr_scheduler.StepLR(optimizer, 1, 0.5), **SCHEDULE}]

def batches():
    x = torch.arange(90.0).sin().reshape(30, 3)
    return [(part, (part[:, 0] > 0).long()) for part in x.split(12)]

class Model(wallaby.LightningModel):
    gradient_clip_val = 0.5

    def build(self, config, data):
        self.net = Module()

    def loader(self, rows, training):
        return batches()

if __name__ == "__main__":
    torch.set_num_threads(1)
    search = dict(data="shard-*", trials=1, epochs=3, slots=1, metric="val_loss")
    search["settings"] = {"data.format": "files", "data.validation": "held", "objective.epoch": "last"}
    best = wallaby.run(Model, **search).best
    module, loader = Module(), lambda items: torch.utils.data.DataLoader(items, batch_size=None)
    trainer = lightning.Trainer(max_epochs=3, gradient_clip_val=0.5, logger=False, enable_checkpointing=False)
    trainer.fit(module, loader(2 * batches()), loader(batches()))
    hopped = best.model().net.state_dict()
    assert all(torch.equal(it, hopped[name]) for name, it in module.state_dict().items())
    assert abs(best.value - trainer.callback_metrics["val_loss"]) < 1e-6
"""


class KerasOnTensorFlow(test_keras.Keras):
    backend = "tensorflow"


class KerasOnTorch(test_keras.Keras):
    backend = "torch"


class Lightning(Project):
    def test_hopping_gives_the_weights_of_a_trainer(self):
        self.compare(LIGHTNING)

    def test_a_step_scheduler_counts_the_batches_of_each_epoch(self):
        self.compare(LIGHTNING.replace("SCHEDULE = {}", 'SCHEDULE = {"interval": "step", "frequency": 4}'))

    def compare(self, script):
        for name in ("shard-0", "shard-1", "held"):
            self.write(name, name)
        command = [sys.executable, self.write("script.py", script)]
        done = subprocess.run(command, cwd=self.project, env=self.environment, capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.assertIn("validation changes self.net.validations", done.stderr)
