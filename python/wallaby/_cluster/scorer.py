"""Scores a distributed table batch by batch, on an engine's workers."""

import dataclasses
import io
import json
import tarfile
from collections.abc import Iterable, Iterator
from typing import Any, Optional

from .._host.scratch import ScratchFolder
from .._study.scoring import OutputColumns, predict_targets, renamed, several_targets, writable
from ..process import output_of
from ..study import Best, Study


@dataclasses.dataclass(frozen=True)
class Scorer:
    """What a worker needs to add predictions to Arrow batches. `run` is the run folder as a tar file."""

    run: bytes
    names: list[str]
    has_classes: bool
    targets: list[str]

    @classmethod
    def of(cls, best: Best, output_columns: OutputColumns, taken: Optional[Iterable[str]]) -> "Scorer":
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


def _require_free(names: list[str], taken: Iterable[str]) -> None:
    if both := set(names) & set(taken):
        raise ValueError(f"the table has a column {min(both)!r} already; drop it, or pass output_columns")
