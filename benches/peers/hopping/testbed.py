"""Nodes as network namespaces on one bridge, and what is measured of them."""

import concurrent.futures
import contextlib
import json
import os
import pathlib
import shutil
import subprocess
import sys
import threading
import time
from typing import Any, Callable, NamedTuple, Optional

import psutil
from workload import Setting

LINK_MBIT = 1000
STORE_PORT = 9000
SAMPLE_SECONDS = 1


class Run(NamedTuple):
    seconds: float
    #: Bytes, with their packets' headers.
    from_store: int
    between_nodes: int
    #: The peak of the mean over the nodes.
    disk: float


def isolate() -> None:
    """Runs this program again in a network namespace without a route out, and with mounts of its own."""
    if "TESTBED" not in os.environ:
        command = ["unshare", "--net", "--mount", sys.executable, *sys.argv]
        os.execvpe("unshare", command, {**os.environ, "TESTBED": "1"})
    shell("ip link set lo up; ip link add hub type bridge; ip addr add 10.77.0.254/24 dev hub; ip link set hub up")


def shell(commands: str) -> None:
    subprocess.run(["sh", "-ec", commands], check=True)


class Node:
    def __init__(self, number: int, folder: pathlib.Path, mbit: Optional[int], disk_bytes: int):
        self.number, self.address, self._log = number, f"10.77.0.{number + 1}", folder / "log"
        self.disk = folder / f"n{number}"
        self.disk.mkdir()
        subprocess.run(["mount", "-t", "tmpfs", "-o", f"size={disk_bytes}", "none", self.disk], check=True)
        self._children: list[subprocess.Popen[str]] = []
        self._holder = subprocess.Popen(["unshare", "--net", "cat"], stdin=subprocess.PIPE)
        while _namespace(self._holder.pid) == _namespace(os.getpid()):
            time.sleep(0.01)
        link, inside = f"v{self._holder.pid}", f"nsenter -n -t {self._holder.pid}"
        shell(
            f"ip link add {link} type veth peer name eth0 netns {self._holder.pid}; "
            f"ip link set {link} master hub up; {inside} sh -ec '"
            f"ip link set lo up; ip addr add {self.address}/24 dev eth0; ip link set eth0 up'; "
            "ip neigh flush dev hub"
        )
        if mbit:
            limit = f"root tbf rate {mbit}mbit burst 1mb latency 50ms"
            shell(f"tc qdisc add dev {link} {limit}; {inside} tc qdisc add dev eth0 {limit}")

    def spawn(self, *command: Any, capture: bool = False) -> "subprocess.Popen[str]":
        variables = {"NODE_DISK": str(self.disk), "OMP_NUM_THREADS": "1", "MKL_NUM_THREADS": "1"}
        with self._log.open("a") as log:
            child = subprocess.Popen(
                ["nsenter", "-n", "-t", str(self._holder.pid), *map(str, command)],
                env={**os.environ, **variables},
                stdout=subprocess.PIPE if capture else log,
                stderr=log,
                text=True,
            )
        self._children.append(child)
        return child

    def run(self, *command: Any) -> str:
        child = self.spawn(*command, capture=True)
        output = child.communicate()[0]
        if child.returncode:
            raise subprocess.CalledProcessError(child.returncode, list(map(str, command)))
        return output

    def processes(self) -> list[Any]:
        """All that were started in its namespace."""
        own = _namespace(self._holder.pid)
        return [it for it in psutil.process_iter() if it.pid != self._holder.pid and _namespace(it.pid) == own]

    def kill(self) -> None:
        while processes := self.processes():
            for process in processes:
                with contextlib.suppress(psutil.Error):
                    process.kill()
            time.sleep(0.05)

    def close(self) -> None:
        self.kill()
        children: list[subprocess.Popen[Any]] = [*self._children, self._holder]
        for child in children:
            child.kill()
            child.wait()
        subprocess.run(["umount", "--lazy", self.disk], check=True)

    def traffic(self) -> tuple[int, int]:
        """The bytes that it has received, and those that it has sent."""
        counters = pathlib.Path(f"/proc/{self._holder.pid}/net/dev").read_text().partition("eth0:")[2].split()
        return int(counters[0]), int(counters[8])


def _namespace(pid: int) -> Optional[str]:
    try:
        return os.readlink(f"/proc/{pid}/ns/net")
    except OSError:
        return None


class Testbed:
    """`nodes` train, and `store` serves their shards."""

    def __init__(self, folder: pathlib.Path, setting: Setting):
        self.folder, self.log, self.setting = folder, folder / "log", setting
        self.nodes = [Node(at, folder, LINK_MBIT, setting.disk_bytes) for at in range(setting.nodes)]
        self.store = Node(setting.nodes, folder, setting.store_mbit, setting.disk_bytes)
        server = pathlib.Path(__file__).with_name("store.py")
        self.store.spawn(sys.executable, server, self.store.address, STORE_PORT, json.dumps(setting))
        os.environ.update(AWS_ACCESS_KEY_ID="key", AWS_SECRET_ACCESS_KEY="secret", AWS_REGION="us-east-1")
        os.environ.update(AWS_ENDPOINT_URL=f"http://{self.store.address}:{STORE_PORT}", NO_PROXY="*", no_proxy="*")
        os.environ["AWS_EC2_METADATA_DISABLED"] = "true"

    def __enter__(self) -> "Testbed":
        return self

    def __exit__(self, *_: Any) -> None:
        for node in [*self.nodes, self.store]:
            node.close()

    def measure(self, train: Callable[[], int]) -> tuple[Run, int]:
        """Times `train`, and returns its result too."""

        def timed() -> tuple[float, int]:
            seen = train()
            return time.monotonic() - began, seen

        began, disk = time.monotonic(), 0
        if self.setting.kill_at:
            threading.Timer(self.setting.kill_at, self.nodes[-1].kill).start()
        with concurrent.futures.ThreadPoolExecutor() as pool:
            result = pool.submit(timed)
            while not concurrent.futures.wait([result], SAMPLE_SECONDS).done:
                disk = max(disk, sum(shutil.disk_usage(node.disk).used for node in self.nodes))
        (seconds, seen), from_store = result.result(), self.store.traffic()[1]
        between_nodes = max(0, sum(node.traffic()[0] for node in self.nodes) - from_store)
        return Run(seconds, from_store, between_nodes, disk / len(self.nodes)), seen
