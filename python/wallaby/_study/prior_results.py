"""Writes the prior results of a warm start that are objects, not files, as tables."""

import csv
import io
import itertools
import json
import os
import re
from typing import Any, Optional, Union

from ..dynamic import labels_of


def table_of(source: Any) -> Optional[bytes]:
    """The CSV of a DataFrame, of a study of Optuna or `wallaby.optuna`, or of a file with two header rows.

    None for anything else.
    """
    if isinstance(source, (str, os.PathLike)):
        return _flattened_file(source)
    if hasattr(source, "to_csv"):
        table = str(source.to_csv(index=False))
        return _flattened(table) or table.encode()
    if not hasattr(source, "get_trials"):
        return None
    trials = [trial for trial in source.get_trials(deepcopy=False) if trial.state.name == "COMPLETE"]
    names, count = sorted({name for trial in trials for name in trial.params}), len(source.directions)
    text = io.StringIO()
    writer = csv.writer(text)
    objectives = ["value"] if count == 1 else [f"values_{index}" for index in range(count)]
    writer.writerow([*objectives, *(f"params_{name}" for name in names)])
    for trial in trials:
        # An infeasible result would lead the sampler astray.
        if all(value <= 0 for value in getattr(trial, "constraints", {}).values()):
            writer.writerow(
                [*trial.values, *(_cell(trial.params[it]) if it in trial.params else "" for it in names)]
            )
    return text.getvalue().encode()


def _flattened_file(path: "Union[str, os.PathLike[str]]") -> Optional[bytes]:
    """The study reports a file that cannot be read."""
    if not os.path.isfile(path):
        return None
    try:
        with open(path, encoding="utf-8-sig", newline="") as file:
            return _flattened(file.read())
    except (OSError, UnicodeError):
        return None


def _flattened(table: str) -> Optional[bytes]:
    """Joins the two header rows of Optuna's `trials_dataframe(multi_index=True)`; None for another table."""
    lines = io.StringIO(table, newline="")
    try:
        first, second = itertools.islice(csv.reader(lines), 2)
    except (ValueError, csv.Error):
        return None
    # After reading such a file, pandas has numbered the repeated cells and named the empty ones.
    groups = [re.sub(r"\.\d+$", "", cell) for cell in first]
    names = [re.sub(r"^Unnamed: \d+_level_1$", "", cell) for cell in second]
    columns = [(group, re.sub(r"^(\d+)\.0$", r"\1", name)) for group, name in zip(groups, names)]
    has_two_rows = (
        groups.count("values") > 1
        or any(group in ("number", "state") and not name for group, name in columns)
        or any(group == "value" and not _is_number(name) for group, name in columns)
        and any(group == "params" and name and not _is_number(name) for group, name in columns)
    )
    if "params" not in groups or not has_two_rows:
        return None
    # A single objective needs no name.
    is_single = sum(group in ("value", "values") for group in groups) == 1
    header = [
        "value" if is_single and it[0] in ("value", "values") else "_".join(filter(None, it)) for it in columns
    ]
    text = io.StringIO()
    csv.writer(text).writerow(header)
    return (text.getvalue() + lines.read()).encode()


def _is_number(cell: str) -> bool:
    try:
        float(cell)
    except ValueError:
        return False
    return True


def _cell(value: Any) -> str:
    (label,) = labels_of([value])
    return label if isinstance(label, str) else json.dumps(label)
