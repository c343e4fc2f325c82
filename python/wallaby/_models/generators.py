"""Saves and restores the random generators that training draws from."""

import contextlib
import functools
import pickle
import random
import sys
from collections.abc import Iterable, Iterator
from typing import Any, Callable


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
