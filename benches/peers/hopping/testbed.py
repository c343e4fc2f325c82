"""Nodes as network namespaces on one bridge, and what is measured of them."""

import concurrent.futures
import contextlib
import os
import pathlib
import subprocess
import sys
import time
from typing import Any, Callable, NamedTuple, Optional

import psutil

RESTART_SECONDS = 5
SAMPLE_SECONDS = 2


class Run(NamedTuple):
    seconds: float
    accuracy: float
    #: Bytes that all nodes received.
    network: int
    #: The peak of the mean over the nodes.
    disk: float
    memory: float


def isolate() -> None:
    """Runs this program again in a network namespace without a route out."""
    if "TESTBED" not in os.environ:
        os.execvpe("unshare", ["unshare", "--net", sys.executable, *sys.argv], {**os.environ, "TESTBED": "1"})
    shell("ip link set lo up; ip link add hub type bridge; ip addr add 10.77.0.254/24 dev hub; ip link set hub up")


def shell(commands: str) -> None:
    subprocess.run(["sh", "-ec", commands], check=True)


class Node:
    def __init__(self, number: int, folder: pathlib.Path, mbit: int, log: pathlib.Path):
        self.number, self.address, self.folder, self._log = number, f"10.77.0.{number + 1}", folder, log
        self.data = folder / "data"
        self.data.mkdir(parents=True)
        self._children: list[subprocess.Popen[str]] = []
        self._holder = subprocess.Popen(["unshare", "--net", "cat"], stdin=subprocess.PIPE)
        while _namespace(self._holder.pid) == _namespace(os.getpid()):
            time.sleep(0.01)
        link, inside = f"v{self._holder.pid}", f"nsenter -n -t {self._holder.pid}"
        limit = f"root tbf rate {mbit}mbit burst 1mb latency 50ms"
        shell(
            f"ip link add {link} type veth peer name eth0 netns {self._holder.pid}; "
            f"ip link set {link} master hub up; tc qdisc add dev {link} {limit}; {inside} sh -ec '"
            f"ip link set lo up; ip addr add {self.address}/24 dev eth0; ip link set eth0 up; "
            f"tc qdisc add dev eth0 {limit}'; ip neigh flush dev hub"
        )

    def spawn(self, *command: Any, pinned: bool = True, capture: bool = False) -> "subprocess.Popen[str]":
        cores = sorted(os.sched_getaffinity(0))
        pin = ["taskset", "-c", str(cores[self.number % len(cores)])] if pinned else []
        variables = {"NODE_DATA": str(self.data), "OMP_NUM_THREADS": "1", "MKL_NUM_THREADS": "1"}
        with self._log.open("a") as log:
            child = subprocess.Popen(
                ["nsenter", "-n", "-t", str(self._holder.pid), *pin, *map(str, command)],
                env={**os.environ, **variables},
                stdout=subprocess.PIPE if capture else log,
                stderr=log,
                text=True,
            )
        self._children.append(child)
        return child

    def run(self, *command: Any, pinned: bool = True) -> str:
        child = self.spawn(*command, pinned=pinned, capture=True)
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

    def received(self) -> int:
        devices = pathlib.Path(f"/proc/{self._holder.pid}/net/dev").read_text()
        return int(devices.partition("eth0:")[2].split()[0])

    def memory(self) -> int:
        """Proportional set sizes, so that shared pages count once."""
        total = 0
        for process in self.processes():
            with contextlib.suppress(OSError, IndexError):
                rollup = pathlib.Path(f"/proc/{process.pid}/smaps_rollup").read_text()
                total += int(rollup.partition("Pss:")[2].split()[0]) * 1024
        return total

    def disk(self) -> int:
        usage = subprocess.run(["du", "-slB1", self.folder], capture_output=True, text=True)
        return int(usage.stdout.split()[0])


def _namespace(pid: int) -> Optional[str]:
    try:
        return os.readlink(f"/proc/{pid}/ns/net")
    except OSError:
        return None


class Testbed:
    """`nodes` train; `store` is one more, for remote reads."""

    def __init__(self, folder: pathlib.Path, count: int, mbit: int):
        self.folder, self.log = folder, folder / "log"
        *self.nodes, self.store = (Node(at, folder / f"n{at}", mbit, self.log) for at in range(count + 1))

    def __enter__(self) -> "Testbed":
        return self

    def __exit__(self, *_: Any) -> None:
        for node in [*self.nodes, self.store]:
            node.close()

    def measure(self, train: Callable[[], float], start: Callable[[Node], None], kill_at: Optional[float]) -> Run:
        """Times `train`. With `kill_at`, the last node is killed then, and `start` restarts it."""

        def timed() -> tuple[float, float]:
            accuracy = train()
            return time.monotonic() - began, accuracy

        def disturb(delay: float) -> None:
            time.sleep(delay)
            self.nodes[-1].kill()
            time.sleep(RESTART_SECONDS)
            start(self.nodes[-1])

        before, disk, memory = sum(node.received() for node in self.nodes), 0, 0
        with concurrent.futures.ThreadPoolExecutor() as pool:
            began = time.monotonic()
            result = pool.submit(timed)
            disturbance = None if kill_at is None else pool.submit(disturb, kill_at)
            while not concurrent.futures.wait([result], SAMPLE_SECONDS).done:
                disk = max(disk, sum(node.disk() for node in self.nodes))
                memory = max(memory, sum(node.memory() for node in self.nodes))
        if disturbance:
            disturbance.result()
        network = sum(node.received() for node in self.nodes) - before
        return Run(*result.result(), network, disk / len(self.nodes), memory / len(self.nodes))
