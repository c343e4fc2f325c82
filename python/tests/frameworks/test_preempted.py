"""A trial that gets SIGTERM within and at the end of an epoch takes each step once, as the plain script does."""

import csv
import subprocess
import sys

from projects import Project

NOTE = """
import os, random, sys, torch

def note(step, *values):
    is_trial = "WALLABY_TRIAL" in os.environ
    print(step, *values, file=open("trial.log" if is_trial else "plain.log", "a"))
    if is_trial and step in STOPS and not os.path.exists(f"{step}.log"):
        open(f"{step}.log", "w").close()
        os.system("kill -TERM 0")
"""

LIGHTNING = """
import lightning
from lightning.pytorch.cli import LightningCLI
from torch.utils.data import DataLoader
STOPS = (0, 5, 9)

class Model(lightning.LightningModule):
    def __init__(self):
        super().__init__()
        self.net = torch.nn.Sequential(torch.nn.Dropout(), torch.nn.Linear(1, 1))
    def train_dataloader(self):
        return DataLoader(torch.arange(24.0)[:, None], 2, shuffle=True, num_workers=WORKERS)
    def val_dataloader(self):
        return DataLoader(torch.ones(2, 1))
    def on_train_epoch_start(self):
        self.shift = torch.rand(()) + random.random()
    def training_step(self, batch):
        loss = (self.net(batch) - self.shift).square().mean()
        note(self.global_step, batch.tolist(), loss.item(), self.optimizers().param_groups[0]["lr"])
        return loss
    def validation_step(self, batch):
        self.log_dict({"eval_loss": self.net(batch).square().mean(), "flat": 1.0})
    def configure_optimizers(self):
        optimizer = torch.optim.Adam(self.parameters(), 0.1)
        plateau = torch.optim.lr_scheduler.ReduceLROnPlateau(optimizer, patience=0)
        return {"optimizer": optimizer, "lr_scheduler": {"scheduler": plateau, "monitor": "flat"}}

trainer = ["callbacks+=wallaby.lightning.WallabyCallback", "accumulate_grad_batches=2", "val_check_interval=6"]
LightningCLI(Model, seed_everything_default=0, args=["fit", *(f"--trainer.{it}" for it in [*trainer, LIMIT])])
"""

TRANSFORMERS = """
import transformers
from wallaby.transformers import WallabyCallback
STOPS = (1, 5, 11)

class Model(torch.nn.Linear):
    def forward(self, x, labels):
        loss = (super().forward(torch.dropout(x, 0.5, self.training)) - labels).square().mean()
        if self.training and trainer.state.global_step < 12:
            note(trainer.state.global_step, x.tolist(), loss.item())
        return {"loss": loss if self.training else torch.tensor(1.0 + trainer.state.global_step)}

torch.manual_seed(0)
arguments = transformers.TrainingArguments(
    "out", eval_strategy="steps", eval_steps=3, save_steps=3, max_steps=18, per_device_train_batch_size=2,
    learning_rate=0.1, load_best_model_at_end=True, dataloader_num_workers=1, report_to=[])
rows, callback = [{"x": [it / 9], "labels": [1.0]} for it in range(12)], WallabyCallback()
callbacks = [callback, transformers.EarlyStoppingCallback(3)]
data = dict(train_dataset=rows, eval_dataset=rows[:1])
trainer = transformers.Trainer(Model(1, 1), arguments, callbacks=callbacks, **data)
trainer.train(resume_from_checkpoint=callback.checkpoint)
note("end", trainer.model.weight.item())
"""

STUDY = f"""
model = {{ command = "{sys.executable} train.py", resumes = "latest" }}
objective.metric = "eval_loss"
code.working_directory = "shared"
budget = {{ trials = 1, grace_period = "2m", progress = {{ name = "step", every = 3, total = 18 }} }}
"""


class Preempted(Project):
    def compare(self, script, last_step):
        self.write("train.py", NOTE + script)
        subprocess.run([sys.executable, "train.py"], cwd=self.project, check=True)
        self.wallaby("run", self.write("study.toml", STUDY), "--run", "run")
        plain, trial = ((self.project / f"{it}.log").read_text().splitlines() for it in ("plain", "trial"))
        # What follows the training may run twice.
        self.assertIn(trial, [plain, plain + [it for it in plain if it.startswith("end")]])
        rows = csv.DictReader((self.project / "run/metrics.csv").read_text().splitlines())
        self.assertEqual([float(row["step"]) for row in rows], list(range(3, last_step + 1, 3)))

    def test_lightning_cli_by_epochs(self):
        self.compare('WORKERS, LIMIT = 0, "max_epochs=3"' + LIGHTNING, 18)

    def test_lightning_cli_by_steps_with_a_worker(self):
        self.compare('WORKERS, LIMIT = 1, "max_steps=15"' + LIGHTNING, 15)

    def test_transformers_stops_early_at_the_same_step(self):
        self.compare(TRANSFORMERS, 12)
