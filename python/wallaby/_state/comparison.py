"""Finds what a save and a load by the user's own code have lost."""

import types
from typing import Any

from . import buffers, objects
from .baseline import ROOT, Baseline, item_paths
from .objects import Kind

Values = dict[str, Any]

# Each pass sets these anew.
_VOLATILE = (".grad", ".training", ".__class__", "._trained_epoch")


def values(root: Any) -> Values:
    """Something comparable for each number, buffer and generator that can be reached, by path."""
    baseline = Baseline(root)
    found: Values = {path: buffers.digest(it) for path, it in baseline.buffers().items()}
    for path, node in baseline.nodes.items():
        hides = node.kind is Kind.BUFFER or objects.is_of_torch(node.get())
        named = [(f"{path}.{name}", it) for name, it in node.attributes.items() if not (hides and name[0] == "_")]
        named += zip(item_paths(path, node.get(), node.items), node.items)
        found |= {name: repr(it) for name, it in named if _is_literal(it)}
        if node.kind is Kind.OPAQUE:
            found[path] = node.fingerprint
    return {path: it for path, it in found.items() if not path.endswith(_VOLATILE) and ".grad." not in path}


def values_of(name: str, value: Any) -> Values:
    """As `values`, for a variable."""
    found = values(types.SimpleNamespace(it=value))
    return {name + path.removeprefix(f"{ROOT}.it"): it for path, it in found.items()}


def lost(before: Values, after: Values, restored: Values) -> list[str]:
    """The paths that training has changed, and that differ once the state is restored."""
    return [path for path, value in after.items() if before.get(path) != value != restored.get(path)]


def _is_literal(value: Any) -> bool:
    return all(map(_is_literal, value)) if isinstance(value, tuple) else objects.kind_of(value) is Kind.VALUE
