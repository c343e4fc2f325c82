"""Model hopping against Ray Tune and PyTorch DDP: four configurations of an MLP 1000-500 on augmented MNIST.

    pip install . torch "ray[tune]" psutil
    sudo python3 benches/peers/hopping WALLABY --mnist FOLDER

FOLDER has the four MNIST files. Each node is a network namespace with a rate-limited link, one core, and no route
out. Every system runs undisturbed, and with one node killed half-way and restarted five seconds later.
Figures are medians over `--runs`, with the range of the times.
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
import workload


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("wallaby", type=os.path.abspath)
    parser.add_argument("--mnist", type=pathlib.Path, help="without it, only the simulation runs")
    parser.add_argument("--nodes", type=int, default=4)
    parser.add_argument("--rows", type=int, default=80_000)
    parser.add_argument("--epochs", type=int, default=2)
    parser.add_argument("--mbit", type=int, default=1000)
    parser.add_argument(
        "--only", nargs="+", choices=systems.ALL, help="skips the other systems and the simulation"
    )
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--no-kill", action="store_true")
    parser.add_argument("--no-restart", action="store_true", help="the killed node never returns")
    parser.add_argument("--sleep", type=float, help="Wallaby's units sleep this many seconds instead of training")
    options = parser.parse_args()
    if options.mnist:
        testbed.isolate()
        with tempfile.TemporaryDirectory(prefix="hop") as folder:
            compare(options, pathlib.Path(folder))
    if not options.only:
        simulation.report(options.wallaby)


def compare(options: argparse.Namespace, folder: pathlib.Path) -> None:
    size = workload.write_shards(options.mnist, folder / "data", options.rows, options.nodes)
    print(f"{options.nodes} nodes on {len(os.sched_getaffinity(0))} cores, {size / 1e6:.0f} MB of training data\n")
    print("| System | Time | Network | Disk per node | Memory per node | Test accuracy | With a killed node |")
    print("|---|---|---|---|---|---|---|", flush=True)
    for name in options.only or systems.ALL:
        runs, killed = [], []
        for _ in range(options.runs):
            runs.append(measure(name, options, folder, None))
            if not options.no_kill:
                killed.append(measure(name, options, folder, runs[-1].seconds / 2))
        _, accuracy, *amounts = (statistics.median(column) for column in zip(*runs))
        sizes = " | ".join(f"{it / 1e6:,.0f} MB" for it in amounts)
        print(f"| {name} | {times(runs)} | {sizes} | {accuracy:.2%} | {times(killed)} |", flush=True)


def times(runs: list[testbed.Run]) -> str:
    seconds = [run.seconds for run in runs]
    return f"{statistics.median(seconds):.0f} s ({min(seconds):.0f} to {max(seconds):.0f})" if runs else ""


def measure(name: str, options: argparse.Namespace, folder: pathlib.Path, kill_at: "float | None") -> testbed.Run:
    with tempfile.TemporaryDirectory(dir=folder) as place:
        with testbed.Testbed(pathlib.Path(place), options.nodes, options.mbit) as bed:
            system = systems.ALL[name](bed, folder / "data", options)
            try:
                system.set_up()
                return bed.measure(system.train, (lambda _: None) if options.no_restart else system.start, kill_at)
            except subprocess.CalledProcessError as error:
                sys.exit(f"{error}\n{bed.log.read_text()[-5000:]}")


if __name__ == "__main__":
    main()
