"""What `wallaby.shards` and its relatives do in a command with `[data]`, which is run once for each visit."""

import os
from collections.abc import Iterable, Iterator
from typing import Any, Callable, Optional

from . import readers

_Save = Optional[Callable[[], Any]]

_has_trained = False


def is_running() -> bool:
    return "WALLABY_SHARDS" in os.environ


def shards(save: _Save) -> Iterable[Any]:
    return _epoch(_listed("WALLABY_SHARDS"), save)


def visits(save: _Save) -> Iterable[Any]:
    return _epoch([_listed("WALLABY_SHARDS")], save)


def validation() -> list[str]:
    return _listed("WALLABY_VALIDATION_SHARDS")


def _listed(variable: str) -> list[str]:
    with open(os.environ[variable], encoding="utf-8") as file:
        return file.read().splitlines()


def _epoch(items: list[Any], save: _Save) -> Iterable[Any]:
    """Without `save`, the script saves and exits by itself."""
    return _Loop(items, save) if save else items


class _Loop:
    """Lets a script with a loop over its epochs run like a function: it exits where the function would hop."""

    def __init__(self, items: list[Any], save: Callable[[], Any]):
        self._items, self._save, self._is_started = iter(items), save, False

    def __iter__(self) -> Iterator[Any]:
        return self

    def __next__(self) -> Any:
        global _has_trained
        if not self._is_started:
            if not readers.is_direct(self):
                raise RuntimeError(
                    "a loader that reads ahead in wallaby.shards(save=…) would lose rows: create it inside "
                    "`for paths in wallaby.visits(save=…)`"
                )
            if _has_trained:
                # This is the next epoch.
                self._save()
                raise SystemExit(0)
            self._is_started = _has_trained = True
        for item in self._items:
            return item
        self._save()
        if not validation():
            raise SystemExit(0)
        raise StopIteration
