"""Times a study of each built-in family beside PyTorch, XGBoost and LightGBM, on one core.

    pip install torch xgboost lightgbm optuna pandas
    python3 benches/peers/families target/release/wallaby DATA

DATA holds mnist/ with the four gzipped IDX files, raw/diamonds.csv.gz (ggplot2) and
raw/daily-min-temperatures.csv.gz (Melbourne). Wallaby's time is that of its whole process: it includes reading
the files, the journal and the checkpoints. A peer's starts with its libraries imported and its arrays in memory.
Each run has another seed. The table has the median CPU time, and the metric's mean and standard deviation.
"Fixed" is the part of Wallaby's time before its trial starts and after it ends.
"""

from __future__ import annotations

import argparse
import json
import os
import resource
import shutil
import statistics
import subprocess
import tempfile
from dataclasses import replace
from functools import partial
from pathlib import Path
from typing import Any, Callable

os.environ.update(dict.fromkeys(["OMP_NUM_THREADS", "MKL_NUM_THREADS", "OPENBLAS_NUM_THREADS"], "1"))

import functions  # noqa: E402
from workloads import BATCH, WORKLOADS, Data, Workload, load  # noqa: E402

System = Callable[[Workload, Data, int, Path], tuple[float, ...]]

# Twelve independent chains of fused multiply-adds on the widest vectors; prints GFLOP/s.
PEAK = """
#include <stdio.h>
#include <time.h>
typedef float wide __attribute__((vector_size(__BIGGEST_ALIGNMENT__)));
int main(int count, char **arguments) {
    wide sums[12], factor = (wide){0} + 0.5f * count, total = {0};
    for (int i = 0; i < 12; i++) sums[i] = factor * (float)i;
    clock_t began = clock();
    for (long step = 0; step < 200000000; step++)
        for (int i = 0; i < 12; i++) sums[i] = sums[i] * factor + factor;
    double seconds = (double)(clock() - began) / CLOCKS_PER_SEC;
    for (int i = 0; i < 12; i++) total += sums[i];
    printf("%f %f", 0.2 * 12 * 2 * sizeof(wide) / 4 / seconds, total[0]);
}
"""


def peak_flops(folder: Path) -> float:
    program = folder / "peak"
    subprocess.run(["cc", "-O3", "-march=native", "-xc", "-", "-o", program], input=PEAK.encode(), check=True)
    return 1e9 * max(float(subprocess.check_output([program]).split()[0]) for _ in range(3))


def cpu_seconds(pid: int) -> float:
    user, system = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[11:13]
    return (int(user) + int(system)) / os.sysconf("SC_CLK_TCK")


def in_wallaby(binary: Path, workload: Workload, data: Data, seed: int, folder: Path) -> tuple[float, ...]:
    """The CPU time, the metric, and the fixed part of that time."""
    batch = {} if workload.family == "trees" else {"batch_size": BATCH}
    study: dict[str, dict[str, Any]] = {
        "study": {"seed": seed},
        "data": data.section,
        "model": {"family": workload.family, **workload.model, **batch},
        "objective": {"metric": data.metric},
        "search.space": {},
        "budget": {"trials": 1, "epochs": workload.epochs},
        "run": {"slots": 1},
    }
    with (folder / "study.toml").open("w") as file:
        for name, section in study.items():
            print(f"[{name}]", *(f"{key} = {json.dumps(it)}" for key, it in section.items()), sep="\n", file=file)
    shutil.rmtree(folder / "run", ignore_errors=True)
    before = resource.getrusage(resource.RUSAGE_CHILDREN)
    command = [str(binary), "run", "study.toml", "--run", "run", "--json"]
    with subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True) as run:
        lines = {line: cpu_seconds(run.pid) for line in run.stdout or ()}
    after = resource.getrusage(resource.RUSAGE_CHILDREN)
    if run.returncode:
        raise SystemExit("".join(lines))
    events = {json.loads(line)["event"]: seconds for line, seconds in lines.items() if line.startswith("{")}
    seconds = after.ru_utime + after.ru_stime - before.ru_utime - before.ru_stime
    trials = json.loads(subprocess.check_output([binary, "trials", "run", "--json"], cwd=folder))
    return seconds, trials[0]["objective"], seconds - (events["trial_ended"] - events["trial_proposed"])


def peers(family: str) -> dict[str, System]:
    if family == "trees":
        import with_trees

        return {"XGBoost": with_trees.in_xgboost, "LightGBM": with_trees.in_lightgbm}
    import with_torch

    layouts = {"PyTorch": False, "PyTorch, channels last": True}
    used = list(layouts)[: 2 if family in ("cnn", "resnet") else 1]
    return {name: partial(with_torch.train, channels_last=layouts[name]) for name in used}


def measure(name: str, args: argparse.Namespace, folder: Path, peak: float) -> None:
    workload = replace(WORKLOADS[name], epochs=max(1, round(WORKLOADS[name].epochs * args.epochs)))
    data = load(workload.data, args.data, folder, args.rows)
    systems: dict[str, System] = {"Wallaby": partial(in_wallaby, args.wallaby.resolve())}
    systems.update({} if args.alone else peers(workload.family))
    runs = [[system(workload, data, seed, folder) for system in systems.values()] for seed in range(args.runs)]
    flops = workload.epochs * workload.flops(len(data.target[0]), len(data.target[1]))
    for at, system in enumerate(systems):
        seconds, scores = statistics.median(run[at][0] for run in runs), [run[at][1] for run in runs]
        ratios = [run[at][0] / run[0][0] for run in runs]
        ratio = f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"
        share = f"{flops / seconds / peak:.0%}" if flops else ""
        score = f"{statistics.fmean(scores):.4f} ± {statistics.stdev(scores) if args.runs > 1 else 0:.4f}"
        fixed = "" if at else f"{statistics.median(run[0][2] for run in runs):.2f}"
        times = f"{seconds:>8.2f}{fixed:>8}{ratio:>24}{share:>9}"
        print(f"{name:<12}{system:<24}{times}  {data.metric} {score}", flush=True)


def measure_functions(args: argparse.Namespace) -> None:
    systems = [name for name in functions.SYSTEMS if name.startswith("wallaby") or not args.alone]
    trials = round(functions.TRIALS * args.epochs)
    runs = [
        [functions.trials_per_cpu_second(it, args.wallaby, trials) for it in systems] for _ in range(args.runs)
    ]
    for system, rates in zip(systems, zip(*runs)):
        rate = f"{statistics.median(rates):>8.0f} ({min(rates):.0f} to {max(rates):.0f})"
        print(f"{'function':<12}{system:<24}{rate} trials per CPU second")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("wallaby", type=Path, help="the binary")
    parser.add_argument("data", type=Path, help="the folder with mnist/ and raw/")
    parser.add_argument("--only", nargs="+", choices=[*WORKLOADS, "function"], default=[*WORKLOADS, "function"])
    parser.add_argument("--runs", type=int, default=3, help="interleaved runs of each system")
    parser.add_argument(
        "--epochs", type=float, default=1, help="a factor on the epochs, or on a function's trials"
    )
    parser.add_argument("--rows", type=float, default=1, help="a factor on the training rows, which are repeated")
    parser.add_argument("--alone", action="store_true", help="leave out the peers")
    args = parser.parse_args()
    with tempfile.TemporaryDirectory() as folder:
        peak = peak_flops(Path(folder))
        print(f"Peak of one core: {peak / 1e9:.0f} GFLOP/s")
        print(f"{'':<36}{'CPU s':>8}{'fixed':>8}{'× Wallaby':>24}{'of peak':>9}  validation")
        for name in args.only:
            if name == "function":
                measure_functions(args)
            else:
                measure(name, args, Path(folder), peak)


if __name__ == "__main__":
    main()
