"""Runs Wallaby's nodes as Spark tasks, and scores DataFrames on the executors."""

import io
import json
import os
import pathlib
import tarfile
import tempfile
import uuid
import warnings
from collections.abc import Iterator
from typing import Any, Optional, Union

from . import frames
from .keeper import Settings
from .launch import Cluster
from .process import output_of
from .study import Best


def cluster(
    spark: Any,
    nodes: Optional[int] = None,
    *,
    folder: Union[str, os.PathLike[str]] = "runs/spark-cluster",
    store: Union[str, os.PathLike[str], None] = None,
    timeout: float = 120,
) -> Cluster:
    """A Wallaby cluster on the executors of a `SparkSession`, for a `with` block.

    Each node is one task, with `spark.task.cpus` CPUs and the task's GPUs. Between studies, the nodes make way for
    the session's other jobs.

    Args:
        spark: The session. Spark Connect is not supported.
        nodes: The number of nodes. Default: one per task slot.
        folder: Where the driver keeps the journal and checkpoints.
        store: Where the executors write a DataFrame; all hosts must share it. Default: inside `folder`.
        timeout: Seconds to wait for the task slots.
    """
    if ".connect." in type(spark).__module__:
        raise RuntimeError("nodes cannot reach a Spark Connect client; run this script with spark-submit")
    return _Spark(spark.sparkContext, nodes, folder, store, timeout)


class _Spark(Cluster):
    engine = "spark"

    def __init__(self, context: Any, nodes: Optional[int], folder: Any, store: Any, timeout: float):
        self.context, self.group = context, f"wallaby-{uuid.uuid4().hex}"
        self.cpus = int(context.getConf().get("spark.task.cpus", "1"))
        nodes = max(1, context.defaultParallelism // self.cpus) if nodes is None else nodes
        super().__init__(folder, context.getConf().get("spark.driver.host"), nodes, timeout)
        self._store = pathlib.Path(store or self.path / "data").absolute()

    def _is_in_the_way(self) -> bool:
        tracker = self.context.statusTracker()
        return bool(set(tracker.getActiveJobsIds()) - set(tracker.getJobIdsForGroup(self.group)))

    def _serve(self, index: int, settings: Settings) -> str:
        # Local, so that it is pickled by value and runs where the package is missing.
        def wallaby_node(settings: dict[str, Any]) -> str:
            import os
            import socket

            from pyspark import TaskContext

            try:
                from wallaby.keeper import serve
            except ImportError as error:
                return f"{socket.gethostname()}: {error}; install wallaby-hpo on every executor"
            task = TaskContext.get()
            gpus = getattr(task.resources().get("gpu") if task else None, "addresses", [])
            os.environ.update({"CUDA_VISIBLE_DEVICES": ",".join(gpus)} if gpus else {})
            return serve({**settings, "gpus": len(gpus)})

        settings = {**settings, "cpus": self.cpus}
        self.context.setJobGroup(self.group, f"Wallaby node {index}", interruptOnCancel=True)
        # In the closure: Spark writes the items of `parallelize` to a file.
        return str(self.context.range(1, numSlices=1).map(lambda _: wallaby_node(settings)).collect()[0])

    def _cancel(self) -> None:
        tracker = self.context.statusTracker()
        if set(tracker.getActiveJobsIds()) & set(tracker.getJobIdsForGroup(self.group)):
            self.context.cancelJobGroup(self.group)

    def _shortage(self) -> str:
        return f"each needs a task slot; Spark's default parallelism is {self.context.defaultParallelism}"

    def _write(self, data: Any, folder: pathlib.Path) -> Optional[list[frames.Shard]]:
        if not hasattr(data, "mapInArrow"):
            return None

        def write(batches: Iterator[Any]) -> Iterator[Any]:
            import pyarrow

            for name, digest in frames.write(batches, str(folder)):
                yield pyarrow.RecordBatch.from_pydict({"name": [name], "digest": [digest]})

        self._release()
        return [(row[0], row[1]) for row in data.mapInArrow(write, "name string, digest string").collect()]


def transform(best: Best, frame: Any) -> Any:
    """`frame` with the best model's `prediction`, and for classes a `probability_LABEL` for each."""
    from pyspark.sql.types import DoubleType, StringType, StructField, StructType

    run = best.folder.parent
    about = json.loads((run / "best" / "config.json").read_text(encoding="utf-8"))
    task, transformed = about["problem"]["task"], about["transform"]
    if task == "Own" or transformed.get("steps", 1) > 1 or transformed.get("horizon"):
        raise TypeError("a DataFrame is scored row by row, which needs a table with one target and no window")
    labels = task["Classification"]["labels"] if isinstance(task, dict) else []
    added = [StructField("prediction", StringType() if labels else DoubleType())]
    added += [StructField(f"probability_{label}", DoubleType()) for label in labels]
    if taken := {field.name for field in added} & set(frame.columns):
        raise ValueError(f"the DataFrame has a column {min(taken)!r} already; rename or drop it")
    packed = io.BytesIO()
    with tarfile.open(fileobj=packed, mode="w") as archive:
        for path in run.iterdir():
            if path.name not in ("logs", "report.html"):
                archive.add(path, path.name)
    model, names = frame.sparkSession.sparkContext.broadcast(packed.getvalue()), [field.name for field in added]

    def score(batches: Iterator[Any]) -> Iterator[Any]:
        with tempfile.TemporaryDirectory(prefix="wallaby-") as folder:
            with tarfile.open(fileobj=io.BytesIO(model.value)) as archive:
                archive.extraction_filter = getattr(tarfile, "data_filter", None)
                archive.extractall(f"{folder}/run")
            yield from (_scored(batch, folder, names) for batch in batches if batch.num_rows)

    return frame.mapInArrow(score, StructType([*frame.schema.fields, *added]))


def warn_of_local_times(data: Any) -> None:
    """Warns if `data` may come from `toPandas()`, which converts timestamps to the session's zone and drops it."""
    from pyspark.sql import SparkSession

    types = data.dtypes.items() if hasattr(data, "select_dtypes") else []
    naive = [name for name, kind in types if getattr(kind, "kind", "") == "M" and not getattr(kind, "tz", None)]
    session = SparkSession.getActiveSession() if naive else None
    zone = session.conf.get("spark.sql.session.timeZone") if session else "UTC"
    if zone not in ("UTC", "Etc/UTC", "GMT", "Etc/GMT", "Z", "+00:00"):
        warnings.warn(
            f"column {naive[0]!r} has no time zone, and the Spark session is in {zone}. If it comes from "
            "toPandas(), its times differ from the UTC times of a model trained on a Spark DataFrame. Pass the "
            "Spark DataFrame itself, or set spark.sql.session.timeZone to UTC before toPandas()",
            stacklevel=3,
        )


def _scored(batch: Any, folder: str, names: list[str]) -> Any:
    import pyarrow
    import pyarrow.csv
    import pyarrow.parquet

    rows, out = f"{folder}/rows.parquet", f"{folder}/out.csv"
    pyarrow.parquet.write_table(pyarrow.Table.from_batches([batch]), rows)
    output_of(["predict", f"{folder}/run", "--raw", "--data", rows, "--out", out])
    kinds = {name: pyarrow.float64() for name in names}
    kinds.update({"prediction": pyarrow.string()} if len(names) > 1 else {})
    table = pyarrow.csv.read_csv(
        out,
        pyarrow.csv.ReadOptions(column_names=names, skip_rows_after_names=1),
        pyarrow.csv.ParseOptions(newlines_in_values=True),
        pyarrow.csv.ConvertOptions(column_types=kinds),
    )
    if table.num_rows != batch.num_rows:
        raise RuntimeError(f"{batch.num_rows} rows got {table.num_rows} predictions")
    columns = [*batch.columns, *(column.combine_chunks() for column in table.columns)]
    return pyarrow.RecordBatch.from_arrays(columns, [*batch.schema.names, *names])
