"""Model hopping against Ray Tune and data parallelism, on shards in a stand-in for S3, from a cold start.

    pip install . torch "ray[tune]" psutil
    sudo python3 benches/peers/hopping WALLABY [ROW...]

Each node is a network namespace with a link of 1 Gbit/s, a small disk in memory, and no route out. Training
sleeps, so that nodes which share cores behave like separate machines. Figures are medians over `--runs`.
"""

import argparse
import os
import pathlib
import statistics
import subprocess
import sys
import tempfile

import simulation
import systems
import testbed
from workload import MB, Setting

LARGE = 4000 * MB

#: Each row's setting, and the systems that run it.
ROWS: dict[str, tuple[Setting, str]] = {
    "100-mbit": (Setting(store_mbit=100), "class function ray ddp"),
    "400-mbit": (Setting(store_mbit=400), "class function ray ddp"),
    "unlimited": (Setting(), "class function ray ddp ddp-10"),
    "node-lost": (Setting(store_mbit=400, kill_at=60), "class function ray"),
    "one-trial": (Setting(store_mbit=400, trials=1), "class function ray ddp"),
    "small-disks": (Setting(store_mbit=400, disk_bytes=120 * MB), "class function ray"),
    **{f"{it}-nodes": (Setting(nodes=it, trials=8, epochs=2, disk_bytes=LARGE), "class") for it in (1, 2, 4, 8)},
    "large-checkpoints": (
        Setting(
            epochs=1, shards=512, shard_bytes=MB, shard_seconds=0.5, checkpoint_bytes=100 * MB, disk_bytes=LARGE
        ),
        "class function",
    ),
}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("wallaby", type=os.path.abspath)
    parser.add_argument("rows", nargs="*", metavar="ROW", help=f"simulation, or by default {', '.join(ROWS)}")
    parser.add_argument("--only", nargs="+", choices=systems.ALL, help="skips the other systems")
    parser.add_argument("--runs", type=int, default=1)
    options = parser.parse_args()
    rows = options.rows or list(ROWS)
    if unknown := set(rows) - {*ROWS, "simulation"}:
        parser.error(f"there is no row {unknown.pop()}")
    if measured := [row for row in rows if row in ROWS]:
        testbed.isolate()
        print(
            "| Row | System | Seconds | From the store, MB | Between nodes, MB | Disk per node, MB | Slot time |"
        )
        print("|---|---|--:|--:|--:|--:|---|", flush=True)
    for row in measured:
        setting, names = ROWS[row]
        for name in [it for it in names.split() if it in (options.only or systems.ALL)]:
            runs, shares = zip(*(measure(name, setting, options.wallaby) for _ in range(options.runs)))
            seconds, *amounts = (statistics.median(column) for column in zip(*runs))
            sizes = " | ".join(f"{it / MB:,.0f}" for it in amounts)
            print(f"| {row} | {name} | {seconds:.1f} | {sizes} | {shares[-1]} |", flush=True)
    if "simulation" in rows:
        simulation.report(options.wallaby)


def measure(name: str, setting: Setting, wallaby: str) -> tuple[testbed.Run, str]:
    with (
        tempfile.TemporaryDirectory(prefix="hop") as folder,
        testbed.Testbed(pathlib.Path(folder), setting) as bed,
    ):
        system = systems.ALL[name](bed, wallaby)
        try:
            system.set_up()
            run, seen = bed.measure(system.train)
            spent = system.slot_time() or {}
        except subprocess.CalledProcessError as error:
            sys.exit(f"{error}\n{bed.log.read_text()[-5000:]}")
    if seen != setting.shards * setting.epochs:
        sys.exit(f"a trial of {name} has trained on {seen} shards")
    total = spent.pop("total", 0)
    return run, ", ".join(f"{seconds / total:.1%} {part}" for part, seconds in spent.items())


if __name__ == "__main__":
    main()
