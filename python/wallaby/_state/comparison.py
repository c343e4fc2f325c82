"""Compares the state of objects at two times, to find what a pass changes and what a load does not restore."""

import functools
import re
import types
from typing import Any

from . import buffers, objects
from .baseline import ROOT, Baseline, item_paths
from .objects import Kind

Values = dict[str, Any]

# Each pass sets these anew.
_VOLATILE = (".grad", ".training", ".__class__", "._trained_epoch", ".stop_evaluating", ".stop_predicting")

_NAMED_ITEMS_MAX = 1000


class Digest(str):
    """Stands for the content of a buffer, or of a long list."""


def values(root: Any) -> Values:
    """Something comparable for each number, buffer and generator that can be reached, by path."""
    baseline = Baseline(root)
    found: Values = {path: Digest(buffers.digest(it)) for path, it in baseline.buffers().items()}
    ignored = []
    for path, node in baseline.nodes.items():
        cls: Any = type(node.get())
        hides = node.kind is Kind.BUFFER or objects.is_of_torch(node.get()) or objects.is_of_keras(cls)
        named = [
            (f"{path}.{name}", it)
            for name, it in node.attributes.items()
            if not (hides and name[0] == "_") or name in _own_names(cls)
        ]
        if len(node.items) > _NAMED_ITEMS_MAX and objects.ATOMS.issuperset(map(type, node.items)):
            found[path] = Digest(hash(repr(node.items)))
        else:
            named += zip(item_paths(path, node.get(), node.items), node.items)
        found |= {name: repr(it) for name, it in named if _is_literal(it)}
        if node.kind is Kind.OPAQUE:
            found[path] = node.fingerprint
        elif objects.is_of_keras(cls) and hasattr(cls, "metrics_variables"):
            # Keras resets them for each call of `fit` and `evaluate`.
            ignored += [baseline.node_at(id(it)) for it in node.get().metrics_variables]
    for it in filter(None, ignored):
        found.pop(it.path, None)
    return {path: it for path, it in found.items() if not path.endswith(_VOLATILE) and ".grad." not in path}


@functools.lru_cache(4096)
def _own_names(cls: Any) -> frozenset[str]:
    """The attributes that a subclass of a framework's class uses in its own methods."""
    own = (it for it in cls.__mro__ if not it.__module__.startswith(objects.FRAMEWORKS))
    methods = (it for base in own for it in vars(base).values() if type(it) is types.FunctionType)
    return frozenset(name for it in methods for name in it.__code__.co_names)


def values_of(name: str, value: Any) -> Values:
    """As `values`, for a variable."""
    found = values(types.SimpleNamespace(it=value))
    return {name + path.removeprefix(f"{ROOT}.it"): it for path, it in found.items()}


def changed(before: Values, after: Values) -> list[str]:
    return [path for path in {**after, **before} if before.get(path) != after.get(path)]


def lost(before: Values, after: Values, restored: Values) -> list[str]:
    """The paths that training has changed, and that differ once the state is restored."""
    return [path for path in changed(before, after) if after.get(path) != restored.get(path)]


def attributes(paths: list[str]) -> list[str]:
    """The outermost attributes that hold these paths."""
    names = list(dict.fromkeys(re.split(r"\[|\.(?:keys|values)\(|\.bit_generator", it)[0] for it in paths))
    return [it for it in names if not any(it.startswith(f"{other}.") for other in names)]


def _is_literal(value: Any) -> bool:
    return all(map(_is_literal, value)) if isinstance(value, tuple) else objects.kind_of(value) is Kind.VALUE
