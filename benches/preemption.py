"""One trial that is preempted twice, under Wallaby and under Ray Tune.

    python3 benches/preemption.py WALLABY MEGABYTES [--ray]

The script takes 90 steps of 0.3 s, saves new random bytes and reports every 30, and also saves on SIGTERM. It is
preempted at steps 55 and 85, and the same command is then run again on the same disk. With notice, the tuner and
the trial get SIGTERM, and what is left gets SIGKILL a minute later; without, they get SIGKILL. Memory is the peak
resident set of Wallaby's process or of Ray's driver. Ray runs in a network namespace, which needs root.
"""

import argparse
import contextlib
import os
import pathlib
import re
import signal
import subprocess
import sys
import tempfile
import time

TRAIN = """
import os, pathlib, shutil, signal, sys, tempfile, time
import numpy as np

side, megabytes, out = sys.argv[1], int(sys.argv[2]), pathlib.Path.cwd()

def train(source, folder, report, stopping):
    step = int(open(f"{source}/state", "rb").readline()) if os.path.exists(f"{source}/state") else 0
    while step < 90:
        time.sleep(0.3)
        step += 1
        print(step, os.getpid(), file=open(out / "steps.log", "a"))
        if step % 30 == 0 or stopping():
            with open(f"{folder}/next", "wb") as file:
                file.write(b"%d\\n" % step)
                for at in range(megabytes):
                    file.write(np.random.PCG64([at, step]).random_raw(125_000).data)
            os.replace(f"{folder}/next", f"{folder}/state")
            start = time.monotonic()
            report({"loss": -step, "step": step})
            print(time.monotonic() - start, file=open(out / "blocked.log", "a"))
        if stopping():
            os._exit(143)

if side == "ray":
    import ray
    from ray import tune
    def trial(config):
        saved, folder = tune.get_checkpoint(), tempfile.mkdtemp(dir=out)
        report = lambda metrics: tune.report(metrics, checkpoint=tune.Checkpoint.from_directory(folder))
        # A trainable runs outside the main thread, where Python allows no signal handler. A file stands in for it.
        train(saved and saved.path, folder, report, (out / "notice").exists)
    ray.init(address="local", include_dashboard=False, _node_ip_address="127.0.0.1")
    if tune.Tuner.can_restore(f"{out}/run/a"):
        tune.Tuner.restore(f"{out}/run/a", trial, resume_errored=True).fit()
    else:
        tune.Tuner(trial, run_config=tune.RunConfig(name="a", storage_path=f"{out}/run", verbose=0)).fit()
elif side == "cp":
    train(".", ".", lambda metrics: shutil.copyfile("state", f"run/{metrics['step']}"), lambda: False)
else:
    import wallaby
    received = []
    signal.signal(signal.SIGTERM, lambda *_: received.append(1))
    train(wallaby.folder(), wallaby.folder(), wallaby.report, lambda: received)
"""


def lines(path: pathlib.Path) -> list[str]:
    return path.read_text().splitlines() if path.exists() else []


def run_until(folder: pathlib.Path, command: list[str], step: int, number: int) -> int:
    """Returns the peak memory in kB."""
    peak, deadline = 0, float("inf")
    (folder / "notice").unlink(missing_ok=True)
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.DEVNULL, start_new_session=True) as tuner:
        while tuner.poll() is None and time.monotonic() < deadline:
            status = pathlib.Path(f"/proc/{tuner.pid}/status").read_text()
            peak = max([peak, *map(int, re.findall(r"VmHWM:\s*(\d+)", status))])
            done, trial = map(int, (lines(folder / "steps.log") or ["0 0"])[-1].split())
            if done >= step and not (folder / "notice").exists():
                (folder / "notice").touch()
                deadline = time.monotonic() + 60
                tuner.send_signal(number)
                with contextlib.suppress(ProcessLookupError):
                    os.kill(trial, number)
            time.sleep(0.05)
        with contextlib.suppress(ProcessLookupError):
            os.killpg(tuner.pid, signal.SIGKILL)
    return peak


def measure(folder: pathlib.Path, wallaby: str, side: str, megabytes: int, number: signal.Signals) -> None:
    (folder / "train.py").write_text(TRAIN)
    (folder / "run").mkdir()
    command = [sys.executable, "train.py", side, str(megabytes)]
    if side == "wallaby":
        (folder / "study.toml").write_text(
            f"model = {{ command = '{' '.join(command)}', resumes = 'latest' }}\nobjective.metric = 'loss'\n"
            "budget = { trials = 1, grace_period = '50s', progress = { name = 'step', every = 30, total = 90 } }"
        )
        command = [wallaby, "run", "study.toml", "--run", "run", "--quiet"]
    elif side == "ray":
        command.insert(0, str(pathlib.Path(__file__).resolve().parents[1] / "python/tests/engines/isolated"))
    os.sync()
    peak = max(run_until(folder, command, step, number) for step in [55, 85] * (side != "cp") + [99])
    blocked = [float(it) for it in lines(folder / "blocked.log")]
    disk = sum(path.stat().st_size for path in (folder / "run").rglob("*"))
    print(
        f"{side}, {number.name}: {len(lines(folder / 'steps.log')) - 90} repeated steps, "
        f"{sum(blocked) / len(blocked):.2f} s per report, {peak / 1e3:.0f} MB of memory, {disk / 1e9:.1f} GB",
        flush=True,
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("wallaby", type=os.path.abspath)
    parser.add_argument("megabytes", type=int)
    parser.add_argument("--ray", action="store_true")
    options = parser.parse_args()
    for side in ["cp", "wallaby"] + ["ray"] * options.ray:
        for number in [signal.SIGTERM] + [signal.SIGKILL] * (side != "cp"):
            with tempfile.TemporaryDirectory() as folder:
                measure(pathlib.Path(folder), options.wallaby, side, options.megabytes, number)


if __name__ == "__main__":
    main()
