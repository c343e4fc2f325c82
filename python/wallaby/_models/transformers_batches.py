"""Follows the position of a Transformers training in its data, and returns to it after a restart.

The trainer derives the position from the step, which is wrong for a data set without a length. It also skips
batches without loading them, so that workers and collators draw other random numbers afterwards.
"""

import inspect
from collections.abc import Iterator
from typing import Any, Callable, Optional

from .generators import Generators
from .passes import Passes

_NEEDED = ("_init_training_state", "_run_epoch", "get_resumed_dataloader", "_load_rng_state")
_ARGUMENTS = {"epoch", "train_dataloader", "epochs_trained", "steps_trained_in_current_epoch"}


def is_supported(trainer: Any) -> bool:
    has_methods = all(hasattr(trainer, name) for name in _NEEDED)
    return has_methods and _ARGUMENTS <= set(inspect.signature(trainer._run_epoch).parameters)


class Batches:
    """Stands in for the training loader during one epoch."""

    def __init__(self, loader: Any, epoch: int, generators: Generators):
        self._loader, self._generators, self.epoch = loader, generators, epoch
        self.taken = 0
        self.is_exhausted = False
        self._start: Optional[bytes] = None
        self._before_fetch: Optional[dict[str, Any]] = None
        self._resume: Optional[Callable[[Iterator[Any]], None]] = None

    def __getattr__(self, name: str) -> Any:
        return getattr(self._loader, name)

    def __len__(self) -> int:
        return len(self._loader)

    def resume(self, taken: int, saved: dict[str, Any], passes: Passes, restore: Callable[[], None]) -> None:
        """Makes the pass begin after `taken` batches, and call `restore` there."""

        def skip(batches: Iterator[Any]) -> None:
            passes.skip(batches, taken, saved.get("before_fetch"))
            restore()

        self.taken, self._start, self._resume = taken, saved.get("pass_start"), skip

    def __iter__(self) -> Iterator[Any]:
        if self._start:
            self._generators.loads(self._start)
        self._start = self._generators.dumps()
        batches = iter(self._loader)
        if self._resume:
            self._resume(batches)
        return self._counted(batches)

    def _counted(self, batches: Iterator[Any]) -> Iterator[Any]:
        while True:
            before = self._generators.capture()
            try:
                batch = next(batches)
            except StopIteration:
                self.is_exhausted = True
                return
            self.taken, self._before_fetch = self.taken + 1, before
            yield batch

    def state(self) -> dict[str, Any]:
        return {"pass_start": self._start, "before_fetch": self._generators.dumps(self._before_fetch)}

    def next_position(self, is_within_epoch: bool) -> tuple[int, int]:
        return (self.epoch, self.taken) if is_within_epoch else (self.epoch + 1, 0)

    def add_to(self, passes: Passes) -> None:
        passes.add((self.epoch, self._start, self.taken + self.is_exhausted))


def start_pass(loader: Any, epoch: int) -> Iterator[Any]:
    for owner in (loader, getattr(getattr(loader, "batch_sampler", None), "batch_sampler", None)):
        getattr(owner, "set_epoch", int)(epoch)
    batches: Iterator[Any] = iter(loader)
    return batches
