"""Runs Wallaby's nodes as Spark tasks, and scores DataFrames on the executors."""

import os
import pathlib
import uuid
import warnings
from collections.abc import Iterator
from typing import Any, Callable, Optional, Union

from ._cluster import frames
from ._cluster.bootstrap import Cluster
from ._cluster.scorer import Scorer
from ._host.paths import local_path
from ._study.scoring import OutputColumns
from .keeper import Settings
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
        nodes = _task_slots(context, self.cpus) if nodes is None else nodes
        super().__init__(folder, context.getConf().get("spark.driver.host"), nodes, timeout)
        self._store = local_path("store", store or self.path / "data").absolute()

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

    def _map(self, function: Callable[[int], Any], count: int) -> list[Any]:
        return list(self.context.range(count, numSlices=count).map(function).collect())

    def _write(self, data: Any, folder: pathlib.Path) -> Optional[list[frames.Shard]]:
        if not hasattr(data, "mapInArrow"):
            return None

        def write(batches: Iterator[Any]) -> Iterator[Any]:
            import pyarrow

            for name, digest in frames.write(batches, str(folder)):
                yield pyarrow.RecordBatch.from_pydict({"name": [name], "digest": [digest]})

        self._release()
        return [(row[0], row[1]) for row in _map_batches(data, write, "name string, digest string").collect()]


def _task_slots(context: Any, cpus: int) -> int:
    """Spark's default parallelism counts cores, but a task that needs a GPU also waits for one."""
    slots, conf = context.defaultParallelism // cpus, context.getConf()
    if per_task := float(conf.get("spark.task.resource.gpu.amount", "0")):
        gpus = int(conf.get("spark.executor.resource.gpu.amount", "1"))
        per_executor = gpus * int(1 / per_task) if per_task < 1 else gpus // int(per_task)
        # The driver is listed too.
        executors = len(context._jsc.sc().statusTracker().getExecutorInfos()) - 1
        slots = min(slots, max(1, executors) * per_executor)
    return int(max(1, slots))


def transform(best: Best, frame: Any, output_columns: OutputColumns = None) -> Any:
    """`frame` with the best model's `prediction`, and for classes a `probability_LABEL` for each."""
    from pyspark.sql.types import DoubleType, StringType, StructField, StructType

    scorer = Scorer.of(best, output_columns, frame.columns)
    new = {name.lower() for name in scorer.names}
    taken = [name for name in frame.columns if name.lower() in new]
    if taken and frame.sparkSession.conf.get("spark.sql.caseSensitive") == "false":
        raise ValueError(f"the table has a column {taken[0]!r} already; drop it, or pass output_columns")
    first = StructField(scorer.names[0], StringType() if scorer.has_classes else DoubleType())
    added = [first, *(StructField(name, DoubleType()) for name in scorer.names[1:])]
    shared = frame.sparkSession.sparkContext.broadcast(scorer)

    def score(batches: Iterator[Any]) -> Iterator[Any]:
        for table in shared.value.score(batches):
            yield from table.to_batches()

    return _map_batches(frame, score, StructType([*frame.schema.fields, *added]))


def _map_batches(frame: Any, function: Callable[[Iterator[Any]], Iterator[Any]], schema: Any) -> Any:
    """`mapInArrow`, which would itself take a dot in a column's name for a struct's field."""
    names = frame.columns
    if not any("." in name or "`" in name for name in names):
        return frame.mapInArrow(function, schema)
    numbered = frame.toDF(*(f"_{at}" for at in range(len(names))))
    return numbered.mapInArrow(lambda batches: function(it.rename_columns(names) for it in batches), schema)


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
