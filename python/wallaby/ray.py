"""Runs Wallaby's nodes as Ray tasks."""

import json
import os
import pathlib
import warnings
from collections.abc import Iterator
from typing import Any, Callable, Optional, Union

import ray

from ._cluster import frames
from ._cluster.bootstrap import Cluster
from ._cluster.scorer import Scorer
from ._host.paths import local_path
from ._study.scoring import OutputColumns
from .keeper import Settings
from .study import Best


def cluster(
    nodes: int,
    *,
    cpus: int = 1,
    gpus: int = 0,
    memory: Optional[int] = None,
    folder: Union[str, os.PathLike[str]] = "runs/ray-cluster",
    store: Union[str, os.PathLike[str], None] = None,
    timeout: float = 120,
    **options: Any,
) -> Cluster:
    """A Wallaby cluster on Ray, for a `with` block. The driver must run on a host of the Ray cluster.

    Args:
        nodes: The number of nodes, which Ray tries to spread over its hosts.
        cpus: CPUs per node. A node runs one trial per CPU, or per GPU if the trials use GPUs.
        gpus: Whole GPUs per node.
        memory: Bytes per node.
        folder: Where the driver keeps the journal and checkpoints.
        store: Where the workers write a Dataset; all hosts must share it. Default: inside `folder`.
        timeout: Seconds to wait for the resources.
        options: Further options of the tasks, such as `resources` or `label_selector`.
    """
    if not ray.is_initialized():
        ray.init()
    if ray.util.client.ray.is_connected():
        raise RuntimeError(
            "nodes cannot reach a Ray Client; run this script on the cluster, with `ray job submit`"
        )
    if cpus < 1 or cpus % 1 or gpus % 1:
        raise ValueError(f"cpus={cpus} and gpus={gpus}: expected integers, and at least one CPU")
    made = _Ray(folder, ray.util.get_node_ip_address(), nodes, timeout)
    made.resources = {"cpus": int(cpus), "gpus": int(gpus), "memory": memory}
    made.options = {
        "num_cpus": cpus,
        "num_gpus": gpus,
        "memory": memory,
        "scheduling_strategy": "SPREAD",
        **options,
    }
    made.tasks = {}
    made._store = local_path("store", store or made.path / "data").absolute()
    if any("runtime_resources" in it.parts for it in (made.path, made._store)):
        warnings.warn(
            f"{made.path} is in Ray's copy of --working-dir, which Ray may delete and which other hosts do not "
            "see: pass absolute paths on a shared file system as folder= here and to wallaby.run",
            stacklevel=2,
        )
    return made


def transform(best: Best, dataset: Any, output_columns: OutputColumns = None) -> Any:
    """A lazy `dataset` with the best model's `prediction`, and for classes a `probability_LABEL` for each."""
    shared = ray.put(Scorer.of(best, output_columns, dataset.columns(fetch_if_missing=False)))

    def score(table: Any) -> Iterator[Any]:
        yield from ray.get(shared).score([table])

    return dataset.map_batches(score, batch_size=None, batch_format="pyarrow")


class _Ray(Cluster):
    engine = "ray"
    resources: Settings
    options: dict[str, Any]
    tasks: dict[int, Any]

    def _serve(self, index: int, settings: Settings) -> str:
        # Local, so that it is pickled by value and runs where the package is missing.
        def wallaby_node(settings: dict[str, Any]) -> str:
            import socket

            import ray

            try:
                from wallaby.keeper import serve
            except ImportError as error:
                return f"{socket.gethostname()}: {error}; install wallaby-hpo on every Ray node"
            return serve({**settings, "host": ray.util.get_node_ip_address()})

        # Ray runs the task again if its host or its process is lost.
        task = ray.remote(max_retries=-1, **self.options)(wallaby_node)
        self.tasks[index] = task.remote({**settings, **self.resources})
        return str(ray.get(self.tasks[index]))

    def _cancel(self) -> None:
        for task in list(self.tasks.values()):
            ray.cancel(task, force=True)

    def _is_in_the_way(self) -> bool:
        return bool(ray.available_resources().get("CPU", 0) < 1)

    def _shortage(self) -> str:
        wanted = ", ".join(f"{name}={amount}" for name, amount in self.resources.items() if amount)
        total = ray.cluster_resources()
        return f"each needs {wanted}; Ray has {total.get('CPU', 0):g} CPUs and {total.get('GPU', 0):g} GPUs in all"

    def _map(self, function: Callable[[int], Any], count: int) -> list[Any]:
        task = ray.remote(lambda index: function(index))
        return list(ray.get([task.remote(index) for index in range(count)]))

    def _write(self, data: Any, folder: pathlib.Path) -> Optional[list[frames.Shard]]:
        if not type(data).__module__.startswith("ray.data"):
            return None

        import pyarrow

        def write_all(types: dict[str, Any]) -> list[list[str]]:
            def write(table: Any) -> dict[str, list[Any]]:
                fields = [
                    it.with_type(types.get(it.name, it.type)) if it.type == "null" else it for it in table.schema
                ]
                shards = frames.write([table.cast(pyarrow.schema(fields))], str(folder))
                schema = table.schema.serialize().to_pybytes().hex()
                return {"shard": [json.dumps([*shard, schema]) for shard in shards]}

            rows = data.map_batches(write, batch_size=None, batch_format="pyarrow").take_all()
            return [json.loads(row["shard"]) for row in rows]

        # The Dataset's own tasks may need the resources that the nodes hold.
        self._release()
        shards = write_all({})
        # Where a block has only nulls in a column, Ray leaves its type open.
        schemas = (
            pyarrow.ipc.read_schema(pyarrow.py_buffer(bytes.fromhex(it)))
            for it in sorted({it[2] for it in shards})
        )
        fields = [field for schema in schemas for field in schema]
        types = {it.name: it.type for it in fields if it.type != "null"}
        if any(it.type == "null" and it.name in types for it in fields):
            shards = write_all(types)
        return [(name, digest) for name, digest, _ in shards]
