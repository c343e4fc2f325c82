"""A mirror in SeaweedFS, behind a link with 100 ms for each request. Needs root, and `weed` on PATH.

    python/tests/engines/isolated python3 benches/unattended.py WALLABY link     # about 2 minutes
    python/tests/engines/isolated python3 benches/unattended.py WALLABY fleet    # about 12 minutes

`link` stops a local run with SIGTERM, and times the upload of its save and the restore. `fleet` runs six trials
on six nodes whose configuration has only the mirror, the secret and `recover_after`. It destroys one node without
notice, one with notice, two voters, and then all. New nodes always have new addresses.
"""

import argparse
import asyncio
import contextlib
import json
import os
import pathlib
import shutil
import signal
import subprocess
import tempfile
import threading
import time
import urllib.request

from spot import Fleet

STORE_PORT, LINK_PORT = 8333, 8334
DELAY_SECONDS, BYTES_PER_SECOND = 0.05, 50e6
TRAIN = """
import random, signal, sys, time, wallaby

rate, steps, size = float(sys.argv[1]), int(sys.argv[2]), int(sys.argv[4])
model, stop = wallaby.folder() / "model", []
signal.signal(signal.SIGTERM, lambda *_: stop.append(1))
step, weight = map(float, open(model, "rb").readline().split()) if model.exists() else (0, 1)
while step < steps and not stop:
    time.sleep(0.5)
    step, weight = int(step) + 1, weight * (1 - rate)
    print(rate, step, time.time(), file=open(sys.argv[3], "a"))
    if step % 60 == 0 or stop:
        with open(model, "wb") as file:
            file.write(f"{step} {weight}\\n".encode())
            file.writelines(random.Random(f"{weight} {part}").randbytes(1_000_000) for part in range(size))
    if step % 60 == 0:
        wallaby.report(loss=weight, step=step)
"""


class Direction:
    """One direction of the link, which all connections share."""

    def __init__(self) -> None:
        self.free_at, self.sent = 0.0, list[tuple[float, int]]()

    async def pipe(self, source: asyncio.StreamReader, target: asyncio.StreamWriter) -> None:
        loop = asyncio.get_running_loop()
        with contextlib.suppress(OSError):
            while data := await source.read(1 << 18):
                self.free_at = max(self.free_at, loop.time()) + len(data) / BYTES_PER_SECOND
                self.sent.append((self.free_at, len(data)))
                loop.call_at(self.free_at + DELAY_SECONDS, target.write, data)
                await asyncio.sleep(self.free_at - loop.time() - 0.02)
        loop.call_later(0.1 + DELAY_SECONDS, target.close)

    def report(self, name: str) -> None:
        large = [at for at, size in self.sent if size > 100_000]
        total, seconds = sum(size for _, size in self.sent), large[-1] - large[0]
        print(f"{name}: {total / 1e6:.0f} MB at {total / seconds / BYTES_PER_SECOND:.0%} of the link's rate")


async def relay(up: Direction, down: Direction) -> None:
    async def connect(reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        # The handshakes of TCP and TLS.
        await asyncio.sleep(4 * DELAY_SECONDS)
        answers, requests = await asyncio.open_connection("127.0.0.1", STORE_PORT, limit=1 << 18)
        await asyncio.gather(up.pipe(reader, requests), down.pipe(answers, writer))

    await (await asyncio.start_server(connect, "127.0.0.1", LINK_PORT, limit=1 << 18)).serve_forever()


def create_bucket() -> None:
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    for path in ("bucket", "bucket/probe"):
        request = urllib.request.Request(
            f"http://127.0.0.1:{STORE_PORT}/{path}", b"1" * ("/" in path), method="PUT"
        )
        for _ in range(120):
            with contextlib.suppress(OSError), opener.open(request):
                break
            time.sleep(0.25)
        else:
            raise SystemExit("the store does not start; see store.txt")


def write_study(nodes: Fleet, trials: int, steps: int, megabytes: int) -> None:
    (nodes.root / "project/train.py").write_text(TRAIN)
    command = f"python3 train.py {{rate}} {steps} {nodes.root}/steps {megabytes}"
    (nodes.root / "project/s.toml").write_text(
        f"model = {{ command = '{command}', resumes = 'latest' }}\nobjective.metric = 'loss'\n"
        f"search = {{ sampler = 'grid', space.rate = {[(it + 1) / 4096 for it in range(trials)]} }}\n"
        f"budget = {{ grace_period = '60s', progress = {{ name = 'step', every = 60, total = {steps} }} }}"
    )


def steps_taken(nodes: Fleet) -> list[tuple[str, int, float]]:
    path = nodes.root / "steps"
    rows = [line.split() for line in path.read_text().splitlines()] if path.exists() else []
    return [(rate, int(step), float(at)) for rate, step, at in rows]


def await_step(nodes: Fleet) -> float:
    """The seconds until a trial takes its next step."""
    count, began = len(steps_taken(nodes)), time.time()
    while len(steps_taken(nodes)) == count:
        assert time.time() < began + 300, "no trial trains"
        time.sleep(0.1)
    return time.time() - began


def link(nodes: Fleet, up: Direction, down: Direction) -> None:
    write_study(nodes, 1, 600, 1000)
    command = [nodes.program, "run", "s.toml", "--quiet", "--set=run.mirror=s3://bucket/runs"]
    run = subprocess.Popen(command, cwd=nodes.root / "project")
    await_step(nodes)
    time.sleep(5)
    began = time.time()
    run.terminate()
    run.wait()
    print(f"from SIGTERM to the exit: {time.time() - began:.1f} s")
    up.report("upload")
    shutil.rmtree(nodes.root / "project/runs")
    run = subprocess.Popen(command, cwd=nodes.root / "project")
    print(f"from the start to the next step: {await_step(nodes):.1f} s")
    run.kill()
    down.report("download")
    print("repeated steps:", len(steps_taken(nodes)) - steps_taken(nodes)[-1][1])


def fleet(nodes: Fleet) -> None:
    steps = 1080
    config = '[cluster]\nsecret_file = "cluster.secret"\nmirror = "s3://bucket/cluster"\nrecover_after = "10s"\n'
    (nodes.root / "cluster/cluster.toml").write_text(config)

    def refill() -> None:
        while len(nodes.nodes) < 6:
            nodes.start(nodes.started)

    def places(*roles: str) -> list[int]:
        found = {it["name"]: it["role"] for it in json.loads(nodes.call("nodes", "--json"))}
        return [at for role in roles for at, (name, _) in nodes.nodes.items() if found.get(name) == role]

    def repeated() -> int:
        return len(rows := steps_taken(nodes)) - len({row[:2] for row in rows})

    refill()
    nodes.await_nodes()
    write_study(nodes, 6, steps, 100)
    nodes.call("submit", "s.toml")
    began = time.time()
    time.sleep(75)
    for name, roles, count in [
        ("one node", ("trainer",), 1),
        ("the leader, with notice", ("leader",), 1),
        ("two voters", ("leader", "voter"), 2),
        ("all nodes", ("leader", "voter", "trainer"), 6),
    ]:
        lost, before = places(*roles)[:count], repeated()
        if "notice" in name:
            nodes.nodes[lost[0]][1].send_signal(signal.SIGTERM)
            with contextlib.suppress(subprocess.TimeoutExpired):
                nodes.nodes[lost[0]][1].wait(30)
        nodes.destroy(*lost)
        lost_at = time.time()
        refill()
        time.sleep(105)
        times = [lost_at, *(at for _, _, at in steps_taken(nodes) if at > lost_at)]
        gap = max(later - earlier for earlier, later in zip(times, [*times[1:], time.time()], strict=True))
        print(f"{name}: no step for {gap:.0f} s, and {repeated() - before} repeated", flush=True)
    nodes.verify(6, steps)
    last = {(rate, step): at - began for rate, step, at in steps_taken(nodes)}
    end = min(at for (_, step), at in last.items() if step == steps)
    share = sum(at < end for at in last.values()) * 0.5 / (6 * end)
    print(f"until the first trial ends, {share:.1%} of slot time counts")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("wallaby", type=os.path.abspath)
    parser.add_argument("scene", choices=["link", "fleet"])
    options, root = parser.parse_args(), pathlib.Path(tempfile.mkdtemp())
    print("the logs are in", root, flush=True)
    os.environ.update(AWS_ENDPOINT_URL=f"http://127.0.0.1:{LINK_PORT}", AWS_EC2_METADATA_DISABLED="true")
    nodes, up, down = Fleet(options.wallaby, root, 0), Direction(), Direction()
    del os.environ["WALLABY_CLUSTER_SEEDS"]
    (root / "store").mkdir()
    users = {"identities": [{"name": "anonymous", "actions": ["Admin", "Read", "Write", "List"]}]}
    (root / "users.json").write_text(json.dumps(users))
    command = ["weed", "server", "-ip=127.0.0.1", "-s3", f"-s3.config={root}/users.json", f"-dir={root}/store"]
    with open(root / "store.txt", "w") as log:
        store = subprocess.Popen(
            [*command, "-volume.max=99", "-master.volumeSizeLimitMB=512"], stdout=log, stderr=log
        )
    try:
        create_bucket()
        threading.Thread(target=asyncio.run, args=(relay(up, down),), daemon=True).start()
        fleet(nodes) if options.scene == "fleet" else link(nodes, up, down)
    finally:
        nodes.destroy(*nodes.nodes)
        store.kill()
        store.wait()
        shutil.rmtree(root / "store")


if __name__ == "__main__":
    main()
