"""Notices that a function has changed a global or a closure, which no other trial will see.

It compares what the function can reach before and after the call. Large values are sampled, and objects of
installed packages count by identity, except arrays, tables, queues and random generators.
"""

import collections
import contextlib
import functools
import itertools
import os
import pickle
import queue
import random
import sys
import types
from collections.abc import Iterator, Mapping
from typing import Any, Callable, Optional

from .._host.project_code import is_in_site_packages

_ITEMS_MAX = 100
_DEPTH_MAX = 4
_VALUES_MAX = 2000
_ARRAY_BYTES_MAX = 1 << 16
_NAMES_MAX = 5

_SCALARS = (bool, int, float, str, bytes, type(None))
_CACHED = type(functools.lru_cache(len))
_LIBRARIES = (
    os.path.dirname(os.__file__) + os.sep,
    os.path.dirname(os.path.dirname(os.path.abspath(__file__))) + os.sep,
    "<frozen",
)

# A variable's name, and how to read it.
_Variable = tuple[str, Callable[[], Any]]


class Snapshot:
    """The state that `function` can reach, as it is now."""

    def __init__(self, function: Callable[..., Any]):
        self._seen: dict[int, Any] = {}
        self._variables: list[tuple[str, Callable[[], Any], Any]] = []
        # Holding them keeps their ids from being reused.
        self._held: list[Any] = []
        self._values_left = 0
        # Objects may do anything when they are inspected, and that must not fail the trial.
        with contextlib.suppress(Exception):
            for name, read in self._reachable(function, "self"):
                self._variables.append((name, read, self._fingerprint(read)))

    def changed(self) -> dict[str, Any]:
        """The variables that have changed since, with their values."""
        return {name: read() for name, read, before in self._variables if self._fingerprint(read) != before}

    def warning(self) -> Optional[str]:
        """Names the variables that have changed since; None if there are none."""
        changed = self.changed()
        generators = [name for name, value in changed.items() if _generator_state(value)]
        warnings = []
        if others := [name for name in changed if name not in generators]:
            warnings.append(
                f"the function changes {_listed(others)}, but each trial is a process of its own, so neither "
                "other trials nor your script see the change; return values in a dictionary with the objective, "
                "and save models in `wallaby.folder()`"
            )
        if generators:
            warnings.append(
                f"the function draws from {_listed(generators)}, but each trial is a process of its own, so all "
                "draw the same numbers; for different ones, seed a generator in the function with "
                '`int(os.environ["WALLABY_SEED"])`'
            )
        return "; ".join(warnings) or None

    def _reachable(self, value: Any, name: str) -> Iterator[_Variable]:
        if id(value) in self._seen:
            return
        self._seen[id(value)] = value
        kind = type(value)
        if kind is types.FunctionType:
            yield from self._of_function(value)
        elif kind is types.MethodType:
            yield from self._variable(name, lambda: value.__self__)
            yield from self._reachable(value.__func__, name)
        elif kind is functools.partial:
            for key, argument in [*enumerate(value.args), *value.keywords.items()]:
                yield from self._variable(f"argument {key}", functools.partial(lambda it: it, argument))
            yield from self._reachable(value.func, name)
        elif kind in (_CACHED, staticmethod, classmethod):
            yield from self._reachable(getattr(value, "__wrapped__", None), name)
        elif issubclass(kind, type):
            for base in filter(_is_own_class, value.__mro__):
                for member in list(vars(base).values()):
                    if type(member) in (types.FunctionType, _CACHED, staticmethod, classmethod):
                        yield from self._reachable(member, name)
        elif _is_own_class(kind):
            yield name, lambda: value
            yield from self._reachable(kind, name)

    def _variable(self, name: str, read: Callable[[], Any]) -> Iterator[_Variable]:
        yield name, read
        yield from self._reachable(read(), name)

    def _of_function(self, function: types.FunctionType) -> Iterator[_Variable]:
        yield from self._reachable(getattr(function, "__wrapped__", None), function.__name__)
        if _is_library(function.__code__.co_filename):
            return
        names = sorted(name for name in set(_names(function.__code__)) if not name.startswith("__"))
        for name in names:
            yield from self._variable(name, functools.partial(function.__globals__.get, name))
            module = function.__globals__.get(name)
            if type(module) is types.ModuleType and not _is_library(vars(module).get("__file__")):
                for member in names:
                    yield from self._variable(f"{name}.{member}", functools.partial(vars(module).get, member))
        for name, cell in zip(function.__code__.co_freevars, function.__closure__ or ()):
            yield from self._variable(name, functools.partial(_contents, cell))
        yield f"the defaults of {function.__name__}", lambda: (function.__defaults__, function.__kwdefaults__)

    def _fingerprint(self, read: Callable[[], Any]) -> Any:
        self._values_left = _VALUES_MAX
        try:
            return self._summary(read(), _DEPTH_MAX)
        except Exception:
            return None

    def _summary(self, value: Any, depth: int) -> Any:
        kind = type(value)
        if kind in _SCALARS:
            return repr(value) if kind is float else value
        if kind is types.ModuleType:
            # A lazy import is no result.
            return None
        self._values_left -= 1
        if depth == 0 or self._values_left < 0:
            return kind
        if issubclass(kind, (dict, list, tuple, set, collections.deque)):
            items = value.items() if issubclass(kind, dict) else value
            return len(value), [self._summary(it, depth - 1) for it in itertools.islice(items, _ITEMS_MAX)]
        self._held.append(value)
        return id(value), self._state(value, depth)

    def _state(self, value: Any, depth: int) -> Any:
        kind = type(value)
        if kind is _CACHED and not _is_library(value.__wrapped__.__code__.co_filename):
            return value.cache_info().currsize
        if kind is itertools.count:
            return repr(value)
        if state := _generator_state(value):
            return state
        if issubclass(kind, queue.Queue):
            return value.qsize()
        if kind.__name__ == "ndarray":
            return value.tobytes() if value.nbytes <= _ARRAY_BYTES_MAX else value.shape
        if kind.__name__ in ("DataFrame", "Series"):
            return value.shape
        is_own_function = kind is types.FunctionType and not _is_library(value.__code__.co_filename)
        if is_own_function or kind is types.SimpleNamespace or _is_own_class(value if kind is type else kind):
            attributes: Mapping[str, Any] = getattr(value, "__dict__", {})
            return self._summary({key: it for key, it in attributes.items() if not key.startswith("__")}, depth)
        return None


def _listed(names: list[str]) -> str:
    return ", ".join(f"`{name}`" for name in sorted(names)[:_NAMES_MAX])


def _generator_state(value: Any) -> Optional[str]:
    """The state of a random generator of Python, NumPy or PyTorch; None for any other value."""
    kind = type(value)
    if kind is random.Random:
        return repr(value.getstate())
    if str(kind.__module__).startswith("numpy.random") and kind.__name__ in ("Generator", "RandomState"):
        return pickle.dumps(value).hex()
    if str(kind.__module__).startswith("torch") and kind.__name__ == "Generator":
        return repr(value.get_state().tolist())
    return None


def _contents(cell: Any) -> Any:
    try:
        return cell.cell_contents
    except ValueError:
        return None


def _names(code: types.CodeType) -> Iterator[str]:
    yield from code.co_names
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from _names(constant)


def _is_library(path: Optional[str]) -> bool:
    return path is None or is_in_site_packages(path) or path.startswith(_LIBRARIES)


def _is_own_class(kind: type) -> bool:
    module = sys.modules.get(kind.__module__)
    return kind.__module__ == "__main__" or not _is_library(getattr(module, "__file__", None))
