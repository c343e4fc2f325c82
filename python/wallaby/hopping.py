"""The API of a training function that hops over a study's `[data]`."""

from collections.abc import Iterable
from typing import Any, Callable, Optional

from . import programs


def shards(default: Optional[Iterable[Any]] = None, *, save: Optional[Callable[[], Any]] = None) -> Iterable[Any]:
    """The rest of this epoch's training data: paths of shards, or the `Rows` or `Table` of each partition.

    Train on each one inside the loop. Between partitions, `save` is called to write all state into `folder()`,
    and the function is called again, perhaps on another node. Without `[data]`, this returns `default`.
    """
    found: Iterable[Any] = programs.hop.shards(save) if programs.hop else _required(default, "shards")
    return found


def validation_shards(default: Optional[Iterable[Any]] = None) -> list[Any]:
    """All validation data, in the form that `shards` yields. Without `[data]`, the items of `default`."""
    return list(programs.hop.validation() if programs.hop else _required(default, "validation_shards"))


def _required(default: Optional[Iterable[Any]], name: str) -> Iterable[Any]:
    if default is None:
        raise LookupError(f"this is no trial of a function with [data]: pass your files, as in {name}(paths)")
    return default
