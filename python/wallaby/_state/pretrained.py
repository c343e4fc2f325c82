"""Keeps pretrained modules in a worker, and gives each trial a copy that shares their weights."""

import contextlib
import copy
from typing import Any, Callable

from .._models import generators
from . import buffers


class _Kept:
    def __init__(self, key: Any, load: Callable[[], Any]):
        self.key, self._load = key, load
        # The parameters that some trial has changed, and that are copied since.
        self._trained: set[str] = set()
        self._reload()

    def _reload(self) -> None:
        self._module: Any = None
        self._module = self._load()
        self._digests = {name: buffers.digest(it) for name, it in self._module.named_parameters()}

    def _shared(self) -> dict[str, Any]:
        return {name: it for name, it in self._module.named_parameters() if name not in self._trained}

    def copy(self) -> Any:
        if changed := {name for name, it in self._shared().items() if buffers.digest(it) != self._digests[name]}:
            self._trained |= changed
            self._reload()
        twins = {}
        for parameter in self._shared().values():
            if not buffers.has_no_data(parameter):
                twin = twins[id(parameter)] = buffers.bare(parameter).as_subclass(type(parameter))
                vars(twin.requires_grad_(parameter.requires_grad)).update(vars(parameter))
        return copy.deepcopy(self._module, twins)


# Those of the last `build`, and of the current one. Outside a worker there are none: models live side by side.
_kept: list[list[_Kept]] = []


def begin_build() -> None:
    """The models of earlier builds must no longer be used."""
    _kept[:] = [_kept[-1] if _kept else [], []]


def get(key: Any, load: Callable[[], Any]) -> Any:
    def load_seeded() -> Any:
        with generators.seeded(0):
            return load()

    if not _kept:
        return load_seeded()
    earlier, current = _kept
    is_same = False
    # Arguments may be arrays, which do not compare.
    with contextlib.suppress(ValueError, RuntimeError):
        is_same = bool(earlier) and earlier[0].key == key
    if not is_same:
        earlier.clear()
    current.append(earlier.pop(0) if is_same else _Kept(key, load_seeded))
    return current[-1].copy()
