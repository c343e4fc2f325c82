"""Brings the data loaders of a resumed training to where they were, by loading their batches again.

Most loaders depend only on the random generators and the epoch, so only the interrupted pass is repeated. Others
carry state from pass to pass that cannot be saved, as persistent workers do, so their earlier passes are too.
"""

import itertools
import sys
import time
from collections.abc import Iterable, Iterator
from typing import Any, Callable, Optional

from .. import programs
from . import digests, preemption
from .attributes import is_from_library
from .generators import Generators

#: Earlier passes are given up if they would take longer than this, judged after a sixth of it.
_REPLAY_SECONDS_MAX = 60
#: Each adds the states of the generators to every checkpoint.
_PASSES_MAX = 200

#: A pass's epoch, the generators at its start, and its number of fetches.
Pass = tuple[int, Optional[bytes], int]


class Passes:
    def __init__(self, loaders: list[Any], generators: Generators, device: Any):
        self._generators, self._device = generators, device
        #: The setting that carries state from pass to pass, if any.
        self.stateful = next(filter(None, map(_stateful_part, loaders)), None)
        # The shorter ones start again within a pass, and shuffle then.
        self._are_cycled = len({_length(it) for it in loaders}) > 1
        #: The finished passes; None if they are not known.
        self.history: Optional[list[Pass]] = []

    def add(self, finished: Pass) -> None:
        if self.stateful and self.history is not None:
            self.history = [*self.history, finished] if len(self.history) < _PASSES_MAX else None

    def replay(self, history: Optional[list[Pass]], start: Callable[[int, bool], Iterator[Any]]) -> None:
        """`start` begins an epoch's pass. Its second argument is False for one that the set-up has begun."""
        self.history = history
        if not self.stateful:
            return
        with self._generators.isolated():
            if history is None or not self._replay_in_time(history, start):
                self.history = None
                programs.warn(
                    f"with {self.stateful}, a resumed trial may get other batches than an uninterrupted one: "
                    "its earlier epochs cannot be loaded again, so the random numbers and counters in it restart"
                )

    def _replay_in_time(self, history: list[Pass], start: Callable[[int, bool], Iterator[Any]]) -> bool:
        total, done, began = sum(it[2] for it in history), 0, time.monotonic()
        for epoch, generators, fetches in history:
            if generators:
                self._generators.loads(generators)
            batches = start(epoch, generators is not None)
            for _ in range(fetches):
                next(batches, None)
                done, spent = done + 1, time.monotonic() - began
                is_slow = spent > _REPLAY_SECONDS_MAX * max(1 / 6, done / total)
                if preemption.on_any_rank(is_slow and done < total, self._device):
                    return False
        return True

    def skip(self, batches: Iterator[Any], count: int, before_last: Optional[bytes]) -> None:
        """Fetches `count` batches. A loader may read one ahead, so the last fetch gets its own random numbers."""
        if count > 1:
            next(batches, None)
        after_first = self._generators.capture()
        for _ in range(count - 2):
            next(batches, None)
        drawn, reached = self._generators.changed_since(after_first), self._generators.capture()
        if before_last:
            self._generators.loads(before_last)
        if drawn & self._generators.changed_since(reached) and (self.stateful or self._are_cycled):
            programs.warn(
                f"with {self.stateful or 'training loaders of different lengths'}, a trial that resumes within an "
                "epoch gets other batches: the data and the model draw from one random generator, so give the "
                "data its own"
            )
        if count:
            next(batches, None)

    def restart_workers(self, loaders: Iterable[Any]) -> None:
        """Starts the persistent workers of validation loaders, as only their first pass draws a seed."""
        for loader in map(_base, loaders):
            if len({self._first_batch(loader) for _ in range(2)}) > 1:
                programs.warn(
                    "with persistent_workers=True, a resumed trial is validated on other batches than an "
                    "uninterrupted one: the validation loader's workers draw random numbers"
                )

    def _first_batch(self, loader: Any) -> Optional[str]:
        with self._generators.isolated():
            return digests.digest(list(itertools.islice(loader, 1)))


def has_running_workers(loader: Any) -> bool:
    return _is_persistent(_base(loader)) and getattr(_base(loader), "_iterator", None) is not None


def _base(loader: Any) -> Any:
    """Accelerate wraps PyTorch's loader."""
    return getattr(loader, "base_dataloader", loader)


def _is_persistent(loader: Any) -> bool:
    return bool(getattr(loader, "persistent_workers", False) and getattr(loader, "num_workers", 0))


def _length(loader: Any) -> Optional[int]:
    try:
        return len(loader)
    except (TypeError, NotImplementedError):
        return None


def _stateful_part(loader: Any) -> Optional[str]:
    """None only for what is known to start each pass afresh."""
    torch, loader = sys.modules["torch"], _base(loader)
    if type(loader) in (list, tuple, range, torch.Tensor):
        return None
    if getattr(type(loader), "__iter__", None) is not torch.utils.data.DataLoader.__iter__:
        return f"the data loader {type(loader).__name__}"
    if _is_persistent(loader):
        return "persistent_workers=True"
    if isinstance(dataset := loader.dataset, torch.utils.data.IterableDataset):
        # Workers get a new copy for each pass, and the streams of `datasets` depend only on the epoch.
        is_fresh = loader.num_workers or type(dataset).__module__.startswith("datasets.")
        return None if is_fresh else f"the iterable data set {type(dataset).__name__}"
    samplers = [loader.sampler, loader.batch_sampler]
    for sampler in samplers:
        if sampler is not None and not is_from_library(sampler) and type(sampler) not in (list, range):
            return f"the sampler {type(sampler).__name__}"
        inner = getattr(sampler, "__dict__", {})
        samplers += [inner[name] for name in ("sampler", "batch_sampler", "_sampler") if name in inner]
    return None
