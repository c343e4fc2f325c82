"""What a long trial costs on one machine.

    python3 benches/long_trials.py saves WALLABY MEGABYTES [--ray]
    python3 benches/long_trials.py watching WALLABY TRIALS [--others PROCESSES]

`saves`: one trial saves new random bytes and reports, three times. Memory is the peak resident set of Wallaby's
process, or of Ray Tune's driver, and disk is what the finished run leaves. Ray runs in a network
namespace, which needs root.
`watching`: the CPU time of Wallaby's process over 20 s, once its sleeping trials are 30 s old.
"""

import argparse
import contextlib
import os
import pathlib
import re
import subprocess
import sys
import tempfile
import time

TRAIN = """
import pathlib, subprocess, sys, tempfile, time
import numpy as np

side, megabytes, out = sys.argv[1], int(sys.argv[2]), pathlib.Path.cwd()

def train(folder, report):
    blocked = 0
    for epoch in range(3):
        with open(f"{folder}/weights", "wb") as file:
            for at in range(megabytes):
                file.write(np.random.PCG64([at, epoch]).random_raw(125_000).data)
        start = time.monotonic()
        report({"loss": -epoch})
        blocked += time.monotonic() - start
    (out / "blocked.log").write_text(str(blocked))

if side == "wallaby":
    import wallaby
    train(wallaby.folder(), wallaby.report)
elif side == "cp":
    train(".", lambda metrics: subprocess.run(["cp", "weights", f"run/{metrics['loss']}"], check=True))
else:
    import ray
    from ray import tune
    def trial(config):
        with tempfile.TemporaryDirectory() as folder:
            train(folder, lambda metrics: tune.report(metrics, checkpoint=tune.Checkpoint.from_directory(folder)))
    ray.init(address="local", include_dashboard=False, _node_ip_address="127.0.0.1")
    tune.Tuner(trial, run_config=tune.RunConfig(storage_path=f"{out}/run", verbose=0)).fit()
"""


def study(folder: pathlib.Path, wallaby: str, command: str, trials: int) -> list[str]:
    (folder / "study.toml").write_text(
        f"model = {{ command = '{command}', resumes = true }}\nobjective.metric = 'loss'\n"
        f"budget = {{ trials = {trials}, epochs = 3 }}\nrun.slots = {trials}"
    )
    return [wallaby, "run", "study.toml", "--run", "run", "--quiet"]


def saves(folder: pathlib.Path, wallaby: str, side: str, megabytes: int) -> None:
    (folder / "train.py").write_text(TRAIN)
    (folder / "run").mkdir()
    command = [sys.executable, "train.py", side, str(megabytes)]
    if side == "wallaby":
        command = study(folder, wallaby, " ".join(command), 1)
    elif side == "ray":
        command.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "python/tests/engines/isolated"))
    os.sync()
    start, peak = time.monotonic(), 0
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.DEVNULL) as process:
        while process.poll() is None:
            status = pathlib.Path(f"/proc/{process.pid}/status").read_text()
            peak = max([peak, *map(int, re.findall(r"VmHWM:\s*(\d+)", status))])
            time.sleep(0.05)
    seconds, blocked = time.monotonic() - start, float((folder / "blocked.log").read_text())
    disk = sum(path.stat().st_size for path in (folder / "run").rglob("*"))
    print(f"{side}: {blocked:.1f} s blocked of {seconds:.1f}, {peak / 1e3:.0f} MB of memory, {disk / 1e9:.1f} GB")


def watching(folder: pathlib.Path, wallaby: str, trials: int, others: int) -> None:
    with contextlib.ExitStack() as stack:
        command = study(folder, wallaby, "echo >> started.log; sleep 600", trials)
        for arguments in [["sleep", "600"]] * others + [command]:
            process = stack.enter_context(subprocess.Popen(arguments, cwd=folder, stdout=subprocess.DEVNULL))
            stack.callback(process.terminate)

        def cpu_seconds_after(delay: int) -> float:
            time.sleep(delay)
            fields = pathlib.Path(f"/proc/{process.pid}/stat").read_text().rpartition(") ")[2].split()
            return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

        before, after = cpu_seconds_after(30), cpu_seconds_after(20)
        started = (folder / "started.log").stat().st_size
        print(f"{started} trials among {others} other processes: {(after - before) / 20:.1%} of a core")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("measure", choices=["saves", "watching"])
    parser.add_argument("wallaby", type=os.path.abspath)
    parser.add_argument("size", type=int)
    parser.add_argument("--ray", action="store_true")
    parser.add_argument("--others", type=int, default=0)
    options = parser.parse_args()
    if options.measure == "watching":
        with tempfile.TemporaryDirectory() as folder:
            return watching(pathlib.Path(folder), options.wallaby, options.size, options.others)
    for side in ["cp", "wallaby"] + ["ray"] * options.ray:
        with tempfile.TemporaryDirectory() as folder:
            saves(pathlib.Path(folder), options.wallaby, side, options.size)


if __name__ == "__main__":
    main()
