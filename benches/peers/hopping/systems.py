"""How each system is deployed on the testbed. Starting its cluster and placing its data are not timed."""

import argparse
import json
import os
import pathlib
import secrets
import shutil
import subprocess
import sys
import threading
import time

import workload
from testbed import Node, Testbed

HERE = pathlib.Path(__file__).resolve().parent

STUDY = """
study.name = "mnist"
model.class = "with_wallaby.py:Model"
objective = {{ metric = "accuracy", epoch = "last", keep = 1 }}
budget.epochs = {epochs}
search = {{ sampler = "grid", space.rate = {rates} }}

[data]
format = "files"
path = "{folder}/n*/data/train-*.npz"
validation = "{folder}/n*/data/validation.npz"
replicas = {replicas}
"""


class System:
    def __init__(self, bed: Testbed, data: pathlib.Path, options: argparse.Namespace):
        self.bed, self.data, self.options = bed, data, options

    def set_up(self) -> None:
        for node in self.bed.nodes:
            for pattern in ["validation.npz", "test.npz", self.shards_of(node)]:
                for path in self.data.glob(pattern):
                    os.link(path, node.data / path.name)
            self.start(node)

    def shards_of(self, node: Node) -> str:
        return f"train-{node.number}.npz"

    def start(self, node: Node) -> None:
        raise NotImplementedError

    def train(self) -> float:
        """Runs the search, and returns the winner's test accuracy."""
        raise NotImplementedError


class Wallaby(System):
    replicas = 1

    def set_up(self) -> None:
        self.project = self.bed.folder / "project"
        self.project.mkdir()
        for name in ["with_wallaby.py", "workload.py", "sleeping.py"]:
            shutil.copy(HERE / name, self.project)
        folder = self.bed.folder
        study = STUDY.format(
            epochs=self.options.epochs, rates=workload.RATES, folder=folder, replicas=self.replicas
        )
        if self.options.sleep:
            study = f"model.seconds = {self.options.sleep}" + study.replace("with_wallaby", "sleeping")
        (self.project / "study.toml").write_text(study)
        os.environ["WALLABY_CLUSTER"] = f"{folder}/cluster/cluster.toml"
        os.environ["WALLABY_CLUSTER_SEEDS"] = ",".join(f"{node.address}:7701" for node in self.bed.nodes)
        self.ask("cluster", "init", f"{folder}/cluster")
        super().set_up()
        while self.bed.log.read_text().count("takes part") < len(self.bed.nodes):
            time.sleep(0.2)

    def ask(self, *arguments: str) -> str:
        return self.bed.store.run(self.options.wallaby, *arguments, pinned=False)

    def start(self, node: Node) -> None:
        voters = 3 if len(self.bed.nodes) >= 3 else 1
        flags = f"--name n{node.number} --listen {node.address}:7701 --slots 1 --voters {voters} --user 0".split()
        paths = ["--data", node.folder / "node", "--data-roots", node.data, "--python", sys.executable]
        node.spawn(self.options.wallaby, "node", *flags, *paths)

    def train(self) -> float:
        self.ask("submit", f"{self.project}/study.toml")
        while json.loads(self.ask("status", "mnist", "--json"))["phase"] != "ended":
            # `wait` also returns when the study pauses for a killed node's shard.
            self.bed.store.spawn(self.options.wallaby, "wait", "mnist", pinned=False).wait()
            time.sleep(0.1)
        if self.options.sleep:
            return 0.0
        from with_wallaby import Model

        self.ask(
            "weights",
            "mnist",
            str(json.loads(self.ask("best", "mnist", "--json"))["trial"]),
            "--stored",
            "--out",
            f"{self.project}/best",
        )
        model = Model()
        model.build({"rate": 0.0}, {})
        model.load(f"{self.project}/best")
        return workload.accuracy(model.net, workload.load(self.data / "test.npz"))


class WallabyReplicas(Wallaby):
    replicas = 2


class RayFullCopy(System):
    def set_up(self) -> None:
        os.environ["RAY_AUTH_TOKEN"] = secrets.token_hex(32)
        os.environ.update(
            RAY_USAGE_STATS_ENABLED="0", PYTHONPATH=str(HERE), TUNE_DISABLE_AUTO_CALLBACK_LOGGERS="1"
        )
        super().set_up()

    def shards_of(self, node: Node) -> str:
        return "train-*.npz"

    def start(self, node: Node) -> None:
        head = f"--head --port=6379 --include-dashboard=false --temp-dir={self.bed.folder}/r"
        role = f"--address={self.bed.nodes[0].address}:6379" if node.number else head
        flags = (
            f"--node-ip-address={node.address} --num-cpus=1 --object-store-memory=80000000 --disable-usage-stats"
        )
        # Its daemons inherit the output, so that must not be a pipe.
        starting = node.spawn(
            pathlib.Path(sys.executable).with_name("ray"), "start", *role.split(), *flags.split()
        )
        if starting.wait():
            raise subprocess.CalledProcessError(starting.returncode, "ray start")

    def train(self, *url: str) -> float:
        head, counts = self.bed.nodes[0], (len(self.bed.nodes), self.options.epochs)
        arguments = [HERE / "with_ray.py", f"{head.address}:6379", self.bed.folder / "checkpoints", *counts, *url]
        return float(head.run(sys.executable, *arguments, pinned=False).split()[-1])


class RayRemote(RayFullCopy):
    def set_up(self) -> None:
        store = self.bed.store
        store.spawn(sys.executable, "-m", "http.server", "--bind", store.address, "-d", self.data, pinned=False)
        super().set_up()

    def shards_of(self, node: Node) -> str:
        return "none"

    def train(self, *url: str) -> float:
        return super().train(f"http://{self.bed.store.address}:8000")


class Ddp(System):
    def set_up(self) -> None:
        os.environ["GLOO_SOCKET_IFNAME"] = "eth0"
        self.restarted = threading.Event()
        super().set_up()
        self.restarted.clear()

    def start(self, node: Node) -> None:
        self.restarted.set()

    def train(self) -> float:
        """After a failure, all ranks restart from the last epoch's checkpoint."""
        nodes = self.bed.nodes
        for port in (29500, 29501):
            rest = [
                len(nodes),
                self.options.epochs,
                f"tcp://{nodes[0].address}:{port}",
                self.bed.folder / "ddp.pt",
            ]
            ranks = [
                it.spawn(sys.executable, HERE / "with_ddp.py", it.number, *rest, capture=True) for it in nodes
            ]
            if ranks[-1].wait() == 0:
                return float(ranks[0].communicate()[0])
            for node in nodes[:-1]:
                node.kill()
            if not self.restarted.wait(30):
                break
        raise subprocess.CalledProcessError(1, "with_ddp.py")


ALL: dict[str, type[System]] = {
    "wallaby": Wallaby,
    "wallaby-replicas": WallabyReplicas,
    "ray-full-copy": RayFullCopy,
    "ray-remote": RayRemote,
    "ddp": Ddp,
}
