"""What a class gets instead of preprocessed rows: its own shards, or a table as it is."""

import base64
import copy
import json
from collections.abc import Iterator
from typing import Any, Callable, Optional

_DTYPES = {"integer": "int64", "integers": "int64", "float": "float64", "floats": "float64", "boolean": "bool"}


def batch_indices(count: int, size: int, seed: Optional[int]) -> Iterator[tuple[Any, int]]:
    """The rows of each mini-batch, shuffled if there is a seed, and the number of rows so far."""
    import numpy as np

    order = np.arange(count) if seed is None else np.random.default_rng(seed).permutation(count)
    ends = [*range(size, count, size), count]
    if len(ends) > 1 and count - ends[-2] == 1:
        # Batch normalisation needs two examples.
        del ends[-2]
    for start, end in zip([0, *ends], ends):
        yield order[start:end], end


class Shards:
    """The files of one partition, with `data.format = "files"`.

    Attributes:
        paths: Their local paths. Read them only, and only during this call.
        seed: A seed for shuffling, which differs by trial, epoch and partition.
        epoch: The current epoch, from 1.
        epochs: The study's `budget.epochs`.
    """

    epoch = 0
    epochs = 0
    _closes_epoch = False

    def __init__(self, paths: list[str], seed: int = 0):
        self.paths, self.seed = paths, seed % 2**31
        self._batches_max: Optional[int] = None
        # If set, the base classes count the targets of their batches in it.
        self._labels: Any = None


class Table:
    """The rows of one partition, with `data.raw = true`. `rows["name"]` is a column as it is in the file.

    Numbers, booleans and numeric lists of one length are NumPy arrays; other columns are lists.

    Attributes:
        x: The feature columns by name.
        y: Class indices, unscaled values, a matrix of several numeric targets, or else the target as it is.
        weights: The sample weights, or None.
        epoch: The current epoch, from 1.
        epochs: The study's `budget.epochs`.
    """

    epoch = 0
    epochs = 0
    _closes_epoch = False

    def __init__(self, path: str, data: dict[str, Any], seed: int, tell: Callable[[int, int], None]):
        import numpy as np

        decode = json.JSONDecoder(object_hook=_untagged).decode
        with open(path, encoding="utf-8", newline="\n") as file:
            schema = json.loads(file.readline())
            first, *cells = zip(*map(decode, file))
        self._columns: dict[str, Any] = {
            column["name"]: np.array(values, _DTYPES[column["kind"]])
            if column["kind"] in _DTYPES
            else list(values)
            for column, values in zip(schema["columns"], cells)
        }
        self.x = {it["name"]: self[it["name"]] for it in schema["columns"] if it["is_input"]}
        self.weights: Any = self[schema["weight"]].astype(np.float32) if schema["weight"] else None
        targets = {name: self[name] for name in schema["targets"]}
        self.y: Any = None
        if targets and data["task"]:
            self.y = np.array(first, np.int64 if data["task"] == "classification" else np.float32)
        elif len(targets) == 1:
            (self.y,) = targets.values()
        elif targets:
            are_numbers = all(getattr(it, "ndim", 0) == 1 for it in targets.values())
            self.y = np.stack(list(targets.values()), 1).astype(np.float32) if are_numbers else targets
        self.task: Optional[str] = data["task"]
        self._targets = list(targets)
        self._count, self._seed, self._tell = len(first), seed, tell

    def __len__(self) -> int:
        return self._count

    def __getitem__(self, name: str) -> Any:
        if name not in self._columns:
            raise KeyError(f"no column {name!r}, expected one of {', '.join(self._columns)}")
        return self._columns[name]

    @property
    def kinds(self) -> dict[str, Any]:
        """The same as `x`."""
        return self.x

    def first(self, count: int) -> "Table":
        """The first `count` rows."""
        some = copy.copy(self)
        some._count = min(count, len(self))
        for name in ("_columns", "x", "y", "weights"):
            setattr(some, name, _take(getattr(self, name), list(range(some._count))))
        return some

    def batches(
        self, size: int, shuffle: bool = True, targets: Optional[list[str]] = None
    ) -> Iterator[tuple[Any, ...]]:
        """Yields `(x, y)` mini-batches, or `(x, y, weights)` if the study has `data.weight`. With `targets`, `y`
        is a dict of those target columns."""
        if self._targets and (unknown := [name for name in targets or [] if name not in self._targets]):
            raise KeyError(f"{unknown[0]!r} is no target, expected one of {', '.join(self._targets)}")
        y = {name: self[name] for name in targets} if targets and self._targets else self.y
        parts = (self.x, y) if self.weights is None else (self.x, y, self.weights)
        for at, done in batch_indices(len(self), size, self._seed if shuffle else None):
            yield tuple(_take(part, at) for part in parts)
            self._tell(done, len(self))


def _untagged(value: dict[str, Any]) -> Any:
    if "wallaby bytes" in value:
        return base64.b64decode(value["wallaby bytes"])
    return float(value["wallaby float"]) if "wallaby float" in value else value


def _take(values: Any, at: Any) -> Any:
    if isinstance(values, dict):
        return {name: _take(inner, at) for name, inner in values.items()}
    if isinstance(values, list):
        return [values[row] for row in at]
    return None if values is None else values[at]
