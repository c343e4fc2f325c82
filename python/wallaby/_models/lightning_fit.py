"""Saves, reports and resumes a Lightning fit between two steps.

Lightning's hooks all run within a step or an epoch, before a plateau scheduler is updated, and a resumed epoch
gets other batches. So this wraps the methods of its loops instead.
"""

import contextlib
import copy
import functools
import os
from collections.abc import Iterator
from typing import Any, Callable, Optional

from .. import programs
from . import preemption
from .generators import Generators

_WRAPPED = {
    "_begin_epoch": ("_loop", "on_advance_start"),
    "_end_epoch": ("_loop", "on_advance_end"),
    "_reset_batches": ("_batches", "reset"),
    "_begin_batches": ("_batches", "on_run_start"),
    "_end_batch": ("_batches", "on_advance_end"),
}


def is_supported(trainer: Any) -> bool:
    loops = {"_loop": trainer.fit_loop, "_batches": trainer.fit_loop.epoch_loop}
    needed = [*_WRAPPED.values(), ("_loop", "on_iteration_done"), ("_batches", "_should_accumulate")]
    return all(hasattr(loops[loop], name) for loop, name in needed)


class Fit:
    """One call of `Trainer.fit`. `resumed` is the `state` that its checkpoint was saved with."""

    #: How many this process has begun.
    count = 0

    def __init__(self, trainer: Any, path: str, loaders: list[Any], resumed: Optional[dict[str, Any]]):
        Fit.count += 1
        if resumed and resumed["fit"] != Fit.count:
            raise RuntimeError("WallabyCallback can resume only one call of fit in a trial: remove model.resumes")
        self._trainer, self._path, self._resumed = trainer, path, resumed
        self._loop, self._batches = trainer.fit_loop, trainer.fit_loop.epoch_loop
        self._device = trainer.strategy.root_device
        self._generators = Generators(self._device, loaders)
        self._loaders_resume = all(hasattr(it, "load_state_dict") for it in loaders)
        self._at_epoch_start = b""
        self.is_validated = bool(resumed and resumed["is_validated"])
        #: Set while it saves.
        self.state: Optional[dict[str, Any]] = None
        # A budget that counts the trainer's epochs would be spent early by more reports.
        counts_epochs = 1 < float(os.environ["WALLABY_BUDGET"]) <= (trainer.max_epochs or 0)
        self._reports_within_epochs = "WALLABY_PROGRESS" in os.environ or not counts_epochs
        for own, (loop, name) in _WRAPPED.items():
            owner = getattr(self, loop)
            setattr(owner, name, functools.partial(getattr(self, own), getattr(owner, name)))
        if resumed:
            trainer.should_stop = resumed["should_stop"]
            for owner in (self._loop, self._batches, self._batches.val_loop):
                owner.on_iteration_done()

    def close(self) -> None:
        for loop, name in _WRAPPED.values():
            vars(getattr(self, loop)).pop(name, None)

    def _load_generators(self, moment: str) -> None:
        ranks = self._resumed["generators"] if self._resumed else []
        self._generators.loads(ranks[self._trainer.global_rank % len(ranks)][moment])

    def _begin_epoch(self, begin: Callable[[], None]) -> None:
        if self._resumed and not self._resumed["is_within_epoch"]:
            self._load_generators("now")
            self._resumed = None
        if self._resumed:
            self._load_generators("at_epoch_start")
        self._at_epoch_start = self._generators.dumps()
        with self._again() if self._resumed else contextlib.nullcontext():
            begin()

    @contextlib.contextmanager
    def _again(self) -> Iterator[None]:
        """An epoch's first hooks set up what is not saved, but must not advance what is."""
        owners = [self._loop.epoch_progress, *(it.scheduler for it in self._trainer.lr_scheduler_configs)]
        states = [copy.deepcopy(it.state_dict()) for it in owners]
        groups = [(group, dict(group)) for it in self._trainer.optimizers for group in it.param_groups]
        yield
        for owner, state in zip(owners, states):
            owner.load_state_dict(state)
        for group, settings in groups:
            group.update(settings)

    def _reset_batches(self, reset: Callable[[], None]) -> None:
        if not self._resumed:
            reset()

    def _begin_batches(self, begin: Callable[[Any], None], fetcher: Any) -> None:
        if not self._resumed:
            return begin(fetcher)
        # With this, Lightning keeps the iterator whose state it has restored.
        self._batches._restarting = self._loaders_resume
        begin(fetcher)
        self._batches._restarting = False
        done = 0 if self._loaders_resume else self._batches.batch_progress.current.ready
        fetcher.fetched -= done
        for _ in range(done):
            next(getattr(fetcher, "iterator_wrapper", fetcher))
        self._load_generators("now")
        self._resumed = None

    def _end_batch(self, end: Callable[[Any], None], fetcher: Any) -> None:
        end(fetcher)
        if not self._batches.done:
            self._between_steps(self.is_validated and self._reports_within_epochs, is_within_epoch=True)

    def _end_epoch(self, end: Callable[[], None]) -> None:
        end()
        # Without a new validation, `callback_metrics` still holds the last one's values.
        self._between_steps(self.is_validated or not self._trainer.enable_validation, is_within_epoch=False)

    def _between_steps(self, reports: bool, is_within_epoch: bool) -> None:
        # Accumulated gradients are in no checkpoint.
        can_save = not (is_within_epoch and self._batches._should_accumulate())
        is_leaving = can_save and preemption.is_requested(self._device)
        self.is_validated &= not reports
        # Reading them may synchronise the ranks.
        metrics = {**self._progress(is_within_epoch), **self._trainer.callback_metrics} if reports else None
        if can_save and (reports or is_leaving):
            self._save(is_within_epoch)
        if metrics:
            programs.report(metrics)
        elif is_leaving:
            programs.checkpoint()
        if is_leaving:
            self._trainer.strategy.barrier()
            raise SystemExit(143)

    def _progress(self, is_within_epoch: bool) -> dict[str, float]:
        trainer, batches = self._trainer, self._batches.batch_progress
        whole = trainer.current_epoch - (not is_within_epoch)
        part = 1 if batches.is_last_batch else batches.current.ready / trainer.num_training_batches
        return {"step": trainer.global_step, **({"epoch": whole + part} if part else {})}

    def _save(self, is_within_epoch: bool) -> None:
        ranks = [{"now": self._generators.dumps(), "at_epoch_start": self._at_epoch_start}]
        if group := preemption.distributed():
            ranks *= group.get_world_size()
            group.all_gather_object(ranks, ranks[0])
        self.state = {
            "fit": Fit.count,
            "generators": ranks,
            "is_within_epoch": is_within_epoch,
            "is_validated": self.is_validated,
            "should_stop": self._trainer.should_stop,
        }
        self._trainer.save_checkpoint(self._path, weights_only=False)
        self.state = None
