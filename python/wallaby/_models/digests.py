"""Digests of batches and data sets that are equal in every process."""

import contextlib
import hashlib
import io
import pickle
import sys
from typing import Any, Optional

_ROWS = 16


class _ByValue(pickle.Pickler):
    def persistent_id(self, value: Any) -> Any:
        """The pickle of a tensor holds its address, and that of a set has no fixed order."""
        if isinstance(value, (set, frozenset)):
            return sorted(map(repr, value))
        return value.tolist() if isinstance(value, sys.modules["torch"].Tensor) else None


def digest(value: Any) -> Optional[str]:
    """None for what cannot be pickled."""
    with contextlib.suppress(Exception):
        pickler = _ByValue(buffer := io.BytesIO(), 4)
        # Without a memo, it does not matter which equal objects are identical.
        pickler.fast = True
        pickler.dump(value)
        return hashlib.sha256(buffer.getvalue()).hexdigest()[:16]
    return None


def of_data(dataset: Any) -> Optional[str]:
    """From the length and some rows. None for unknown types, as reading those may draw numbers or open files."""
    with contextlib.suppress(Exception):
        return digest(_sample(dataset))
    return None


def _sample(dataset: Any) -> Any:
    torch, kind = sys.modules["torch"], type(dataset)
    if kind is torch.utils.data.Subset:
        return _sample(dataset.indices)
    if (kind.__module__, kind.__name__) == ("datasets.arrow_dataset", "Dataset"):
        dataset = dataset.with_format("arrow")
        return len(dataset), [_without_paths(dataset[index].to_pydict()) for index in _spread(len(dataset))]
    if kind in (list, tuple, range, torch.Tensor, torch.utils.data.TensorDataset) or kind.__module__ == "numpy":
        return len(dataset), [dataset[index] for index in _spread(len(dataset))]
    raise TypeError(kind)


def _spread(length: int) -> range:
    return range(0, length, length // _ROWS + 1)


def _without_paths(row: dict[str, list[Any]]) -> dict[str, Any]:
    """An image or audio column is a dict with the path of a cache, which depends on the machine."""
    return {name: values for name, values in row.items() if not isinstance(values[0], dict)}
