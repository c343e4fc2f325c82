"""Memory, disk and traffic while one trial with a large checkpoint hops over four nodes on this host.

    python3 benches/large_state.py WALLABY MEGABYTES [--frozen FRACTION] [--epochs N]

Each node has two shards. Memory is the peak resident set of a node's own process. Disk is the peak of one node's
data folder, sampled each second.
"""

import argparse
import contextlib
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import time

from unequal import free_address

NODES = 4
CODE = """
import numpy as np

class Model:
    keep_loaded = True
    def build(self, config, data): self.steps = 0
    def train(self, rows): self.steps += 1
    def validate(self, rows): return {"loss": -self.steps}
    def load(self, path): self.steps = open(path, "rb").read(1)[0]
    def save(self, path):
        with open(path, "wb") as file:
            file.write(bytes([self.steps]))
            for at in range(self.config["megabytes"]):
                is_frozen = at < self.config["frozen"] * self.config["megabytes"]
                file.write(np.random.PCG64([at, 0 if is_frozen else self.steps]).random_raw(125_000).data)
"""


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("wallaby", type=os.path.abspath)
    parser.add_argument("megabytes", type=int)
    parser.add_argument("--frozen", type=float, default=0.0)
    parser.add_argument("--epochs", type=int, default=2)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as name, contextlib.ExitStack() as stack:
        folder, addresses = pathlib.Path(name), [free_address() for _ in range(NODES)]
        client = {**os.environ, "WALLABY_CLUSTER": f"{name}/cluster.toml"}
        client["WALLABY_CLUSTER_SEEDS"] = ",".join(addresses)

        def ask(*arguments: str) -> str:
            return subprocess.check_output([options.wallaby, *arguments], env=client, text=True)

        ask("cluster", "init", name)
        nodes = []
        for at, address in enumerate(addresses):
            root = folder / f"disks/n{at}"
            root.mkdir(parents=True)
            for shard in (f"train-{2 * at}", f"train-{2 * at + 1}", "val"):
                (root / shard).write_text(f"{at} {shard}")
            flags = f"--name n{at} --listen {address} --slots 1 --user {os.geteuid()} --memory 1GB".split()
            paths = ["--data", f"{name}/n{at}", "--data-roots", str(root), "--python", sys.executable]
            command = [options.wallaby, "node", "--voters=1", *flags, *paths]
            nodes.append(subprocess.Popen(command, env=client, stdout=subprocess.PIPE, stderr=subprocess.DEVNULL))
            stack.enter_context(nodes[-1])
            stack.callback(nodes[-1].kill)
        for node in nodes:
            assert node.stdout and any(b"takes part" in line for line in iter(node.stdout.readline, b""))
        (folder / "project").mkdir()
        (folder / "project/model.py").write_text(CODE)
        study = {
            "study": {"name": "bench"},
            "data": {"format": "files", "path": f"{name}/disks/*/train-*", "validation": f"{name}/disks/*/val"},
            "model": {"class": "model.py:Model", "megabytes": options.megabytes, "frozen": options.frozen},
            "budget": {"trials": 1, "epochs": options.epochs},
        }
        (folder / "project/study.json").write_text(json.dumps(study))
        ask("submit", f"{name}/project/study.json")
        disk = 0
        while (status := json.loads(ask("status", "bench", "--json")))["phase"] == "running":
            usage = subprocess.run(["du", "-sB1", *folder.glob("n?")], capture_output=True, text=True)
            disk = max(disk, *map(int, usage.stdout.split()[::2]))
            time.sleep(1)
        assert status["best"], status
        statuses = [pathlib.Path(f"/proc/{node.pid}/status").read_text() for node in nodes]
        memory = max(int(it.partition("VmHWM:")[2].split()[0]) * 1024 for it in statuses)
        traffic, hops = status["bytes_hopped"] + status["bytes_copied"], NODES * options.epochs - 1
        ratio = traffic / (options.megabytes * 1e6 * hops)
        print(f"{status['seconds']:.0f} s, memory {memory / 1e6:.0f} MB, disk {disk / 1e6:,.0f} MB, ", end="")
        print(f"traffic {traffic / 1e6:,.0f} MB = {ratio:.2f} x size x {hops} node changes")


if __name__ == "__main__":
    main()
