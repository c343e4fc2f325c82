"""Three users share six nodes on loopback, with the default settings.

    python3 benches/sharing.py WALLABY    # about 6 minutes

Each user has a sweep of trials that take a minute and save 6 MB every 2 s, with the priorities 30, 20 and 10.
Every 10 s, one of them submits a study of one short trial, with the priority 100, 40 or 10. Two nodes are
destroyed with their disks, and replaced.
"""

import argparse
import collections
import os
import pathlib
import statistics
import tempfile
import time

from spot import Fleet

SWEEPS = {"ann": 30, "bob": 20, "cat": 10}
NODES, SHORT_STUDIES, STEP_SECONDS = 6, 27, 0.5
TRAIN = """
import os, sys, time, wallaby

steps, name, x, model = int(sys.argv[2]), sys.argv[3], sys.argv[4], wallaby.folder() / "model"
step = int(model.read_bytes()[:4]) if model.exists() else 0
print(name, x, "start" if step == 0 else "resume", time.time(), file=open(sys.argv[1], "a"))
while step < steps:
    time.sleep(0.5)
    step += 1
    print(name, x, step, time.time(), file=open(sys.argv[1], "a"))
    if step % 4 == 0:
        model.write_bytes(b"%4d" % step + os.urandom(steps * 50_000))
        wallaby.report(loss=int(x) / step, step=step)
"""


def submit(fleet: Fleet, user: str, name: str, priority: int, trials: int, steps: int) -> None:
    file = fleet.root / f"project/{name}.toml"
    command = f"python3 {fleet.root}/train.py {fleet.root}/steps {steps} {name} {{x}}"
    file.write_text(
        f"model.command = '{command}'\nobjective.metric = 'loss'\n"
        f"search = {{ sampler = 'grid', space.x = {list(range(1, trials + 1))} }}"
    )
    os.environ["USER"] = user
    fleet.call("submit", str(file), "--priority", str(priority))
    file.unlink()


def stored_megabytes(fleet: Fleet) -> float:
    return sum(it.stat().st_size for it in fleet.root.glob("n*/blobs/**/*") if it.is_file()) / 1e6


def report(rows: list[list[str]], submitted: dict[str, tuple[int, float]], losses: list[float]) -> None:
    first_starts = {name: float(at) for name, _, _, at in reversed(rows)}
    for priority in (100, 40, 10):
        waits = [first_starts[name] - at for name, (own, at) in submitted.items() if own == priority]
        print(f"priority {priority} waits {statistics.median(waits):.1f} s, and at most {max(waits):.1f} s")
    steps = [(name, x, step, float(at)) for name, x, step, at in rows if step.isdigit()]
    last_taken: dict[tuple[str, str, str], float] = {}
    repeated = collections.Counter[bool]()
    for name, x, step, at in steps:
        if (before := last_taken.get((name, x, step))) is not None:
            repeated[any(0 <= loss - before < 5 for loss in losses)] += 1
        last_taken[name, x, step] = at
    print(
        f"of {len(steps)} steps, {repeated[True]} are repeated after a lost node, and {repeated[False]} otherwise"
    )
    start, end = (choose(at for _, at in submitted.values()) for choose in (min, max))
    counts = collections.Counter(name for name, _, _, at in steps if start <= at <= end)
    all_sweeps = sum(counts[user] for user in SWEEPS)
    for user, weight in SWEEPS.items():
        share, due = counts[user] / all_sweeps, weight / sum(SWEEPS.values())
        print(f"{user} has {share:.0%} of the sweeps' steps, for {due:.0%} of their weights")
    busy = counts.total() * STEP_SECONDS / (NODES * (end - start))
    print(f"{sum(it[2] == 'resume' for it in rows)} restarts; {busy:.1%} of the slot time is in steps")


def run(fleet: Fleet) -> None:
    (fleet.root / "train.py").write_text(TRAIN)
    for at in range(NODES):
        fleet.start(at)
    fleet.await_nodes()
    for user, priority in SWEEPS.items():
        submit(fleet, user, user, priority, 40, 120)
    submitted, losses, began = {}, [], time.time()
    for number in range(SHORT_STUDIES):
        time.sleep(max(0.0, began + 10 * (number + 1) - time.time()))
        if number in (9, 18):
            losses.append(time.time())
            fleet.destroy(number // 9)
            fleet.start(number // 9)
        priority = (100, 40, 10)[number // 3 % 3]
        submitted[f"short-{number}"] = priority, time.time()
        submit(fleet, list(SWEEPS)[number % 3], f"short-{number}", priority, 1, 4)
    for name in submitted:
        fleet.call("wait", name)
    for user in SWEEPS:
        fleet.call("cancel", user, "--force")
    report([line.split() for line in (fleet.root / "steps").read_text().splitlines()], submitted, losses)
    time.sleep(15)
    before = stored_megabytes(fleet)
    fleet.call("clean", "--yes", "--force")
    time.sleep(5)
    print(f"the nodes store {before:.0f} MB, and {stored_megabytes(fleet):.0f} MB after `clean`")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("wallaby", type=os.path.abspath)
    with tempfile.TemporaryDirectory() as folder:
        fleet = Fleet(parser.parse_args().wallaby, pathlib.Path(folder), 3)
        try:
            run(fleet)
        finally:
            fleet.destroy(*fleet.nodes)


if __name__ == "__main__":
    main()
