"""Trials as a pandas DataFrame, with Optuna's columns."""

import importlib
from collections.abc import Sequence
from typing import Any, Optional

from ._frozen import FrozenTrial, TrialState


def dataframe(
    trials: list[FrozenTrial], attrs: Sequence[str], objectives: int, names: Optional[list[str]], multi_index: bool
) -> Any:
    """`names` are those of the objectives."""
    pandas = importlib.import_module("pandas")
    if not trials:
        return pandas.DataFrame()
    columns: dict[tuple[str, Any], list[Any]] = {}
    for attr in attrs:
        group = attr.removeprefix("_")
        if attr == "values" or attr == "value" and objectives > 1:
            for index, name in enumerate(names or range(objectives)):
                columns["values", name] = [trial.values and trial.values[index] for trial in trials]
            continue
        cells = [getattr(trial, attr) for trial in trials]
        if isinstance(cells[0], dict):
            for key in sorted({key for cell in cells for key in cell}):
                columns[group, key] = [cell.get(key, float("nan")) for cell in cells]
        else:
            name = names[0] if names and attr == "value" else ""
            columns[group, name] = [cell.name if isinstance(cell, TrialState) else cell for cell in cells]
    if multi_index:
        return pandas.DataFrame(columns)
    return pandas.DataFrame({f"{group}_{key}" if key != "" else group: it for (group, key), it in columns.items()})
