"""A trial that is killed and resumed through a callback trains as the plain script does."""

import subprocess
import sys

from projects import Project

LIGHTNING = """
import os, random, sys, lightning, numpy, torch, wallaby
from torch.utils.data import DataLoader, random_split
from wallaby.lightning import WallabyCallback

class Model(lightning.LightningModule):
    def __init__(self):
        super().__init__()
        self.net = torch.nn.Sequential(torch.nn.Dropout(), torch.nn.Linear(1, 1))
    def train_dataloader(self):
        rows, _ = random_split(torch.arange(16.0)[:, None], [12, 4])
        return DataLoader(rows, 6, shuffle=True, %s)
    def val_dataloader(self):
        return DataLoader(torch.ones(2, 1))
    def on_train_epoch_start(self):
        self.shift = torch.rand(()) + random.random() + numpy.random.rand()
    def training_step(self, batch):
        if sys.argv[1] == "killed" and self.current_epoch == 2 and not wallaby.context().epoch:
            os.killpg(0, 9)
        loss = (self.net(batch) - self.shift).square().mean()
        print(batch.tolist(), loss.item(), file=open(sys.argv[1] + ".log", "a"))
        return loss
    def validation_step(self, batch):
        self.log("loss", self.net(batch).square().mean())
    def configure_optimizers(self):
        return torch.optim.Adam(self.parameters(), 0.1)

lightning.seed_everything(0)
callback = WallabyCallback()
trainer = lightning.Trainer(logger=False, callbacks=[callback], %s)
trainer.fit(Model(), ckpt_path=callback.checkpoint)
"""

STUDY = f"""
model = {{ command = "{sys.executable} train.py killed", resumes = true }}
objective.metric = "loss"
budget = {{ trials = 1, epochs = 4 }}
"""


class Resuming(Project):
    def compare(self, loader, trainer):
        self.write("train.py", LIGHTNING % (loader, trainer))
        subprocess.run([sys.executable, "train.py", "plain"], cwd=self.project, check=True)
        self.share("killed.log")
        self.wallaby("run", self.write("study.toml", STUDY))
        plain, killed = ((self.project / f"{it}.log").read_text().splitlines() for it in ("plain", "killed"))
        self.assertEqual((killed, len(plain)), (plain, 8))

    def test_lightning_draws_the_random_numbers_of_an_uninterrupted_run(self):
        self.compare("", "max_epochs=4")

    def test_so_it_does_with_workers_a_generator_and_a_limit_in_steps(self):
        self.compare("num_workers=1, generator=torch.Generator().manual_seed(1)", "max_steps=8")
