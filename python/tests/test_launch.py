"""The bootstrap of Slurm, Ray and Spark, with local processes as the engine. engines/ has the real ones."""

import contextlib
import fcntl
import io
import os
import signal
import sys
import threading
import unittest
import unittest.mock

from projects import Project

import wallaby
from wallaby import keeper
from wallaby._cluster.bootstrap import Cluster

MODEL = """
import pathlib


class Length:
    def build(self, config, data):
        self.seen = 0

    def train(self, rows):
        self.seen += sum(len(pathlib.Path(path).read_text()) for path in rows.paths)

    def validate(self, rows):
        return {"loss": self.seen}

    def save(self, path):
        pathlib.Path(path).write_text(str(self.seen))

    def load(self, path):
        self.seen = int(pathlib.Path(path).read_text())
"""


class Local(Cluster):
    engine = "local"

    def __init__(self, folder, nodes):
        super().__init__(folder / "cluster", "127.0.0.1", nodes, 120)
        self.keepers, self._store = {}, folder / "store"

    def _serve(self, index, settings):
        self.keepers[index] = keeper.start(keeper.command(), {**settings, "cpus": 1})
        return keeper.wait(self.keepers[index])

    def _cancel(self):
        for process in list(self.keepers.values()):
            process.terminate()

    def _shortage(self):
        return ""

    def _staged(self, data, as_shards, shuffle):
        # These shards are no Parquet files.
        return super()._staged(data, as_shards, False)

    def _write(self, data, folder):
        if not isinstance(data, list):
            return None
        self._release()
        for text in data:
            (folder / text).write_text(text)
        return [(text, text) for text in data]


class Launch(Project):
    def setUp(self):
        super().setUp()
        self.enterContext(contextlib.chdir(self.project))
        self.enterContext(contextlib.redirect_stderr(io.StringIO()))
        # The tests load modules from their project.
        self.enterContext(unittest.mock.patch.object(sys, "path", list(sys.path)))
        for name in ("model", "repairable"):
            self.addCleanup(sys.modules.pop, name, None)

    def test_shards_of_the_workers_are_used_in_place_also_after_a_larger_cluster(self):
        with Local(self.root, 3):
            pass
        self.write("model.py", MODEL)
        with Local(self.root, 2) as cluster:
            study = wallaby.run(
                wallaby.source.load("model.py:Length"), data=list("abcde"), trials=1, epochs=2, cluster=cluster
            )
        self.assertEqual((study.best.value, len(study.epochs)), (4, 2))

    def test_a_cluster_waits_for_the_folder_of_one_that_is_ending(self):
        (self.root / "cluster").mkdir()
        lock = self.enterContext(open(self.root / "cluster/lock", "w"))
        fcntl.flock(lock, fcntl.LOCK_EX)
        impatient = Local(self.root, 1)
        impatient._timeout = 0
        with self.assertRaisesRegex(wallaby.StudyFailed, "in use by another cluster"), impatient:
            pass
        thread = threading.Thread(
            target=lambda: self.wait_for(lambda: "waiting" in sys.stderr.getvalue()) and lock.close()
        )
        thread.start()
        with Local(self.root, 1) as cluster:
            self.assertEqual(cluster._alive(), 1)
        thread.join()

    def test_logs_are_fetched_and_retry_and_enqueue_reach_the_cluster(self):
        code = """
            import os

            def objective(config):
                print("of", config["x"])
                return config["x"] / os.path.exists(os.environ["REPAIRED"])
        """
        self.write("repairable.py", code)
        self.enterContext(unittest.mock.patch.dict(os.environ, REPAIRED=str(self.root / "repaired")))
        objective, call = (
            wallaby.source.load("repairable.py:objective"),
            {"space": {"x": dict(low=0, high=999)}, "metric": "loss"},
        )
        with Local(self.root, 1) as cluster:
            with self.assertRaises(wallaby.StudyFailed) as failed:
                wallaby.run(objective, trials=1, cluster=cluster, **call)
            study = failed.exception.study
            self.assertIn("ZeroDivisionError", study.log(0))
            (self.root / "repaired").touch()
            study.retry()
            self.assertEqual(study.best.trial, 0)
            study.enqueue(x=0)
        with Local(self.root, 1) as cluster:
            study = wallaby.run(objective, trials=2, cluster=cluster, **call)
        self.assertEqual(study.best.config, {"x": 0})
        self.assertIn("of 0\n", study.log(1))
        with self.assertRaisesRegex(wallaby.StudyFailed, "inside its `with` block"):
            study.retry()

    def test_submit_waits_for_a_stalled_worker_and_names_the_lack_of_one(self):
        self.write("study.toml", "model.command = 'echo loss: 1'\nobjective.metric = 'loss'\nbudget.trials = 1")
        with Local(self.root, 1) as cluster:
            submit = ("submit", "study.toml", "--cluster", cluster.path)
            (worker,) = (node["pid"] for node in cluster._ask("nodes") if node["slots"])
            os.kill(worker, signal.SIGSTOP)
            self.wait_for(lambda: any(node["state"] == "left" for node in cluster._ask("nodes")))
            self.assertIn("no live node has a slot", self.refusal(*submit))
            threading.Timer(1, os.kill, (worker, signal.SIGCONT)).start()
            self.wallaby(*submit)
            self.wallaby("wait", "study", "--cluster", cluster.path)

    def test_a_study_outlives_all_its_nodes_and_keeps_its_finished_epochs(self):
        self.write("table.csv", "x,y\n" + "".join(f"{row},{row * 2.5}\n" for row in range(200)))
        call = {"data": "table.csv", "target": "y", "trials": 2, "epochs": 8, "settings": {"data.partitions": 2}}
        expected = self.wallaby("hashes", wallaby.run("linear", **call).path)
        self.enterContext(unittest.mock.patch.dict(os.environ, WALLABY_FAULTS="delay:300"))
        with Local(self.root, 2) as cluster:

            def lose_all_nodes():
                self.wait_for(lambda: any(it["done"] > 0.4 for it in cluster._ask("status")))
                keepers = list(cluster.keepers.values())
                cluster._cancel()
                for process in keepers:
                    process.wait()
                cluster._coordinator.kill()

            thread = threading.Thread(target=lose_all_nodes)
            thread.start()
            study = wallaby.run("linear", cluster=cluster, **call)
            thread.join()
        self.assertEqual(self.wallaby("hashes", study.path), expected)
        # At least six, had the trials started over.
        self.assertLessEqual(self.json("show", study.path)["repeated_epochs"], 4)


if __name__ == "__main__":
    unittest.main()
