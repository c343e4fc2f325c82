"""Saves what training has changed in a model, a callback or a data set outside of its `state_dict`.

That is counters, histories and best scores in ordinary attributes, frozen parameters and evaluation modes.
"""

import collections
import contextlib
import itertools
import pickle
import sys
from collections.abc import Iterable
from typing import Any

from .. import programs
from . import digests

#: An attribute with more numbers than this is not saved.
_VALUES_MAX = 20_000
_SAMPLE_SIZE = 64

_LIBRARIES = {"accelerate", "datasets", "lightning", "pytorch_lightning", "torch", "transformers", "wallaby"}


def is_from_library(value: Any) -> bool:
    return type(value).__module__.partition(".")[0] in _LIBRARIES


class Attributes:
    """Those of `model`, and of the `others` whose classes are the user's."""

    def __init__(self, model: Any, others: Iterable[Any]):
        self._model = model
        self._owners: dict[tuple[str, int], Any] = {}
        for owner in [model, *(it for it in others if hasattr(it, "__dict__") and not is_from_library(it))]:
            name = type(owner).__name__
            self._owners[name, sum(it[0] == name for it in self._owners)] = owner
        self._initial = {key: _encoded(it) for key, it in self._owners.items()}
        self._initial_flags = [getattr(owner, name) for owner, name in self._flags()]

    def _flags(self) -> list[tuple[Any, str]]:
        modes = [(it, "training") for it in self._model.modules()]
        return modes + [(it, "requires_grad") for it in self._model.parameters()]

    def dumps(self) -> bytes:
        """Only what has changed, so that a clone or a revised script keeps its new settings."""
        changed = {
            key: {name: it for name, it in _encoded(owner).items() if it != self._initial[key].get(name)}
            for key, owner in self._owners.items()
        }
        flags = [getattr(owner, name) for owner, name in self._flags()]
        return pickle.dumps((changed, flags if flags != self._initial_flags else []), 4)

    def loads(self, saved: bytes, warns: bool = True) -> None:
        changed, flags = pickle.loads(saved)
        if len(flags) == len(self._flags()):
            for (owner, name), flag in zip(self._flags(), flags):
                setattr(owner, name, flag)
        for key, owner in self._owners.items():
            values, current = changed.get(key, {}), _encoded(owner)
            lost = [name for name, it in values.items() if it[0] == "unsaved" and it != current.get(name)]
            # Attributes may describe each other, as a cache and its size do, so an owner gets all or none.
            for name, value in values.items() if not lost else ():
                if value != current.get(name):
                    _assign(owner, name, decode(value))
            if lost and warns:
                programs.warn(
                    f"{key[0]}.{lost[0]} changes during training and is in no checkpoint, so a resumed trial "
                    f"has the initial attributes of {key[0]}: if they affect its results, save them with the model"
                )


def _encoded(owner: Any) -> dict[str, Any]:
    # PyTorch and the trainers keep their own state in a module's private attributes.
    is_module = isinstance(owner, sys.modules["torch"].nn.Module)
    names = (it for it in list(vars(owner)) if not (is_module and (it[0] == "_" or it == "training")))
    return {name: encode(vars(owner)[name]) for name in names}


def _assign(owner: Any, name: str, value: Any) -> None:
    """Fills a list or a dict in place, because other code may hold it too."""
    current = vars(owner).get(name)
    if type(current) is type(value) is list:
        current[:] = value
    elif type(current) is type(value) is dict:
        current.clear()
        current.update(value)
    else:
        vars(owner)[name] = value


class _Unsaved(Exception):
    pass


class _Encoder:
    def __init__(self) -> None:
        self._left = _VALUES_MAX

    def _count(self, values: int) -> None:
        self._left -= values
        if self._left < 0:
            raise _Unsaved

    def encode(self, value: Any) -> tuple[Any, ...]:
        kind = type(value)
        self._count(1)
        if value is None or kind in (bool, int, float, str):
            # As a pickle, NaN equals itself.
            return "plain", pickle.dumps(value, 4)
        if kind is sys.modules["torch"].Tensor:
            self._count(value.numel())
            return "tensor", pickle.dumps(value.tolist(), 4), str(value.dtype), str(value.device), (*value.shape,)
        if kind.__module__ == "numpy" and hasattr(value, "dtype") and value.dtype.kind in "biuf":
            self._count(value.size)
            return "plain", pickle.dumps(value, 4)
        if kind in _CONTAINERS.values():
            return kind.__name__, [self.encode(it) for it in (value.items() if kind is dict else value)]
        raise _Unsaved


_CONTAINERS = {it.__name__: it for it in (list, tuple, dict)}


def encode(value: Any) -> tuple[Any, ...]:
    """A form that compares by value. What is large or of another type has only its type and a sample."""
    try:
        return _Encoder().encode(value)
    except (_Unsaved, RuntimeError):
        return "unsaved", type(value).__name__, digests.digest(_sample(value, depth=4))


def _sample(value: Any, depth: int) -> Any:
    """Enough of a large value to notice that training has changed it."""
    torch = sys.modules["torch"]
    if isinstance(value, torch.nn.Module):
        value = list(value.parameters())
    if isinstance(value, (list, tuple, dict, set, collections.deque)) and depth:
        parts = () if isinstance(value, set) else value.values() if isinstance(value, dict) else value
        with contextlib.suppress(TypeError):
            ends = (*itertools.islice(parts, 1), *itertools.islice(reversed(parts), 1))
            return len(value), [_sample(it, depth - 1) for it in ends]
    if isinstance(value, torch.Tensor) or type(value).__name__ == "ndarray":
        with contextlib.suppress(RuntimeError, ValueError):
            flat = value.flat if hasattr(value, "flat") else value.detach().reshape(-1)
            return flat[:: len(flat) // _SAMPLE_SIZE + 1].tolist()
    return None


def decode(encoded: tuple[Any, ...]) -> Any:
    kind, content, *details = encoded
    if kind in _CONTAINERS:
        return _CONTAINERS[kind](map(decode, content))
    if kind == "plain":
        return pickle.loads(content)
    torch, (dtype, device, shape) = sys.modules["torch"], details
    tensor = torch.tensor(pickle.loads(content), dtype=getattr(torch, dtype.partition(".")[2])).reshape(shape)
    return tensor if device.startswith("cuda") and not torch.cuda.is_available() else tensor.to(device)
