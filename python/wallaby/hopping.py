"""The API of a training function or command that hops over a study's `[data]`."""

from collections.abc import Iterable
from typing import Any, Callable, Optional

from . import programs
from ._loops import hopping_command


def shards(default: Optional[Iterable[Any]] = None, *, save: Optional[Callable[[], Any]] = None) -> Iterable[Any]:
    """The rest of this epoch's training data: paths of shards, or the `Rows` or `Table` of each partition.

    Train on each one inside the loop. Between two of them, `save` may be called to write all state into
    `folder()`, and the function may be called again, on another node. Without `[data]`, this returns `default`.
    """
    found: Iterable[Any] = _hop().shards(save) if _hop() else _required(default, "shards")
    return found


def visits(default: Optional[Iterable[Any]] = None, *, save: Optional[Callable[[], Any]] = None) -> Iterable[Any]:
    """Like `shards`, but each item is a list: all shards that the trial trains on at one node.

    Give the list to any loader, with a shuffle buffer or worker processes, and exhaust it inside the loop.
    Without `[data]`, `default` is one visit, or, if its items are lists, a list of visits.
    """
    if _hop():
        found: Iterable[Any] = _hop().visits(save)
        return found
    items = list(_required(default, "visits"))
    return items if all(isinstance(it, list) for it in items) else [items]


def validation_shards(default: Optional[Iterable[Any]] = None) -> list[Any]:
    """All validation data, in the form that `shards` yields. Without `[data]`, the items of `default`.

    A command gets them only with the last visit of an epoch; otherwise the list is empty.
    """
    return list(_hop().validation() if _hop() else _required(default, "validation_shards"))


def _hop() -> Any:
    return programs.hop or (hopping_command if hopping_command.is_running() else None)


def _required(default: Optional[Iterable[Any]], name: str) -> Iterable[Any]:
    if default is None:
        raise LookupError(f"this is no trial of a study with [data]: pass your files, as in {name}(paths)")
    return default
