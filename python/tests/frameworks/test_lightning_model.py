"""A `LightningModel` that hops after each partition has the weights of `Trainer.fit`."""

import lightning
import pytest
import torch
import torchmetrics
from hops import Hops
from lightning.pytorch import callbacks
from torch import nn

import wallaby


class Plain(lightning.LightningModule):
    def __init__(self):
        super().__init__()
        torch.manual_seed(0)
        self.layers = nn.Sequential(nn.Linear(3, 4), nn.Tanh(), nn.Linear(4, 1))

    def error(self, batch):
        return (self.layers(batch["x"])[:, 0] - batch["y"]).square().mean()

    def training_step(self, batch, index):
        return self.error(batch)

    def validation_step(self, batch, index):
        self.log("val_loss", self.error(batch))

    def configure_optimizers(self):
        optimizer = torch.optim.Adam(self.parameters(), 0.05)
        return [optimizer], [torch.optim.lr_scheduler.StepLR(optimizer, 1, 0.5)]


class EpochState(Plain):
    def setup(self, stage):
        self.losses, self.mean = [], torchmetrics.MeanMetric()

    def on_train_start(self):
        self.scale = 2.0

    def training_step(self, batch, index):
        loss = self.error(batch)
        self.losses.append(loss.detach())
        self.mean(loss)
        self.log("mean", self.mean, on_epoch=True)
        self.log("logged", loss, on_step=False, on_epoch=True)
        return None if index == 4 else self.scale * loss * self.optimizers().param_groups[0]["lr"]

    def on_train_epoch_end(self):
        logged = self.trainer.callback_metrics["logged"]
        self.scale = float(torch.stack(self.losses).sum() + self.mean.compute() + logged)
        self.losses.clear()
        self.trainer.gradient_clip_val = 0.1


class Manual(Plain):
    def __init__(self):
        super().__init__()
        self.automatic_optimization = False

    def training_step(self, batch, index):
        optimizer = self.optimizers()[index % 2]
        self.manual_backward(self.error(batch) * (1 + self.global_step))
        optimizer.step()
        optimizer.zero_grad()
        if self.trainer.is_last_batch:
            self.lr_schedulers().step()

    def configure_optimizers(self):
        both = [torch.optim.Adam(self.layers[at].parameters(), 0.05) for at in (0, 2)]
        return both, [torch.optim.lr_scheduler.StepLR(both[0], 1)]


class Plateau(Plain):
    def configure_optimizers(self):
        optimizer = torch.optim.SGD(self.parameters(), 0.05)
        scheduler = torch.optim.lr_scheduler.ReduceLROnPlateau(optimizer, "max", patience=0)
        return {"optimizer": optimizer, "lr_scheduler": scheduler, "monitor": "val_loss"}


def batches(shard, empty=None):
    x = (torch.arange(36.0) + 36 * shard).sin().view(3, 4, 3)
    return [{"x": it, "y": it.sum(1)} for it in x if shard != empty]


CASES = {
    "dicts": (Plain, dict, None),
    "accumulation": (Plain, lambda: {"accumulate_grad_batches": 4, "gradient_clip_val": 0.1}, None),
    "empty first shard": (EpochState, dict, 0),
    "empty last shard": (Plain, lambda: {"accumulate_grad_batches": 4}, 2),
    "epoch state": (EpochState, dict, None),
    "manual": (Manual, dict, None),
    "plateau": (Plateau, dict, None),
    "growing": (Plain, lambda: {"callbacks": [callbacks.GradientAccumulationScheduler({1: 2})]}, None),
    "stopping": (Plain, lambda: {"callbacks": [callbacks.EarlyStopping("val_loss", 99, patience=1)]}, None),
    "averaging": (Plain, lambda: {"callbacks": [callbacks.WeightAveraging()]}, None),
}


@pytest.mark.parametrize("case", CASES)
def test_hopping_equals_a_trainer(tmp_path, case):
    module, settings, empty = CASES[case]

    class Model(wallaby.LightningModel):
        def build(self, config, data):
            vars(self).update(settings(), net=module())

        def loader(self, rows, training):
            return batches(int(rows.paths[0]), empty)

    quiet = dict.fromkeys(["logger", "enable_checkpointing", "enable_progress_bar", "enable_model_summary"], False)
    trainer, plain = lightning.Trainer(max_epochs=3, **quiet, **settings()), module()
    parts = [it for shard in range(3) for it in batches(shard, empty)], batches(9)
    trainer.fit(plain, *(torch.utils.data.DataLoader(it, batch_size=None) for it in parts))
    hopped = Hops(Model, tmp_path / "hopped").train()
    assert hopped.metrics[-1]["val_loss"] == pytest.approx(float(trainer.callback_metrics["val_loss"]), 1e-6)
    assert not any(it in hopped.warnings for it in ("cannot be saved", "cannot see", "validation changes"))
    # Its `on_train_end` copies the averages into the module.
    if case != "averaging":
        torch.testing.assert_close(hopped.model().net.state_dict(), plain.state_dict(), rtol=0, atol=0)
    stayed = Hops(Model, tmp_path / "stayed", stays=True).train()
    assert [a == b for a, b in zip(stayed.checkpoints, hopped.checkpoints)] == [True] * 9
