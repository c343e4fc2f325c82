"""`wallaby.ray` on a real Ray with a head and three workers on this host."""

import gzip
import os
import random
import signal
import subprocess
import sys

from engines import Engine
from launched import Launched


class Ray(Launched, Engine):
    engine, python = "ray", sys.executable
    prelude = "import ray\nimport wallaby\n"
    cluster = "wallaby.ray.cluster(nodes=3)"
    too_large = "wallaby.ray.cluster(nodes=2, cpus=3, timeout=3)"
    bare = 'wallaby.ray.cluster(nodes=1, runtime_env={"env_vars": {"PYTHONPATH": "hidden"}})'
    table = 'ray.data.read_csv("table.csv").repartition(5)'
    other_work = "assert ray.get(ray.remote(lambda: 1).remote())"
    checks = """
assert study.best.value > 0.95 and study.cluster is None
scored = study.best.predict(table, output_columns=["guess"]).to_pandas()
assert len(scored) == 10_000 and (scored["guess"] == scored["label"]).mean() > 0.95
"""

    def setUp(self):
        super().setUp()
        self.write("hidden/wallaby.py", "raise ImportError('no such package')\n")
        self.environment.update(
            RAY_ADDRESS="10.211.0.1:6379", RAY_TMPDIR=str(self.root), PAUSE="0.7", RAY_AUTH_MODE="disabled"
        )
        start = [sys.executable, "-m", "ray.scripts.scripts", "start", "--block", "--node-ip-address=10.211.0.1"]
        start += ["--object-store-memory=100000000", "--disable-usage-stats"]
        self.start(*start, "--head", "--num-cpus=0", "--include-dashboard=false", name="head")
        self.wait_for(lambda: "Ray runtime started" in self.log("head"))
        self.workers = []
        for at, cpus in enumerate((1, 1, 2)):
            ports = [f"--min-worker-port={11000 + 100 * at}", f"--max-worker-port={11099 + 100 * at}"]
            self.workers.append(
                self.start(*start, "--address=10.211.0.1:6379", f"--num-cpus={cpus}", *ports, name=f"worker{at}")
            )
            self.wait_for(lambda at=at: "Ray runtime started" in self.log(f"worker{at}"))

    def test_nodes_make_way_for_a_dataset_and_a_block_may_lack_a_column(self):
        script = """
import pyarrow
with wallaby.ray.cluster(nodes=4) as cluster:
    blocks = [{"x": [0, 1, 2] * 9, "kind": [kind, None, kind] * 9, "y": [0.5, 1, 2.5] * 9} for kind in (None, "a")]
    table = ray.data.from_arrow([pyarrow.table(block) for block in blocks]).materialize()
    wallaby.run("linear", data=table, target="y", trials=1, epochs=1, cluster=cluster)
"""
        self.finish(self.script(self.prelude + script))

    def test_cerebros_mnist_example(self):
        # Each digit is a bright row among noise.
        noise, labels = random.Random(0), bytes(at % 10 for at in range(6000))
        images = b"".join(
            bytes(255 if at // 28 == 2 * it + 2 else noise.randrange(99) for at in range(784)) for it in labels
        )
        for name in ("train", "t10k"):
            (self.project / f"{name}-images-idx3-ubyte.gz").write_bytes(gzip.compress(bytes(16) + images, 1))
            (self.project / f"{name}-labels-idx1-ubyte.gz").write_bytes(gzip.compress(bytes(8) + labels))
        best = self.run_cerebro_example("mnist", os.environ.get("MNIST_FOLDER", self.project))
        self.assertGreater(best["test"]["accuracy"], 0.85)

    def test_cerebros_criteo_example(self):
        # By default a study has one visit for each node, which decides the order of its shards.
        best = self.run_cerebro_example("criteo", local=["--set=data.visits=3"])
        self.assertGreater(best["objective"], 0.8)

    def test_a_folder_in_a_jobs_working_directory_gives_a_warning(self):
        script = 'wallaby.ray.cluster(1, folder="runtime_resources/working_dir_files/_ray_pkg/runs")'
        self.assertIn("which Ray may delete", self.finish(self.script(self.prelude + script)))

    def kill_a_worker(self):
        """A Ray node with one CPU, with all that runs on it.

        Ray's SPREAD skips a host that is busy. The third host has only two CPUs, so one of the others has a node.
        """
        table = subprocess.check_output(["ps", "-eo", "pid=,ppid="], text=True)
        pairs = [tuple(map(int, line.split())) for line in table.splitlines()]
        trees, ours = [[worker.pid] for worker in self.workers[:2]], {pid for pid, _ in self.of_wallaby()}
        for tree in trees:
            for parent in tree:
                tree += [pid for pid, above in pairs if above == parent]
        hosting = [tree for tree in trees if ours.intersection(tree)]
        self.assertTrue(hosting, "neither host with one CPU runs a node")
        for pid in hosting[0]:
            os.kill(pid, signal.SIGKILL)
