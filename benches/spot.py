"""Real nodes on loopback, with default settings.

    python3 benches/spot.py WALLABY fleet       # about 12 minutes
    python3 benches/spot.py WALLABY idle NODES

`fleet` runs trials on six nodes. Every 30 s it destroys one with its disk and starts a new one, until each has
gone three times, and then all at once. A trial takes steps of 0.5 s, and saves 1 MB every 5 s. `idle` measures
nodes without a study, and then runs one while the leader and a tenth of the others are killed.
"""

import argparse
import contextlib
import json
import os
import pathlib
import re
import shutil
import subprocess
import tempfile
import time

FIRST_PORT = 29100
TRAIN = """
import os, random, sys, time, wallaby

rate, steps, model = float(sys.argv[1]), int(sys.argv[2]), wallaby.folder() / "model"
step, weight = map(float, open(model, "rb").readline().split()) if model.exists() else (0, 1)
while step < steps:
    time.sleep(0.5)
    step, weight = int(step) + 1, weight * (1 - rate)
    print("took", step, flush=True)
    print(rate, step, time.time(), file=open(sys.argv[3], "a"))
    if step % 10 == 0:
        model.write_bytes(f"{step} {weight}\\n".encode() + random.Random(weight).randbytes(1_000_000))
        wallaby.report(loss=weight, step=step)
"""


class Fleet:
    def __init__(self, program: str, root: pathlib.Path, seeds: int) -> None:
        self.program, self.root, self.started = program, root, 0
        self.nodes: dict[int, tuple[str, subprocess.Popen[bytes]]] = {}
        (root / "project").mkdir()
        (root / "project/train.py").write_text(TRAIN)
        self.call("cluster", "init", str(root / "cluster"))
        os.environ["WALLABY_CLUSTER"] = f"{root}/cluster/cluster.toml"
        os.environ["WALLABY_CLUSTER_SEEDS"] = ",".join(f"127.0.0.1:{FIRST_PORT + at}" for at in range(seeds))

    def call(self, *words: str) -> str:
        return subprocess.check_output([self.program, *words], cwd=self.root / "project", text=True)

    def start(self, at: int, *flags: str) -> None:
        self.started += 1
        name = f"n{self.started}"
        own = f"--name {name} --data {self.root}/{name} --cache {self.root}/{name}/cache --slots 1 --voters 3"
        own += f" --listen 127.0.0.1:{FIRST_PORT + at} --python /usr/bin/python3 --user {os.getuid()}"
        with open(self.root / f"{name}.log", "w") as log:
            command = [self.program, "node", *own.split(), *flags]
            self.nodes[at] = name, subprocess.Popen(command, stdout=log, stderr=log)

    def await_nodes(self) -> None:
        deadline = time.monotonic() + 180
        while self.logged("takes part") < self.started:
            assert time.monotonic() < deadline, "the nodes have not joined"
            time.sleep(1)

    def logged(self, words: str) -> int:
        return sum(path.read_text().count(words) for path in self.root.glob("*.log"))

    def destroy(self, *places: int) -> None:
        for at in places:
            self.nodes[at][1].kill()
        for name, process in map(self.nodes.pop, places):
            process.wait()
            shutil.rmtree(self.root / name, ignore_errors=True)

    def submit(self, trials: int, steps: int) -> None:
        (self.root / "project/s.toml").write_text(
            f"model = {{ command = 'python3 train.py {{rate}} {steps} {self.root}/steps', resumes = 'latest' }}\n"
            f"search = {{ sampler = 'grid', space.rate = {[(it + 1) / 4096 for it in range(trials)]} }}\n"
            f"objective.metric = 'loss'\nbudget.progress = {{ name = 'step', every = 20, total = {steps} }}"
        )
        self.call("submit", "s.toml")

    def verify(self, trials: int, steps: int) -> None:
        self.call("wait", "s", "--timeout", "400")
        expected = [1.0] * trials
        for _ in range(steps):
            expected = [weight * (1 - (at + 1) / 4096) for at, weight in enumerate(expected)]
        found = [row["loss"] for row in json.loads(self.call("trials", "s", "--json"))]
        print("the results of an undisturbed run:", sorted(found) == sorted(expected))


def fleet(nodes: Fleet) -> None:
    flags, steps = ("--mirror", str(nodes.root / "mirror")), 1200
    for at in range(6):
        nodes.start(at, *flags)
    nodes.await_nodes()
    nodes.submit(6, steps)
    began = time.time()
    for turn, places in enumerate([[at] for at in range(6)] * 3 + [list(range(6))], 1):
        time.sleep(began + 30 * turn - time.time())
        nodes.destroy(*places)
        for at in places:
            nodes.start(at, *flags)
    nodes.verify(6, steps)
    rows = [line.split() for line in (nodes.root / "steps").read_text().splitlines()]
    last = {(rate, step): float(at) - began for rate, step, at in rows}
    first_end = min(at for (_, step), at in last.items() if int(step) == steps)
    for name, end in [("one at a time", 560), ("until the first trial ends", first_end)]:
        print(f"{name}: {sum(at < end for at in last.values()) * 0.5 / (6 * end):.1%} of slot time counts")
    logs = [set(re.findall(r"took (\d+)", nodes.call("logs", "s", str(trial)))) for trial in range(6)]
    print(f"of {len(last)} steps, {len(rows) - len(last)} repeated, {len(last) - sum(map(len, logs))} in no log")


def usage(pid: int) -> tuple[float, int, float]:
    """CPU seconds, sockets and resident megabytes."""
    stat, sockets = pathlib.Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split(), 0
    for path in pathlib.Path(f"/proc/{pid}/fd").iterdir():
        with contextlib.suppress(FileNotFoundError):
            sockets += os.readlink(path).startswith("socket")
    return (int(stat[11]) + int(stat[12])) / 100, sockets, int(stat[21]) * 4096 / 1e6


def idle(nodes: Fleet, count: int) -> None:
    for at in range(count):
        nodes.start(at)
        time.sleep(0.3)
    nodes.await_nodes()
    time.sleep(70)
    before = [usage(process.pid)[0] for _, process in nodes.nodes.values()]
    time.sleep(30)
    seconds, sockets, memory = zip(*(usage(process.pid) for _, process in nodes.nodes.values()), strict=True)
    percent = [(now - then) / 0.3 for now, then in zip(seconds, before, strict=True)]
    for name, values in [("% of a core", percent), ("sockets", list(sockets)), ("MB", list(memory))]:
        print(f"{name}: median {sorted(values)[count // 2]:.1f}, most {max(values):.1f}")
    print(nodes.logged("is down"), "false down,", nodes.logged("is unresponsive"), "false suspicions", flush=True)
    roles = {it["name"]: it["role"] for it in json.loads(nodes.call("nodes", "--json"))}
    nodes.submit(count, 60)
    began = time.monotonic()
    time.sleep(15)
    for role, most in [("leader", 1), ("trainer", count // 10)]:
        nodes.destroy(*[at for at, (name, _) in nodes.nodes.items() if roles[name] == role][:most])
    nodes.verify(count, 60)
    print(f"the study took {time.monotonic() - began:.0f} s")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("wallaby", type=os.path.abspath)
    parser.add_argument("scene", choices=["fleet", "idle"])
    parser.add_argument("nodes", type=int, nargs="?", default=3)
    options = parser.parse_args()
    root = tempfile.mkdtemp()
    print("the logs of the nodes are in", root, flush=True)
    nodes = Fleet(options.wallaby, pathlib.Path(root), 3)
    try:
        fleet(nodes) if options.scene == "fleet" else idle(nodes, options.nodes)
    finally:
        nodes.destroy(*nodes.nodes)


if __name__ == "__main__":
    main()
