"""Drives the training loop of a real Lightning `Trainer` one batch at a time, so that a hop can come between two.

The `Trainer` sets the module up, and runs its optimization, schedulers, logging, hooks and callbacks.
"""

import contextlib
import functools
import importlib
import logging
import math
import sys
import types
import warnings
from collections.abc import Iterator
from typing import Any, Callable

from . import determinism

# What hooks may change in the trainer, with an effect on training.
_SETTINGS = ("accumulate_grad_batches", "gradient_clip_val", "gradient_clip_algorithm", "should_stop")

# Callbacks that need checkpointing, a logger or a terminal.
_FOR_OUTPUT = {"Checkpoint", "LearningRateMonitor", "DeviceStatsMonitor", "ProgressBar", "ModelSummary"}


class _Ready(Exception):
    """The `Trainer` has reached the point at which it would load its data."""


class _OneBatch:
    """Stands in for a data fetcher."""

    def __init__(self, batch: Any, is_last: bool):
        self._batch, self.done = batch, is_last

    def __next__(self) -> tuple[Any, int, int]:
        return self._batch, 0, 0


def base_class(module: Any) -> Any:
    bases = [it for it in type(module).__mro__ if it.__name__ == "LightningModule"]
    if not bases:
        raise TypeError(f"self.net is a {type(module).__name__}, expected a LightningModule")
    return bases[-1]


def overridden(value: Any, base: Any) -> set[str]:
    """The methods of `base` that the other classes of `value` define."""
    own = (it for it in type(value).__mro__ if it not in base.__mro__)
    return {name for it in own for name, member in vars(it).items() if hasattr(base, name) and callable(member)}


def _unknown_length(trainer: Any) -> float:
    """Lightning takes infinity for unknown. A module would compute with it."""
    if sys._getframe(1).f_globals.get("__name__", "").startswith(("lightning.", "pytorch_lightning.")):
        return math.inf
    raise ValueError("trainer.num_training_batches is unknown across partitions: pass the number to the module")


def _usable(callbacks: Any) -> Iterator[Any]:
    for callback in callbacks:
        if any(it.__name__ in _FOR_OUTPUT and "lightning" in it.__module__ for it in type(callback).__mro__):
            determinism.warn(f"{type(callback).__name__} is left out: the study saves the model and its metrics")
        else:
            yield callback


@functools.cache
def _classes(package: Any) -> tuple[Any, Any]:
    def stop(trainer: Any) -> None:
        raise _Ready

    def keep_output(callback: Any, trainer: Any, module: Any, outputs: Any, *_: Any) -> None:
        trainer.last_output = outputs

    members = {"_run_stage": stop, "estimated_stepping_batches": property(lambda it: it.count_steps())}
    members["num_training_batches"] = property(_unknown_length)
    recorder = type("Outputs", (package.Callback,), {"on_train_batch_end": keep_output})
    return type("Trainer", (package.Trainer,), members), recorder


@contextlib.contextmanager
def _quietly(package: Any) -> Iterator[None]:
    """Each hop would print the devices again, and advice that does not apply."""
    logger = logging.getLogger(f"{package.__name__}.utilities.rank_zero")
    was_disabled, logger.disabled = logger.disabled, True
    try:
        with warnings.catch_warnings():
            warnings.filterwarnings("ignore", "You defined a `validation_step`|GPU available")
            yield
    finally:
        logger.disabled = was_disabled


class Loop:
    """A fit of `module` that has run `on_train_start`. `settings` are arguments of the `Trainer`."""

    def __init__(self, module: Any, settings: dict[str, Any], count_steps: Callable[[], int]):
        #: Whether the next batch is the last of its epoch.
        self.is_next_last = False
        self.has_begun_epoch = False
        base = base_class(module)
        package = self.package = importlib.import_module(base.__module__.rpartition(".core.")[0])
        trainer_class, recorder = _classes(package)
        device = settings.pop("device")
        with _quietly(package):
            trainer = self.trainer = trainer_class(
                **{**settings, "callbacks": [recorder(), *_usable(settings.get("callbacks", ()))]},
                accelerator=device.type,
                devices=[device.index or 0] if device.type == "cuda" else 1,
                plugins=importlib.import_module(f"{package.__name__}.plugins.environments").LightningEnvironment(),
                logger=False,
                enable_checkpointing=False,
                enable_progress_bar=False,
                enable_model_summary=False,
            )
            trainer.count_steps = count_steps
            trainer._signal_connector.register_signal_handlers = lambda: None
            if "setup" not in overridden(module, base):
                trainer._data_connector.prepare_data = lambda: None
            states = package.trainer.states
            trainer.state.fn, trainer.state.status = states.TrainerFn.FITTING, states.TrainerStatus.RUNNING
            trainer.training = True
            trainer._data_connector.attach_data(module)
            with contextlib.suppress(_Ready):
                trainer._run(module)
        self.call("on_train_start")
        # A checkpoint does not look into the trainer, but keeps these parts of it.
        self._state = types.SimpleNamespace(
            strategy=trainer.strategy,
            optimizers=trainer.optimizers,
            schedulers=trainer.lr_scheduler_configs,
            callbacks=trainer.callbacks,
            logged=self._batches._results,
            metrics=trainer._logger_connector._callback_metrics,
            batches=self._batches.batch_progress,
            settings={name: getattr(trainer, name) for name in _SETTINGS},
            logging=(None, None),
        )

    @property
    def _batches(self) -> Any:
        return self.trainer.fit_loop.epoch_loop

    @property
    def has_finished_epoch(self) -> bool:
        return bool(self._batches.batch_progress.is_last_batch)

    @property
    def is_accumulating(self) -> bool:
        return bool(self._batches._should_accumulate())

    @contextlib.contextmanager
    def at(self, epoch: int, batch: int, step: int) -> Iterator[None]:
        """Puts the trainer at a position, and afterwards keeps what callbacks have set in it."""
        trainer, batches, state = self.trainer, self._batches, self._state
        for tracker, count in (trainer.fit_loop.epoch_progress.current, epoch), (state.batches.current, batch):
            tracker.ready = tracker.started = tracker.processed = tracker.completed = count
        batches.automatic_optimization.optim_progress.optimizer.step.total.completed = step
        batches.manual_optimization.optim_step_progress.total.completed = step
        vars(trainer).update(state.settings)
        if trainer.optimizers is not state.optimizers:
            trainer.optimizers = state.optimizers
        trainer.strategy.lr_scheduler_configs = state.schedulers
        connector = trainer._logger_connector
        connector._first_loop_iter, connector._current_fx = state.logging
        yield
        state.logging = connector._first_loop_iter, connector._current_fx
        state.settings.update({name: getattr(trainer, name) for name in _SETTINGS})
        state.optimizers, state.schedulers = trainer.optimizers, trainer.lr_scheduler_configs

    def call(self, hook: str, *arguments: Any) -> None:
        """Calls a hook of the callbacks and of the module."""
        self.package.trainer.call._call_callback_hooks(self.trainer, hook, *arguments)
        self.package.trainer.call._call_lightning_module_hook(self.trainer, hook, *arguments)

    def advance(self, batch: Any) -> Any:
        """Trains on a batch. Returns its loss, or None if the step gave none."""
        trainer = self.trainer
        trainer.last_output = None
        # `on_train_batch_start` may end the epoch.
        with contextlib.suppress(StopIteration):
            self._batches.advance(_OneBatch(batch, self.is_next_last))
            self._batches.update_lr_schedulers("step", update_plateau_schedulers=True)
        loss = (trainer.last_output or {}).get("loss")
        return None if loss is None else loss * trainer.accumulate_grad_batches

    def finish_without_batch(self) -> None:
        """Does what the last batch of an epoch does, if the last partition has none."""
        was_accumulating, self._state.batches.is_last_batch = self.is_accumulating, True
        if was_accumulating:
            self._batches.automatic_optimization._optimizer_step(self._batches.batch_idx, lambda: None)
            self._batches.update_lr_schedulers("step", update_plateau_schedulers=False)
        self._batches.update_lr_schedulers("epoch", update_plateau_schedulers=False)

    def set_metrics(self, metrics: dict[str, float]) -> None:
        """Shows those of a validation to callbacks and schedulers."""
        import torch

        self._state.metrics.update({name: torch.tensor(it, dtype=torch.float64) for name, it in metrics.items()})

    def end_epoch(self, metrics: dict[str, float]) -> None:
        self.set_metrics(metrics)
        self.trainer.fit_loop.on_advance_end()
        if not self.has_finished_epoch:
            # A checkpoint of version 1 was saved before the schedulers had stepped.
            for is_plateau in (False, True):
                self._batches.update_lr_schedulers("epoch", update_plateau_schedulers=is_plateau)
        self._state.batches.is_last_batch = False

    def transferred(self, batch: Any) -> Any:
        """A validation batch, after the module's hooks for moving it."""
        module = self.trainer.lightning_module
        return self.trainer.strategy.batch_to_device(module._on_before_batch_transfer(batch))

    def size_of(self, batch: Any) -> int:
        """As Lightning weights a logged value; 1 if it cannot tell."""
        with contextlib.suppress(self.package.utilities.exceptions.MisconfigurationException):
            return int(self.package.utilities.data.extract_batch_size(batch))
        return 1
