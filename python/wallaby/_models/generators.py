"""Saves and restores the random generators that training draws from."""

import functools
import pickle
import random
import sys
from collections.abc import Iterable
from typing import Any, Callable


class Generators:
    """Those of Python, NumPy, PyTorch and its device, and those that were passed to data loaders."""

    def __init__(self, device: Any, loaders: Iterable[Any]):
        torch = sys.modules["torch"]
        self._all: dict[str, tuple[Callable[[], Any], Callable[[Any], Any]]] = {
            "python": (random.getstate, random.setstate)
        }
        if numpy := sys.modules.get("numpy"):
            self._all["numpy"] = (numpy.random.get_state, numpy.random.set_state)
        self._add_torch("torch", torch.get_rng_state, torch.set_rng_state)
        backend: Any = getattr(torch, device.type, None)
        if hasattr(backend, "get_rng_state"):
            accessors = (backend.get_rng_state, backend.set_rng_state)
            self._add_torch(device.type, *(functools.partial(it, device=device) for it in accessors))
        owners = (it for loader in loaders for it in (loader, getattr(loader, "sampler", None)))
        for index, owner in enumerate(owners):
            generator: Any = getattr(owner, "generator", None)
            if isinstance(generator, torch.Generator):
                self._add_torch(f"loader {index}", generator.get_state, generator.set_state)
        self._initial = self._states()

    def _add_torch(self, name: str, get: Callable[[], Any], set_: Callable[[Any], Any]) -> None:
        # The pickle of a tensor holds its address.
        self._all[name] = (lambda: get().tolist(), lambda state: set_(get().new_tensor(state)))

    def _states(self) -> dict[str, bytes]:
        return {name: pickle.dumps(get(), 4) for name, (get, _) in self._all.items()}

    def dumps(self) -> bytes:
        """Leaves out the unused ones: one that is not seeded would give equal runs different checkpoints."""
        used = {name: state for name, state in self._states().items() if state != self._initial[name]}
        return pickle.dumps(used, 4)

    def loads(self, saved: bytes) -> None:
        for name, state in pickle.loads(saved).items():
            if name in self._all:
                self._all[name][1](pickle.loads(state))
