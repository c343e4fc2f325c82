"""Saves and restores the random generators that training draws from."""

import contextlib
import functools
import pickle
import random
import sys
from collections.abc import Iterable, Iterator
from typing import Any, Callable, Optional


def seed(value: int) -> None:
    """Seeds the global RNGs, so that a unit does not depend on what ran before it."""
    random.seed(value)
    if "numpy" in sys.modules:
        sys.modules["numpy"].random.seed(value % 2**32)
    if "torch" in sys.modules:
        sys.modules["torch"].manual_seed(value)


def states() -> dict[str, Any]:
    """Those of the global RNGs, as JSON."""
    found: dict[str, Any] = {"python": random.getstate()}
    if numpy := sys.modules.get("numpy"):
        name, key, *rest = numpy.random.get_state()
        found["numpy"] = [name, key.tolist(), *rest]
    if torch := sys.modules.get("torch"):
        on_gpus = torch.cuda.get_rng_state_all() if torch.cuda.is_initialized() else []
        found["torch"] = [bytes(it.tolist()).hex() for it in (torch.get_rng_state(), *on_gpus)]
    return found


def set_states(saved: dict[str, Any]) -> None:
    if "python" in saved:
        version, key, gaussian = saved["python"]
        random.setstate((version, tuple(key), gaussian))
    if "numpy" in saved and (numpy := sys.modules.get("numpy")):
        numpy.random.set_state(tuple(saved["numpy"]))
    if "torch" in saved and (torch := sys.modules.get("torch")):
        on_cpu, *on_gpus = (torch.ByteTensor(list(bytes.fromhex(it))) for it in saved["torch"])
        torch.set_rng_state(on_cpu)
        torch.cuda.set_rng_state_all(on_gpus[: torch.cuda.device_count()] if on_gpus else [])


@contextlib.contextmanager
def seeded(value: int) -> Iterator[None]:
    """Afterwards, the global RNGs continue as if nothing had been drawn."""
    before, torch = states(), sys.modules.get("torch")
    # CUDA is seeded when it starts, which may be in between.
    first = torch.initial_seed() if torch else 0
    seed(value)
    try:
        yield
    finally:
        seed(first)
        set_states(before)


class Generators:
    """The global ones of Python, NumPy, PyTorch and its device, and those that `loaders` and `owners` hold."""

    def __init__(self, device: Any, loaders: Iterable[Any], owners: Iterable[Any] = ()):
        torch = sys.modules["torch"]
        self._all: dict[str, _Accessors] = {"python": (random.getstate, random.setstate)}
        if numpy := sys.modules.get("numpy"):
            self._all["numpy"] = (numpy.random.get_state, numpy.random.set_state)
        self._all["torch"] = (torch.get_rng_state, torch.set_rng_state)
        backend: Any = getattr(torch, device.type, None)
        if hasattr(backend, "get_rng_state"):
            get, set_ = backend.get_rng_state, backend.set_rng_state
            self._all[device.type] = functools.partial(get, device=device), functools.partial(set_, device=device)
        loaders = list(loaders)
        # Released checkpoints have these names.
        for index, owner in enumerate(it for each in loaders for it in (each, getattr(each, "sampler", None))):
            if accessors := _accessors(getattr(owner, "generator", None)):
                self._all[f"loader {index}"] = accessors
        seen: set[int] = set()
        for index, owner in enumerate([*owners, *loaders]):
            self._all.update(_held(str(index), owner, seen))
        self._initial = _pickled(self.capture())

    def capture(self) -> dict[str, Any]:
        """The states for a later `dumps`. This is fast enough for every step."""
        return {name: get() for name, (get, _) in self._all.items()}

    def dumps(self, captured: Optional[dict[str, Any]] = None) -> bytes:
        """Leaves out the unused ones: one that is not seeded would give equal runs different checkpoints."""
        found = _pickled(captured or self.capture())
        return pickle.dumps({name: state for name, state in found.items() if state != self._initial[name]}, 4)

    def loads(self, saved: bytes) -> None:
        for name, pickled in pickle.loads(saved).items():
            if name in self._all:
                (get, set_), state = self._all[name], pickle.loads(pickled)
                set_(get().new_tensor(state) if isinstance(state, list) else state)

    def changed_since(self, captured: dict[str, Any]) -> set[str]:
        before = _pickled(captured)
        return {name for name, state in _pickled(self.capture()).items() if state != before[name]}

    @contextlib.contextmanager
    def isolated(self) -> Iterator[None]:
        """Afterwards, the generators continue as if nothing had been drawn."""
        before = self.capture()
        try:
            yield
        finally:
            for name, state in before.items():
                self._all[name][1](state)


_Accessors = tuple[Callable[[], Any], Callable[[Any], Any]]

#: The attributes through which loaders, data sets and transforms usually hold each other.
_PARTS = "base_dataloader dataset datasets sampler batch_sampler collate_fn data_collator transform transforms"
_PARTS_MAX = 64


def _pickled(states: dict[str, Any]) -> dict[str, bytes]:
    # The pickle of a tensor holds its address.
    return {name: pickle.dumps(it.tolist() if hasattr(it, "tolist") else it, 4) for name, it in states.items()}


def _accessors(value: Any) -> Optional[_Accessors]:
    """None unless `value` is a generator. Its type is not asked for `__class__`, which a proxy would compute."""
    kind, numpy = type(value), sys.modules.get("numpy")
    if issubclass(kind, random.Random) and not issubclass(kind, random.SystemRandom):
        return value.getstate, value.setstate
    if kind is sys.modules["torch"].Generator or numpy and kind is numpy.random.RandomState:
        return value.get_state, value.set_state
    if numpy and kind is numpy.random.Generator:
        bits = value.bit_generator
        return functools.partial(getattr, bits, "state"), functools.partial(setattr, bits, "state")
    return None


def _held(path: str, owner: Any, seen: set[int]) -> Iterator[tuple[str, _Accessors]]:
    """The generators among the attributes of `owner`, of its parts, and of the module that defines it."""
    if id(owner) in seen:
        return
    seen.add(id(owner))
    for name, value in list(getattr(owner, "__dict__", {}).items()):
        if accessors := _accessors(value):
            yield f"{path}.{name}", accessors
        elif name in _PARTS.split():
            is_sequence = isinstance(value, (list, tuple))
            for index, part in enumerate(value[:_PARTS_MAX] if is_sequence else [value]):
                yield from _held(f"{path}.{name}.{index}", part, seen)
    if module := sys.modules.get(getattr(owner, "__module__", None) or ""):
        yield from _held(f"{path}.module", module, seen)
