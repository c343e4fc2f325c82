"""How each system is deployed on the testbed. Starting its cluster is not timed."""

import json
import os
import pathlib
import secrets
import shutil
import subprocess
import sys
import time
from typing import Optional

from testbed import Node, Testbed
from workload import BUCKET

HERE = pathlib.Path(__file__).resolve().parent

STUDY = """
study.name = "sleep"
data = {{ format = "files", path = "s3://{bucket}/train-*", validation = "s3://{bucket}/validation" }}
objective = {{ metric = "seen", direction = "maximize" }}
budget.epochs = {it.epochs}
search = {{ sampler = "grid", space.rate = {rates} }}

[model]
{code}
seconds = {it.shard_seconds}
bytes = {it.checkpoint_bytes}
passes = {it.epochs}
"""


class System:
    def __init__(self, bed: Testbed, wallaby: str):
        self.bed, self.setting, self.wallaby = bed, bed.setting, wallaby

    def set_up(self) -> None:
        for node in self.bed.nodes:
            self.start(node)

    def start(self, node: Node) -> None:
        pass

    def train(self) -> int:
        """Runs the search, and returns how many shards a trial has trained on."""
        raise NotImplementedError

    def slot_time(self) -> Optional[dict[str, float]]:
        return None


class WallabyClass(System):
    code = 'class = "with_wallaby.py:Model"'

    def set_up(self) -> None:
        folder = self.bed.folder
        (folder / "project").mkdir()
        for name in ["with_wallaby.py", "workload.py"]:
            shutil.copy(HERE / name, folder / "project")
        rates = list(range(self.setting.trials))
        study = STUDY.format(it=self.setting, bucket=BUCKET, rates=rates, code=self.code)
        (folder / "project/study.toml").write_text(study)
        os.environ["WALLABY_CLUSTER"] = f"{folder}/cluster/cluster.toml"
        os.environ["WALLABY_CLUSTER_SEEDS"] = ",".join(f"{node.address}:7701" for node in self.bed.nodes)
        self.ask("cluster", "init", f"{folder}/cluster")
        super().set_up()
        while self.bed.log.read_text().count("takes part") < len(self.bed.nodes):
            time.sleep(0.2)

    def ask(self, *arguments: str) -> str:
        return self.bed.nodes[0].run(self.wallaby, *arguments)

    def start(self, node: Node) -> None:
        voters = 3 if len(self.bed.nodes) >= 3 else 1
        flags = f"--name n{node.number} --listen {node.address}:7701 --slots 1 --voters {voters} --user 0".split()
        paths = ["--data", node.disk / "node", "--data-roots", f"s3://{BUCKET}", "--python", sys.executable]
        node.spawn(self.wallaby, "node", *flags, *paths)

    def train(self) -> int:
        self.ask("submit", f"{self.bed.folder}/project/study.toml")
        self.ask("wait", "sleep")
        trials = json.loads(self.ask("trials", "sleep", "--json"))
        return min(int(trial["objective"]) for trial in trials)

    def slot_time(self) -> Optional[dict[str, float]]:
        shares: dict[str, float] = json.loads(self.ask("show", "sleep", "--json"))["slot_time"]
        return shares


class WallabyFunction(WallabyClass):
    code = 'function = "with_wallaby.py:train"'


class Ray(System):
    def set_up(self) -> None:
        os.environ["RAY_AUTH_TOKEN"] = secrets.token_hex(32)
        os.environ.update(
            RAY_USAGE_STATS_ENABLED="0", PYTHONPATH=str(HERE), TUNE_DISABLE_AUTO_CALLBACK_LOGGERS="1"
        )
        super().set_up()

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

    def train(self) -> int:
        head = self.bed.nodes[0]
        arguments = [f"{head.address}:6379", self.bed.folder / "checkpoints", json.dumps(self.setting)]
        return int(head.run(sys.executable, HERE / "with_ray.py", *arguments).split()[-1])


class Ddp(System):
    steps = 1

    def train(self) -> int:
        os.environ["GLOO_SOCKET_IFNAME"] = "eth0"
        rest = [f"tcp://{self.bed.nodes[0].address}:29500", self.steps, json.dumps(self.setting)]
        command = [sys.executable, HERE / "with_ddp.py"]
        others = [node.spawn(*command, node.number, *rest) for node in self.bed.nodes[1:]]
        seen = int(self.bed.nodes[0].run(*command, 0, *rest))
        for rank in others:
            rank.wait()
        return seen


class DdpTenSteps(Ddp):
    steps = 10


ALL: dict[str, type[System]] = {
    "class": WallabyClass,
    "function": WallabyFunction,
    "ray": Ray,
    "ddp": Ddp,
    "ddp-10": DdpTenSteps,
}
