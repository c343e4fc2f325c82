"""Scores tables with a study's best model: for several targets, and batch by batch on an engine's workers."""

import dataclasses
import importlib
import io
import json
import tarfile
import warnings
from collections.abc import Iterable, Iterator, Mapping, Sequence
from typing import TYPE_CHECKING, Any, Optional, Union

from .process import output_of
from .scratch import ScratchFolder

if TYPE_CHECKING:
    from .study import Best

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


@dataclasses.dataclass(frozen=True)
class Scorer:
    """What a worker needs to add predictions to Arrow batches. `run` is the run folder as a tar file."""

    run: bytes
    names: list[str]
    has_classes: bool
    targets: list[str]

    @classmethod
    def of(cls, best: "Best", output_columns: OutputColumns, taken: Optional[Iterable[str]]) -> "Scorer":
        run, targets = best.folder.parent, several_targets(best)
        about = json.loads((run / "best" / "config.json").read_text(encoding="utf-8"))
        task, transform = about["problem"]["task"], about["transform"]
        if task == "Own" and not targets or transform.get("steps", 1) > 1 or transform.get("horizon"):
            raise TypeError("a distributed table is scored row by row, which needs a target and no window")
        labels = task["Classification"]["labels"] if isinstance(task, dict) else []
        usual = [f"prediction_{it}" for it in targets] or ["prediction", *(f"probability_{it}" for it in labels)]
        names = renamed(usual, output_columns)
        _require_free(names, taken or ())
        packed = io.BytesIO()
        with tarfile.open(fileobj=packed, mode="w") as archive:
            for path in run.iterdir():
                if path.name not in ("logs", "report.html"):
                    archive.add(path, path.name)
        return cls(packed.getvalue(), names, bool(labels), targets)

    def score(self, batches: Iterable[Any]) -> Iterator[Any]:
        """Yields each batch that has rows, as an Arrow table with the predictions."""
        import pyarrow
        import pyarrow.parquet

        from .study import Study

        with ScratchFolder() as folder:
            with tarfile.open(fileobj=io.BytesIO(self.run)) as archive:
                archive.extraction_filter = getattr(tarfile, "data_filter", None)
                archive.extractall(f"{folder}/run")
            best = Study(f"{folder}/run").best if self.targets else None
            model, rows = best.model() if best else None, f"{folder}/rows.parquet"
            for table in (pyarrow.table(batch) for batch in batches if batch.num_rows):
                _require_free(self.names, table.column_names)
                pyarrow.parquet.write_table(writable(table), rows)
                if best:
                    predicted = pyarrow.table(predict_targets(model, best.rows(rows), self.targets))
                else:
                    predicted = self._predict(folder, rows)
                if predicted.num_rows != table.num_rows:
                    raise RuntimeError(f"{table.num_rows} rows got {predicted.num_rows} predictions")
                for name, column in zip(self.names, predicted.columns):
                    table = table.append_column(name, column)
                yield table

    def _predict(self, folder: str, rows: str) -> Any:
        import pyarrow
        import pyarrow.csv

        out = f"{folder}/out.csv"
        with open(out, "w", encoding="utf-8") as file:
            print(output_of(["predict", f"{folder}/run", "--raw", "--data", rows]), file=file)
        kinds = {name: pyarrow.float64() for name in self.names}
        kinds.update({self.names[0]: pyarrow.string()} if self.has_classes else {})
        return pyarrow.csv.read_csv(
            out,
            pyarrow.csv.ReadOptions(column_names=self.names, skip_rows_after_names=1),
            pyarrow.csv.ParseOptions(newlines_in_values=True),
            pyarrow.csv.ConvertOptions(column_types=kinds),
        )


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


def warn_of_own_index(data: Any) -> None:
    """Predictions are numbered from 0, and pandas aligns an assigned column by its index."""
    index = data.index if type(data).__module__.startswith("pandas") else None
    if index is not None and not index.equals(importlib.import_module("pandas").RangeIndex(len(index))):
        warnings.warn(
            "the predictions are in the order of the rows, but have a new index from 0: use "
            ".set_axis(data.index) before you assign or join them, or pass data.reset_index(drop=True)",
            stacklevel=3,
        )


def _require_free(names: list[str], taken: Iterable[str]) -> None:
    if both := set(names) & set(taken):
        raise ValueError(f"the table has a column {min(both)!r} already; drop it, or pass output_columns")
