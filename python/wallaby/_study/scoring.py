"""Helps to score a table with a study's best model: column names, several targets and Parquet."""

import json
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Union

from . import in_memory

if TYPE_CHECKING:
    from ..study import Best

#: New names for the first columns of a prediction, or by their usual name.
OutputColumns = Union[Sequence[str], Mapping[str, str], None]


def renamed(usual: list[str], wanted: OutputColumns) -> list[str]:
    if isinstance(wanted, Mapping):
        is_valid, names = wanted.keys() <= set(usual), [wanted.get(name, name) for name in usual]
    else:
        first = [wanted] if isinstance(wanted, str) else list(wanted or [])
        is_valid, names = len(first) <= len(usual), [*first, *usual[len(first) :]]
    if not is_valid or wanted and len(set(names)) < len(names):
        raise ValueError(f"output_columns is {wanted!r}, expected distinct new names for some of {usual}")
    return names


def several_targets(best: "Best") -> list[str]:
    """The targets of a raw table that has more than one; else an empty list."""
    file = best.study.path / "study.json" if not best.study.cluster else best.folder.parent / "study.json"
    targets = json.loads(file.read_text(encoding="utf-8")).get("data", {}).get("target")
    return list(map(str, targets)) if isinstance(targets, list) and len(targets) > 1 else []


def predict_targets(model: Any, rows: Any, targets: list[str]) -> dict[str, Any]:
    """The column `prediction_NAME` of each target, from `scores`: a matrix in their order, or a dict."""
    import numpy as np

    scores = model.scores(rows)
    columns = [scores.get(it) for it in targets] if isinstance(scores, Mapping) else list(np.asarray(scores).T)
    if len(columns) != len(targets) or any(it is None or np.size(it) != len(rows) for it in columns):
        raise TypeError(
            f"scores must give one number for each row and each of {', '.join(targets)}; for other outputs, "
            "call best.model().scores(best.rows(data))"
        )
    return {f"prediction_{name}": np.asarray(it, float).reshape(-1) for name, it in zip(targets, columns)}


def writable(table: Any) -> Any:
    """A missing Spark vector has a null in a field that is declared non-nullable, which Parquet refuses."""
    import pyarrow

    def filled(column: Any) -> Any:
        if not (pyarrow.types.is_struct(column.type) and column.null_count):
            return column
        whole, fields = pyarrow.concat_arrays(getattr(column, "chunks", [column])), list(column.type)
        is_required = [not it.nullable and pyarrow.types.is_integer(it.type) for it in fields]
        parts = [it.fill_null(0) if fills else it for it, fills in zip(whole.flatten(), is_required)]
        return pyarrow.StructArray.from_arrays(parts, fields=fields, mask=whole.is_null())

    return type(table).from_arrays([filled(it) for it in table.columns], schema=table.schema)


def as_in_training(best: "Best", data: Any) -> Any:
    """Rows in memory, with the columns that the model knows: a matrix gets their names, a DataFrame gets those
    of its index, and it loses its own names if the model was trained on a matrix."""
    is_matrix = type(data).__module__ == "numpy" and data.ndim == 2
    if not (is_matrix or in_memory.is_frame(data)) or not (file := best.folder / "config.json").exists():
        return data
    transform = json.loads(file.read_text(encoding="utf-8")).get("transform") or {}
    names = [column["name"] for column in transform.get("columns", [])]
    if names != [f"x_{index}" for index in range(len(names))]:
        return in_memory.with_index(in_memory.with_columns(data, names, "data"), transform)
    is_unnamed = not is_matrix and len(data.columns) == len(names) and set(names).isdisjoint(data.columns)
    return data.to_numpy() if is_unnamed else data


def with_index_of(data: Any, predictions: Any) -> Any:
    """pandas aligns an assigned column by its index."""
    has_index = all(type(it).__module__.startswith("pandas") for it in (data, predictions))
    return predictions.set_axis(data.index) if has_index and len(data) == len(predictions) else predictions
