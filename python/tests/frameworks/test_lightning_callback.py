"""A Lightning script has the weights, checkpoints and logs of its plain run, however the trial is interrupted."""

import copy
import os
import pathlib

import lightning
import pytest
import torch
import torchmetrics
from lightning.pytorch import callbacks, loggers
from restarts import Run, compare, in_trial, tick
from torch.utils.data import DataLoader
from training_data import ROWS, training_data

import wallaby


class Model(lightning.LightningModule):
    def __init__(self):
        super().__init__()
        self.net = torch.nn.Sequential(torch.nn.Linear(1, 4), torch.nn.Dropout(), torch.nn.Linear(4, 1))
        self.error = torchmetrics.MeanAbsoluteError()
        self.lr, self.batches, self.history = 0.1, 0, []

    def on_train_epoch_start(self):
        if self.current_epoch == 1:
            self.net[0].bias.requires_grad = False

    def training_step(self, batch):
        tick()
        self.batches += 1
        predicted = self.net(batch["x"])
        self.error(predicted, batch["labels"])
        loss = (predicted - batch["labels"]).square().mean() / self.batches
        self.log_dict({"loss": loss, "error": self.error}, on_step=False, on_epoch=True, batch_size=2)
        return loss

    def validation_step(self, batch):
        # The second epoch is the best.
        self.log("val_loss", abs(self.current_epoch - 1) + self.net(batch["x"]).mean() / 100, batch_size=2)

    def on_train_epoch_end(self):
        self.history.append(self.trainer.callback_metrics["loss"].item())

    def configure_optimizers(self):
        return torch.optim.Adam(self.parameters(), self.lr)


class Manual(Model):
    def __init__(self):
        super().__init__()
        self.automatic_optimization = False

    def training_step(self, batch, index):
        self.manual_backward(super().training_step(batch))
        if index % 2:
            self.optimizers().step()
            self.optimizers().zero_grad()


class Shrink(lightning.Callback):
    def on_train_epoch_start(self, trainer, pl_module):
        pl_module.net[0].weight.data *= 0.9


class Average(lightning.Callback):
    """Keeps a copy of the model, and does not save it."""

    def setup(self, trainer, pl_module, stage):
        self.shadow = copy.deepcopy(pl_module.net)

    def on_train_batch_end(self, trainer, pl_module, *batch):
        self.shadow[0].weight.data.lerp_(pl_module.net[0].weight.data, 0.1)


def weights(model):
    return [it.tolist() for it in model.parameters()]


def fit(fold=0, data="rows", val_data="rows", loader=None, best=None, extra=None, tensorboard=False, **settings):
    chosen = [callbacks.ModelCheckpoint(**{"monitor": "val_loss", **(best or {})})]
    chosen += {
        None: lambda: [],
        "stop": lambda: [callbacks.EarlyStopping("val_loss", patience=1)],
        "average": lambda: [callbacks.StochasticWeightAveraging(0.05, swa_epoch_start=2)],
        "shrink": lambda: [Shrink()],
        "manual": lambda: [],
        "shadow": lambda: [Average()],
        "finder": lambda: [callbacks.LearningRateFinder(num_training_steps=13, early_stop_threshold=None)],
    }[extra]()
    if in_trial():
        from wallaby.lightning import WallabyCallback

        chosen.append(WallabyCallback())
    logger = (loggers.TensorBoardLogger if tensorboard else loggers.CSVLogger)(".")
    quiet = dict(enable_progress_bar=False, enable_model_summary=False, accelerator="cpu")
    trainer = lightning.Trainer(callbacks=chosen, logger=logger, **{"max_epochs": 4, **quiet, **settings})
    model, options = Manual() if extra == "manual" else Model(), {"batch_size": 2, **(loader or {})}
    train = DataLoader(training_data(data, fold), shuffle=data in ("rows", "noisy"), **options)
    trainer.fit(model, train, DataLoader(training_data(val_data), **options))
    folder, table = pathlib.Path(chosen[0].dirpath), pathlib.Path(logger.log_dir, "metrics.csv")
    saved = {it.name: torch.load(it, weights_only=False)["state_dict"] for it in folder.glob("*.ckpt")}
    return {
        "weights": weights(model),
        "history": model.history,
        "metrics": {name: float(it) for name, it in trainer.callback_metrics.items()},
        "best": os.path.relpath(chosen[0].best_model_path),
        "checkpoints": {name: it["net.2.weight"].tolist() for name, it in saved.items()},
        "table": tensorboard or table.read_text(),
    }


def script(folds=1, **options):
    lightning.seed_everything(0)
    return [fit(fold, **options) for fold in range(folds)], sorted(os.listdir("lightning_logs"))


PERSISTENT = {"num_workers": 1, "persistent_workers": True}

CASES = {
    "top_k": (dict(best=dict(save_top_k=2, save_last=True)), [2, 8, 11, 16]),
    "dirpath": (dict(best=dict(dirpath="saved", filename="best", save_last="link"), tensorboard=True), [10]),
    "by_steps": (dict(best=dict(monitor=None, every_n_train_steps=3), val_check_interval=2, max_steps=14), [7]),
    "folds": (dict(folds=3, extra="stop"), [12, 18, 25]),
    "averaged_folds": (dict(folds=2, extra="average"), [22]),
    "manual": (dict(extra="manual"), [7]),
    "augmented": (dict(data="noisy"), [3, 8]),
    "persistent": (dict(data="noisy", loader=PERSISTENT), [2, 8, 11]),
    "stream": (dict(data="stream"), [3, 8, 10]),
    "reloaded": (dict(reload_dataloaders_every_n_epochs=1), [2, 8, 10]),
}


@pytest.mark.parametrize("case", CASES)
def test_a_trial_equals_the_plain_run(tmp_path, case):
    compare(tmp_path, script, *CASES[case])


def test_a_finder_of_the_learning_rate_runs_again_before_the_fit_resumes(tmp_path):
    plain = Run(tmp_path / "plain", script, {"extra": "finder"}).plain()
    assert Run(tmp_path / "trial", script, {"extra": "finder"}).trial([19]).result == plain.result


@pytest.mark.parametrize("resumes, stops", [("latest", [3, 10]), ("true", [7, 13]), ("false", [])])
def test_a_kill_leaves_no_second_version_or_checkpoint(tmp_path, resumes, stops):
    options = {"best": dict(monitor=None, every_n_train_steps=1)}
    plain = Run(tmp_path / "plain", script, options).plain()
    assert Run(tmp_path / "trial", script, options).trial(stops, "kill", resumes).result == plain.result


def skipping_script():
    results = wallaby.folder() / "results.pt"
    done = torch.load(results) if results.exists() else []
    for fold in range(len(done), 3):
        lightning.seed_everything(fold)
        done.append(fit(fold)["weights"])
        torch.save(done, results)
        tick()
    return done


def test_a_script_that_skips_its_finished_folds_gets_no_other_folds_model(tmp_path):
    plain = Run(tmp_path / "plain", skipping_script, {}).plain()
    trial = Run(tmp_path / "trial", skipping_script, {}).trial([17, 40])
    assert (trial.result, trial.steps) == (plain.result, plain.steps)


def script_with_equal_fits():
    return [fit(0)["weights"] for _ in range(2)]


def test_a_finished_fit_that_only_its_order_identifies_is_warned_of(tmp_path):
    steps = Run(tmp_path / "plain", script_with_equal_fits, {}).plain().steps
    (warning,) = Run(tmp_path / "trial", script_with_equal_fits, {}).trial([steps - 2]).warnings
    assert "by its order" in warning


def script_with_a_checkpoint_of_release_0_5():
    path = wallaby.folder() / "lightning.ckpt"
    if path.exists():
        checkpoint = torch.load(path, weights_only=False)
        state = checkpoint["wallaby"]
        del state["files"]
        ranks = [{"now": it["now"], "at_epoch_start": it["epoch_start"]["now"]} for it in state["generators"]]
        state.update(fit=1, generators=ranks)
        torch.save(checkpoint, path)
        (wallaby.folder() / "wallaby.jsonl").unlink()
    # That release did not save attributes.
    Model.batches = property(lambda self: 1, lambda self, value: None)
    Model.on_train_epoch_start = lambda self: None
    (result,), _ = script()
    return result["weights"], result["checkpoints"]


def test_a_folder_of_release_0_5_resumes(tmp_path):
    plain = Run(tmp_path / "plain", script_with_a_checkpoint_of_release_0_5, {}).plain()
    trial = Run(tmp_path / "trial", script_with_a_checkpoint_of_release_0_5, {}).trial([10])
    assert (trial.result, trial.steps, trial.warnings) == (plain.result, plain.steps, [])


def continued_script():
    from wallaby.lightning import WallabyCallback

    lightning.seed_everything(0)
    chosen = [WallabyCallback()] if in_trial() else []
    trainer = lightning.Trainer(max_epochs=2, callbacks=chosen, logger=False, enable_checkpointing=False)
    model, loader = Model(), DataLoader(ROWS, 2, shuffle=True)
    trainer.fit(model, loader, loader)
    trainer.fit_loop.max_epochs, model.lr = 4, 0.01
    trainer.fit(model, loader, loader)
    return weights(model)


def test_a_second_fit_of_one_trainer_resumes(tmp_path):
    compare(tmp_path, continued_script, {}, [8, 10, 14])


@pytest.mark.parametrize(
    "options, setting",
    [
        (dict(val_data="noisy", loader=PERSISTENT), "persistent_workers=True"),
        (dict(extra="shrink"), "on_train_epoch_start"),
        (dict(extra="shadow"), "Average.shadow"),
        (dict(data="shared"), "the iterable data set NoisyStream"),
        (dict(reload_dataloaders_every_n_epochs=2), "reload_dataloaders_every_n_epochs=2"),
    ],
)
def test_an_inexact_resume_names_the_setting(tmp_path, options, setting):
    (warning,) = Run(tmp_path, script, options).trial([7]).warnings
    assert setting in warning
