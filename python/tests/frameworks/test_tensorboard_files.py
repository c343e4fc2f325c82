"""`objective.file` on the event files of the real writers."""

import sys

from scripts_of_users import UserProject

FOLDER = 'import os, sys\nfolder, x = os.environ["WALLABY_FOLDER"], float(sys.argv[1])\n'

LIGHTNING = """
import lightning, torch
from lightning.pytorch.loggers import TensorBoardLogger

class Module(lightning.LightningModule):
    def __init__(self, x):
        super().__init__()
        self.save_hyperparameters()
        self.weight = torch.nn.Parameter(torch.ones(1))

    def training_step(self, batch):
        return self.weight.sum()

    def validation_step(self, batch):
        self.log("hp_metric", 3 - x + self.current_epoch)

    def configure_optimizers(self):
        return torch.optim.SGD(self.parameters(), 0.1)

data = torch.utils.data.DataLoader([0.0])
options = dict(max_epochs=2, enable_checkpointing=False, enable_progress_bar=False, accelerator="cpu")
lightning.Trainer(logger=TensorBoardLogger(folder), **options).fit(Module(x), data, data)
"""

KERAS = """
os.environ["KERAS_BACKEND"] = "tensorflow"
import keras, numpy

model = keras.Sequential([keras.layers.Dense(1, kernel_initializer="zeros")])
model.compile(keras.optimizers.SGD(0.0), "mae")
ones = numpy.ones((4, 1))
board = keras.callbacks.TensorBoard(folder)
model.fit(ones, ones * 9, validation_data=(ones, ones * x), epochs=2, callbacks=[board], verbose=0)
"""

WRITER = "from torch.utils.tensorboard import SummaryWriter\n"

RANKS = """
writers = [SummaryWriter(folder, filename_suffix=f".{rank}") for rank in range(2)]
for step in range(3):
    for writer in writers:
        writer.add_scalar("loss", x + step, step)
        writer.flush()
"""

TAG_FOLDERS = """
with SummaryWriter(folder) as writer:
    for step in range(3):
        writer.add_scalars("loss", {"train": 9.0, "val": x + step}, step)
"""


class Writers(UserProject):
    def tune(self, script, metric="loss", file="**/*tfevents*", trials=1):
        self.write("train.py", FOLDER + script)
        model = {"command": f"{sys.executable} train.py {{x}}"}
        objective = {"metric": metric, "direction": "minimize", **({"file": file} if file else {})}
        return self.study(model, trials, objective=objective)

    def results(self):
        return list(zip(self.column("objective"), self.column("epochs"), strict=True))

    def test_lightnings_placeholder_is_no_value(self):
        said = self.tune(LIGHTNING, "hp_metric", trials=2)
        self.assertEqual(self.results(), [(2, 2), (1, 2)], said)

    def test_a_step_that_each_rank_writes_counts_once(self):
        said = self.tune(WRITER + RANKS)
        self.assertEqual(self.results(), [(1, 3)], said)

    def test_equal_tags_in_two_folders_are_both_named(self):
        said = self.tune(WRITER + TAG_FOLDERS)
        self.assertIn("loss_train", said)
        self.assertIn("loss_val", said)
        said = self.tune(WRITER + TAG_FOLDERS, file="loss_val/*tfevents*")
        self.assertEqual(self.results(), [(1, 3)], said)

    def test_the_validation_folder_of_keras_is_advised(self):
        self.assertIn('set objective.file = "validation/', self.tune(KERAS, "epoch_loss", None))
        said = self.tune(KERAS, "epoch_loss", "validation/*tfevents*")
        self.assertEqual(self.results(), [(1, 2)], said)
