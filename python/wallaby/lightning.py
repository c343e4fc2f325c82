"""Reports and resumes a PyTorch Lightning `Trainer`:

Trainer(callbacks=[WallabyCallback()]).fit(model, data)
"""

import functools
import importlib
import importlib.util
import inspect
import os
import pathlib
import signal
import sys
from typing import Any, Optional

from . import programs
from ._models import lightning_fit, preemption
from ._models.generators import Generators

_is_standalone = "pytorch_lightning" in sys.modules or not importlib.util.find_spec("lightning")
_package = "pytorch_lightning" if _is_standalone and "lightning" not in sys.modules else "lightning.pytorch"
_callbacks: Any = importlib.import_module(f"{_package}.callbacks")

programs.send("announce", {})


class WallabyCallback(_callbacks.Callback):  # type: ignore[misc]
    """Saves a checkpoint and reports the logged metrics after each validation, and resumes from it."""

    def __init__(self) -> None:
        self._path = programs.folder() / "lightning.ckpt"
        self._fit: Optional[lightning_fit.Fit] = None
        self._resumed: Optional[dict[str, Any]] = None
        self._handler: Any = None
        is_restored = self._path.exists() and not lightning_fit.Fit.count
        self._resumes = is_restored if "WALLABY_RESUMES" in os.environ else programs.context().epoch > 0

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), "_fit": None, "_handler": None}

    @property
    def checkpoint(self) -> Optional[str]:
        """The `ckpt_path` to resume from; None in a new trial."""
        return str(self._path) if self._resumes else None

    def setup(self, trainer: Any, pl_module: Any, stage: str) -> None:
        """Loads the trial's own checkpoint in full: `weights_only` refuses hyperparameters such as a `Path`."""
        strategy = trainer.strategy
        if self.checkpoint and "weights_only" in inspect.signature(strategy.load_checkpoint).parameters:
            strategy.load_checkpoint = functools.partial(_load, strategy.load_checkpoint, str(self._path))
        if stage == "fit" and _follows_steps(trainer):
            self._handler = signal.getsignal(signal.SIGTERM)
            if self.checkpoint:
                _resume_from(trainer._checkpoint_connector, self.checkpoint)

    def on_load_checkpoint(self, trainer: Any, pl_module: Any, checkpoint: dict[str, Any]) -> None:
        self._resumed = checkpoint.get("wallaby") if self._resumes else None

    def on_save_checkpoint(self, trainer: Any, pl_module: Any, checkpoint: dict[str, Any]) -> None:
        if self._fit and self._fit.state:
            checkpoint["wallaby"] = self._fit.state

    def on_train_start(self, trainer: Any, pl_module: Any) -> None:
        if self.checkpoint and trainer.global_step == 0:
            raise RuntimeError("this trial resumes: call trainer.fit(..., ckpt_path=callback.checkpoint)")
        # A revised study may resume from a checkpoint of `_Reporter`.
        if _follows_steps(trainer) and (self._resumed or not self._resumes):
            loaders = _flattened(trainer.train_dataloader)
            self._fit = lightning_fit.Fit(trainer, str(self._path), loaders, self._resumed)
            self._resumes, self._resumed = False, None
            # Lightning's own handler exits without a save. It restores the user's when the fit ends.
            preemption.listen(self._handler)
        elif not any(isinstance(callback, _Reporter) for callback in trainer.callbacks):
            if "WALLABY_RESUMES" in os.environ and not _follows_steps(trainer):
                programs.warn("with this version of Lightning, the callback saves and reports only once per epoch")
            trainer.callbacks.append(_Reporter(str(self._path)))

    def on_validation_end(self, trainer: Any, pl_module: Any) -> None:
        if self._fit:
            self._fit.is_validated = True

    def on_train_end(self, trainer: Any, pl_module: Any) -> None:
        if self._fit:
            self._fit.close()
        self._fit = None

    def on_exception(self, trainer: Any, pl_module: Any, exception: BaseException) -> None:
        self.on_train_end(trainer, pl_module)


def _follows_steps(trainer: Any) -> bool:
    return "WALLABY_RESUMES" in os.environ and lightning_fit.is_supported(trainer)


def _resume_from(connector: Any, path: str) -> None:
    """Replaces the `ckpt_path` of the fit that is starting, which a user of `LightningCLI` cannot compute."""

    def resume_start(given: Any = None, *arguments: Any, **options: Any) -> None:
        del connector.resume_start
        connector.resume_start(path, *arguments, **options)

    connector.resume_start = resume_start


def _load(load: Any, own_path: str, path: Any, weights_only: Optional[bool] = None) -> Any:
    return load(path, weights_only=False if str(path) == own_path else weights_only)


def _flattened(loaders: Any) -> list[Any]:
    loaders = list(loaders.values()) if isinstance(loaders, dict) else loaders
    return (
        [it for inner in loaders for it in _flattened(inner)] if isinstance(loaders, (list, tuple)) else [loaders]
    )


def _renew_iterator(loop: Any) -> None:
    """After a resume, Lightning keeps the iterator from its set-up, which has the first epoch's seed."""
    start = getattr(loop, "on_run_start", None)
    if start is None or list(inspect.signature(start).parameters) != ["data_fetcher"]:
        programs.warn("with this version of Lightning, a resumed trial shuffles its data in another order")
        return

    def start_with_new_iterator(data_fetcher: Any) -> None:
        del loop.on_run_start
        iter(data_fetcher)
        start(data_fetcher)

    loop.on_run_start = start_with_new_iterator


class _Reporter(_callbacks.Checkpoint):  # type: ignore[misc]
    """Reports once per epoch: outside a trial, in earlier studies, and where `Fit` does not support Lightning.

    Lightning runs a `Checkpoint` last, after the module has logged its epoch and `EarlyStopping` has seen it.
    It is added late because one that is passed to `Trainer` replaces the default `ModelCheckpoint`.
    """

    def __init__(self, path: str) -> None:
        self._path = path
        self._is_validated = False
        self._generators: Optional[Generators] = None

    def _generators_file(self, trainer: Any) -> pathlib.Path:
        return pathlib.Path(self._path).with_name(f"generators-{trainer.global_rank}.pickle")

    def on_train_epoch_start(self, trainer: Any, pl_module: Any) -> None:
        """Lightning's checkpoint has no random state. It is restored this late so that a split in `setup` or
        `train_dataloader` draws the same numbers as in the first process."""
        if self._generators or "WALLABY_EXACT_RESUME" not in os.environ:
            return
        self._generators = Generators(pl_module.device, _flattened(trainer.train_dataloader))
        if str(trainer.ckpt_path) == self._path and self._generators_file(trainer).exists():
            self._generators.loads(self._generators_file(trainer).read_bytes())
            if getattr(trainer.fit_loop, "is_resuming", False):
                _renew_iterator(trainer.fit_loop.epoch_loop)

    def __getstate__(self) -> dict[str, Any]:
        """A trainer may be pickled or copied, and the generators belong to this process."""
        return {**vars(self), "_generators": None}

    def on_validation_end(self, trainer: Any, pl_module: Any) -> None:
        self._is_validated = trainer.state.fn == "fit" and not trainer.sanity_checking

    def on_train_epoch_end(self, trainer: Any, pl_module: Any) -> None:
        # With `max_steps`, a resumed trainer first ends the epoch that was reported already.
        if str(trainer.ckpt_path) == self._path and getattr(trainer.fit_loop, "restarted_on_epoch_end", False):
            return
        # Without a new validation, `callback_metrics` still holds the last one's values.
        if trainer.enable_validation and not self._is_validated:
            return
        self._is_validated = False
        metrics = dict(trainer.callback_metrics)
        if self._generators:
            self._generators_file(trainer).write_bytes(self._generators.dumps())
        if "WALLABY_REPORT" in os.environ:
            trainer.save_checkpoint(self._path, weights_only=False)
        if trainer.is_global_zero:
            programs.report(metrics)
