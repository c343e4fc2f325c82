"""How long a study takes when one of three nodes is slow or broken, against the same study without that node.

    python3 benches/unequal.py WALLABY [--scale N] [--slowdown F]

The trials sleep, so the figures hardly depend on the machine. The interpreter needs NumPy.
"""

import argparse
import contextlib
import json
import os
import pathlib
import socket
import subprocess
import sys
import tempfile
from collections.abc import Iterator

CODE = """
import os, time
import numpy as np

def work(seconds):
    if os.environ["SLOWDOWN"] == "broken":
        import a_missing_package
    time.sleep(seconds * float(os.environ["SLOWDOWN"]))

def objective(config):
    work(2)
    return config["x"]

class Model:
    def build(self, config, data): pass
    def train(self, rows): work(0.15)
    def scores(self, rows): return np.zeros((len(rows), 2))
    def save(self, path): open(path, "w").close()
    def load(self, path): pass
"""
SEARCH = "search.space.x = { low = 0.0, high = 1.0 }\n"
FUNCTION = SEARCH + "model.function = 'model.py:objective'\nobjective.metric = 'loss'\nbudget.epochs = 1\n"
STUDIES = {
    "function": FUNCTION + "search.sampler = 'random'\n",
    "function, GP": FUNCTION + "search.sampler = 'gp'\n",
    "class": SEARCH + "model.class = 'model.py:Model'\nsearch.sampler = 'random'\nbudget.epochs = 4\n"
    "data = { path = 'rows.csv', target = 'y', partitions = 3 }\n",
}


def free_address() -> str:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return f"127.0.0.1:{probe.getsockname()[1]}"


@contextlib.contextmanager
def cluster(wallaby: str, folder: pathlib.Path, slowdowns: list[str]) -> Iterator[dict[str, str]]:
    """Starts a node of two slots for each slowdown, and yields the environment of a client."""
    subprocess.run([wallaby, "cluster", "init", folder], check=True, capture_output=True)
    addresses = [free_address() for _ in slowdowns]
    client = {**os.environ, "WALLABY_CLUSTER": f"{folder}/cluster.toml"}
    client["WALLABY_CLUSTER_SEEDS"] = ",".join(addresses)
    with contextlib.ExitStack() as nodes:
        for number, (address, slowdown) in enumerate(zip(addresses, slowdowns)):
            flags = f"--name n{number} --listen {address} --slots 2 --env SLOWDOWN --user {os.geteuid()}"
            paths = ["--data", f"{folder}/n{number}", "--python", sys.executable]
            node = subprocess.Popen(
                [wallaby, "node", "--voters=1", *flags.split(), *paths],
                env={**client, "SLOWDOWN": slowdown},
                stdout=subprocess.PIPE,
                stderr=subprocess.DEVNULL,
                text=True,
            )
            nodes.enter_context(node)
            nodes.callback(node.kill)
            assert node.stdout and any("takes part" in line for line in iter(node.stdout.readline, ""))
        yield client


def measure(wallaby: str, study: str, trials: int, slowdowns: list[str]) -> tuple[float, int]:
    """The study's seconds and failed trials."""
    with tempfile.TemporaryDirectory() as name:
        project = pathlib.Path(name, "project")
        project.mkdir()
        (project / "study.toml").write_text(f"study.name = 'bench'\nbudget.trials = {trials}\n{study}")
        (project / "model.py").write_text(CODE)
        (project / "rows.csv").write_text("a,y\n" + "".join(f"{row}.5,{row % 2}\n" for row in range(300)))
        with cluster(wallaby, pathlib.Path(name, "cluster"), slowdowns) as client:
            for command in ["submit study.toml", "wait bench", "status bench --json"]:
                arguments = [wallaby, *command.split()]
                done = subprocess.run(arguments, env=client, cwd=project, capture_output=True, text=True)
                assert done.returncode == 0, done.stderr
        status = json.loads(done.stdout)
        return status["seconds"], status["trials_failed"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("wallaby", type=os.path.abspath)
    parser.add_argument("--scale", type=int, default=1, help="multiplies the 24 trials")
    parser.add_argument("--slowdown", default="20")
    parser.add_argument("--only", choices=STUDIES)
    options = parser.parse_args()
    for name in [options.only] if options.only else STUDIES:
        study = STUDIES[name]
        trials = 24 * options.scale
        without, _ = measure(options.wallaby, study, trials, ["1", "1"])
        print(f"{name}, two nodes: {without:.1f} s", flush=True)
        for third in ["1", options.slowdown, "broken"]:
            seconds, failed = measure(options.wallaby, study, trials, ["1", "1", third])
            print(f"  third node {third}: {seconds / without:.2f} x, {failed} failed", flush=True)


if __name__ == "__main__":
    main()
