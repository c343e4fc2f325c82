"""Reports and resumes a PyTorch Lightning `Trainer`:

callback = WallabyCallback()
Trainer(callbacks=[callback]).fit(model, data, ckpt_path=callback.checkpoint)
"""

import functools
import importlib
import importlib.util
import inspect
import os
import pathlib
import sys
from typing import Any, Optional

from . import programs
from ._models.generators import Generators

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
    """Lightning runs a `Checkpoint` last, after the module has logged its epoch and `EarlyStopping` has seen it.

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
            self._generators.load(self._generators_file(trainer))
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
            self._generators.save(self._generators_file(trainer))
        if "WALLABY_REPORT" in os.environ:
            trainer.save_checkpoint(self._path, weights_only=False)
        if trainer.is_global_zero:
            programs.report(metrics)
