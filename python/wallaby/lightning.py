"""Reports and resumes a PyTorch Lightning `Trainer`:

callback = WallabyCallback()
Trainer(callbacks=[callback]).fit(model, data, ckpt_path=callback.checkpoint)
"""

import functools
import importlib
import importlib.util
import inspect
import os
import sys
from typing import Any, Optional

from . import programs

_is_standalone = "pytorch_lightning" in sys.modules or not importlib.util.find_spec("lightning")
_package = "pytorch_lightning" if _is_standalone and "lightning" not in sys.modules else "lightning.pytorch"
_callbacks: Any = importlib.import_module(f"{_package}.callbacks")

programs.send("announce", {})


class WallabyCallback(_callbacks.Callback):  # type: ignore[misc]
    """Saves a checkpoint and reports the logged metrics after each epoch that was validated."""

    def __init__(self) -> None:
        self._path = programs.folder() / "lightning.ckpt"

    @property
    def checkpoint(self) -> Optional[str]:
        """The `ckpt_path` to resume from; None in a new trial."""
        return str(self._path) if programs.context().epoch else None

    def setup(self, trainer: Any, pl_module: Any, stage: str) -> None:
        """Loads the trial's own checkpoint in full: `weights_only` refuses hyperparameters such as a `Path`."""
        strategy = trainer.strategy
        if self.checkpoint and "weights_only" in inspect.signature(strategy.load_checkpoint).parameters:
            strategy.load_checkpoint = functools.partial(_load, strategy.load_checkpoint, str(self._path))

    def on_train_start(self, trainer: Any, pl_module: Any) -> None:
        if self.checkpoint and trainer.global_step == 0:
            raise RuntimeError("this trial resumes: call trainer.fit(..., ckpt_path=callback.checkpoint)")
        if not any(isinstance(callback, _Reporter) for callback in trainer.callbacks):
            trainer.callbacks.append(_Reporter(str(self._path)))


def _load(load: Any, own_path: str, path: Any, weights_only: Optional[bool] = None) -> Any:
    return load(path, weights_only=False if str(path) == own_path else weights_only)


class _Reporter(_callbacks.Checkpoint):  # type: ignore[misc]
    """Lightning runs a `Checkpoint` last, after the module has logged its epoch and `EarlyStopping` has seen it.

    It is added late because one that is passed to `Trainer` replaces the default `ModelCheckpoint`.
    """

    def __init__(self, path: str) -> None:
        self._path = path
        self._is_validated = False

    def on_validation_end(self, trainer: Any, pl_module: Any) -> None:
        self._is_validated = trainer.state.fn == "fit" and not trainer.sanity_checking

    def on_train_epoch_end(self, trainer: Any, pl_module: Any) -> None:
        # Without a new validation, `callback_metrics` still holds the last one's values.
        if trainer.enable_validation and not self._is_validated:
            return
        self._is_validated = False
        metrics = dict(trainer.callback_metrics)
        if "WALLABY_REPORT" in os.environ:
            trainer.save_checkpoint(self._path, weights_only=False)
        if trainer.is_global_zero:
            programs.report(metrics)
