"""Data in memory: turns frames, pairs and arrays into one table, and that into a file."""

import importlib
import io
import json
import warnings
from collections.abc import Sequence
from typing import Any, Optional


def _library(data: Any) -> str:
    return type(data).__module__.partition(".")[0]


def is_frame(data: Any) -> bool:
    return _library(data) in ("pandas", "polars") and hasattr(type(data), "shape") and hasattr(data, "columns")


def is_frame_pair(data: Any) -> bool:
    """Whether it is `(x, y)` with a DataFrame as `x`, and one target."""
    if not (isinstance(data, tuple) and len(data) == 2 and is_frame(data[0])):
        return False
    return getattr(data[1], "shape", ())[1:] in ((), (1,))


def target_of(pair: tuple[Any, Any]) -> str:
    """The name of a pair's target: its own, if it has one that is free."""
    x, y = pair
    name = y.columns[0] if is_frame(y) else getattr(y, "name", None)
    name = name if isinstance(name, str) and name else "y"
    while name in x.columns:
        name += "_"
    return name


def joined(pair: tuple[Any, Any], target: str, argument: str) -> Any:
    """One table. As in scikit-learn, `x` and `y` match by position."""
    x, y = pair
    if len(x) != len(y):
        raise ValueError(f"{argument} has {len(x)} rows and {len(y)} targets, expected one target for each row")
    if target in x.columns:
        raise ValueError(f"{argument} has a column {target!r} beside its target; drop it, or leave out target=")
    y = y[y.columns[0]] if is_frame(y) else y.reshape(-1) if _library(y) == "numpy" else y
    if _library(x) == "polars":
        values = y.to_numpy() if _library(y) == "pandas" else y
        return x.with_columns(importlib.import_module("polars").Series(values).alias(target))
    return x.assign(
        **{target: y.array if _library(y) == "pandas" else y.to_numpy() if _library(y) == "polars" else y}
    )


def with_columns(data: Any, names: Sequence[str], argument: str) -> Any:
    """A matrix as a DataFrame with these columns, which match by position. Other data stays as it is."""
    if _library(data) != "numpy" or data.ndim != 2:
        return data
    if data.shape[1] != len(names):
        raise ValueError(
            f"{argument} has {data.shape[1]} columns without names, expected a DataFrame, or these {len(names)} "
            f"in their order: {', '.join(map(str, names))}"
        )
    return importlib.import_module("pandas").DataFrame(data, columns=list(names)).infer_objects()


def index_names(data: Any) -> list[str]:
    """The named levels of a DataFrame's index that are not columns too."""
    levels = data.index.names if _library(data) == "pandas" and is_frame(data) else []
    return [name for name in levels if isinstance(name, str) and name not in data.columns]


def with_index(data: Any, wanted: Any) -> Any:
    """Makes columns of the levels of the index that the JSON value `wanted` names. They come last, so that
    the other columns keep their positions."""
    text = json.dumps(wanted, default=str)
    names = [name for name in index_names(data) if json.dumps(name) in text]
    return data.assign(**{name: data.index.get_level_values(name) for name in names}) if names else data


def tables(data: Any, target: Any, keys: dict[str, Any]) -> tuple[Any, Any, dict[str, Any]]:
    """A call's data, target and keys, with each pair as one DataFrame if the data is one."""
    columns: Optional[list[str]] = None
    if is_frame_pair(data) and (target is None or isinstance(target, str)):
        columns, target = list(data[0].columns), target or target_of(data)
        data = joined(data, target, "data")
    elif is_frame(data) and isinstance(target, str):
        columns = [name for name in data.columns if name != target]
    named = [target, {key: it for key, it in keys.items() if key.startswith("data.") and _is_plain(it)}]
    keys = dict(keys)
    for name in ("validation", "test"):
        rows = keys.get(f"data.{name}")
        if columns is not None and isinstance(rows, tuple) and len(rows) == 2:
            rows = with_columns(rows[0], columns, name), rows[1]
            rows = joined(rows, target, name) if is_frame_pair(rows) else keys[f"data.{name}"]
        if rows is not None:
            keys[f"data.{name}"] = with_index(rows, named)
    table = with_index(data, named)
    if table is not data and isinstance(target, int) and -len(data.columns) <= target < 0:
        target += len(data.columns)
    return table, target, keys


def _is_plain(value: Any) -> bool:
    return isinstance(value, (str, list, dict))


def index_note(data: Any) -> list[str]:
    """Says that a named index, or one of dates, is not used."""
    names = index_names(data)
    has_dates = _library(data) == "pandas" and type(data.index).__name__ in ("DatetimeIndex", "PeriodIndex")
    if has_dates and data.index.name not in data.columns:
        how = "" if names else "name it, and "
        setting = {"data.time": names[0] if names else "NAME"}
        return [f"the dates in the index are not used; to hold out the latest rows, {how}pass settings={setting}"]
    return [f"the index {', '.join(names)} is not a feature; data.reset_index() makes it one"] * bool(names)


def _has_spark_vectors(column: Any) -> bool:
    """As `toPandas()` leaves them."""
    return column.dtype == object and any(hasattr(it, "toArray") for it in column.dropna().head(1))


def _is_mixed(column: Any) -> bool:
    """Whether it has text beside other values. As text, they are read as the cells of a CSV file are."""
    return column.dtype == object and {isinstance(it, str) for it in column.dropna()} == {True, False}


def file_of(data: Any, argument: str = "data") -> tuple[str, bytes]:
    """Serialises in-memory data; returns a file name and its content."""
    file = io.BytesIO()
    if isinstance(data, tuple) or type(data).__module__ == "numpy":
        import numpy as np

        arrays = dict(zip("xy", map(np.asarray, data))) if isinstance(data, tuple) else {"x": data}
        np.savez(file, **arrays)
        return "data.npz", file.getvalue()
    if (engine := type(data).__module__.partition(".")[0]) in ("ray", "pyspark"):
        cluster = f"cluster=wallaby.{engine.removeprefix('py')}.cluster(…)"
        raise TypeError(
            f"{argument} is a distributed table: train on it with {cluster}, or pass a pandas DataFrame"
        )
    if hasattr(data, "write_parquet"):
        data.write_parquet(file)
        return "data.parquet", file.getvalue()
    if not hasattr(data, "to_parquet"):
        hint = "; call its collect()" if hasattr(data, "collect") else ""
        raise TypeError(f"{argument} is a {type(data).__name__}, expected a path, a DataFrame or arrays{hint}")
    data = data.rename(columns=str)
    for name in [name for name, column in data.items() if _has_spark_vectors(column)]:
        data[name] = data[name].map(lambda vector: vector.toArray(), na_action="ignore")
    for name in [name for name, column in data.items() if _is_mixed(column)]:
        data[name] = data[name].map(str, na_action="ignore")
    try:
        importlib.import_module("pyarrow")
    except ImportError:
        if names := list(data.select_dtypes("category")):
            lost = f"the categorical columns {names} are read as numbers if they look like numbers"
            warnings.warn(f"without pyarrow, {lost}: pip install pyarrow, or set data.kinds", stacklevel=2)
        return "data.csv", data.to_csv(index=False).encode()
    # Parquet cannot hold categories of these types. `pandas.cut` makes intervals.
    for name, column in data.select_dtypes("category").items():
        if column.cat.categories.inferred_type in ("interval", "period"):
            data[name] = column.cat.rename_categories(str)
    return "data.parquet", data.to_parquet(index=False)
