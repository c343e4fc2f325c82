"""Compares the samplers of Wallaby with those of Optuna on the same problems.

    pip install optuna torch scipy
    python3 benches/peers/search.py target/release/wallaby --tables DIR

Without --tables only functions are compared. Each line shows the median regret and its quartiles, and
the time of a suggestion; "worse" says that Wallaby's median lies above Optuna's upper quartile.
"""

import argparse
import concurrent.futures
import gzip
import json
import math
import multiprocessing
import os
import pathlib
import statistics
import subprocess
import time
import warnings

os.environ.setdefault("OMP_NUM_THREADS", "1")
import optuna  # noqa: E402, after the number of threads is settled

SAMPLERS = {
    "random": optuna.samplers.RandomSampler,
    "tpe": optuna.samplers.TPESampler,
    "gp": optuna.samplers.GPSampler,
}


def cube(trial, dimensions, low, high):
    return [trial.suggest_float(f"x{at}", low, high) for at in range(dimensions)]


def branin(trial):
    x, y = trial.suggest_float("x0", -5, 10), trial.suggest_float("x1", 0, 15)
    bend = y - 5.1 / (4 * math.pi**2) * x * x + 5 / math.pi * x - 6
    return bend * bend + 10 * (1 - 1 / (8 * math.pi)) * math.cos(x) + 10 - 0.397887357729738


HEIGHTS = [1.0, 1.2, 3.0, 3.2]
WIDTHS = [
    [10, 3, 17, 3.5, 1.7, 8],
    [0.05, 10, 17, 0.1, 8, 14],
    [3, 3.5, 1.7, 10, 17, 8],
    [17, 8, 0.05, 10, 0.1, 14],
]
PLACES = [
    [0.1312, 0.1696, 0.5569, 0.0124, 0.8283, 0.5886],
    [0.2329, 0.4135, 0.8307, 0.3736, 0.1004, 0.9991],
    [0.2348, 0.1451, 0.3522, 0.2883, 0.3047, 0.6650],
    [0.4047, 0.8828, 0.8732, 0.5743, 0.1091, 0.0381],
]


def hartmann6(trial):
    x = cube(trial, 6, 0, 1)
    hills = (
        height * math.exp(-sum(w * (a - p) ** 2 for w, a, p in zip(widths, x, places)))
        for height, widths, places in zip(HEIGHTS, WIDTHS, PLACES)
    )
    return 3.322368011415515 - sum(hills)


def rosenbrock5(trial):
    x = cube(trial, 5, -5, 10)
    return sum(100 * (b - a * a) ** 2 + (1 - a) ** 2 for a, b in zip(x, x[1:]))


def ackley10(trial):
    x = cube(trial, 10, -10, 30)
    squares = statistics.fmean(a * a for a in x)
    waves = statistics.fmean(math.cos(2 * math.pi * a) for a in x)
    return 20 + math.e - 20 * math.exp(-0.2 * math.sqrt(squares)) - math.exp(waves)


KINDS = {"adam": (0, -3), "sgd": (0.1, -1), "rmsprop": (0.2, -3.5), "adagrad": (0.8, -2)}


def mixed(trial):
    penalty, best = KINDS[trial.suggest_categorical("kind", list(KINDS))]
    rate = math.log10(trial.suggest_float("rate", 1e-6, 1, log=True)) - best
    layers = trial.suggest_int("layers", 1, 12) - 5
    gate = 0 if trial.suggest_categorical("gate", [True, False]) else 0.1
    return 0.3 * rate * rate + 0.05 * layers * layers + penalty + gate


def conditional(trial):
    if trial.suggest_categorical("family", ["wide", "narrow"]) == "wide":
        return 0.3 + 0.5 * (trial.suggest_float("c", 0, 1) - 0.4) ** 2
    a, b = trial.suggest_float("a", 0, 1), trial.suggest_float("b", 0, 1)
    return 1 - math.exp(-30 * ((a - 0.7) ** 2 + (b - 0.2) ** 2))


FUNCTIONS = {
    "Branin": branin,
    "Hartmann 6": hartmann6,
    "Rosenbrock 5": rosenbrock5,
    "Ackley 10": ackley10,
    "mixed": mixed,
    "conditional": conditional,
}


class Table:
    """Results of all configurations; a value is (cost - least) / (median - least)."""

    # Sizes of the parameters, which of them have no order, the sign that makes a result a cost.
    KINDS = {
        "hpolib": ([2, 2, 4, 3, 3, 6, 2, 6, 6], {0, 1, 6}, 1),
        "hpobench": ([10, 10, 3, 10, 10], set(), -1),
        "nasbench201": ([5] * 6, set(range(6)), -1),
    }

    def __init__(self, path):
        self.sizes, self.unordered, sign = self.KINDS[path.name.split("-")[0]]
        self.costs = {}
        with gzip.open(path, "rt") as lines:
            for line in lines:
                key, *results = line.split()
                self.costs[key] = sign * statistics.fmean(map(float, results))
        ordered = sorted(self.costs.values())
        self.least, self.median = ordered[0], ordered[len(ordered) // 2]

    def __call__(self, trial):
        def digit(at, size):
            if at in self.unordered:
                return trial.suggest_categorical(f"x{at}", list(range(size)))
            return trial.suggest_int(f"x{at}", 0, size - 1)

        key = "".join(str(digit(at, size)) for at, size in enumerate(self.sizes))
        return (self.costs[key] - self.least) / (self.median - self.least)


def search(job):
    """The regret of one search with Optuna, and the milliseconds that a suggestion took."""
    problem, sampler, trials, seed = job
    warnings.simplefilter("ignore")
    optuna.logging.set_verbosity(optuna.logging.ERROR)
    value = FUNCTIONS.get(problem) or tables[problem]
    study = optuna.create_study(sampler=SAMPLERS[sampler](seed=seed))
    began = time.perf_counter()
    study.optimize(value, n_trials=trials)
    return study.best_value, (time.perf_counter() - began) * 1e3 / trials


def quartiles(values):
    values = sorted(values)
    return statistics.quantiles(values, n=4, method="inclusive") if len(values) > 1 else values * 3


def wallaby(args, sampler):
    """What Wallaby comes to, by problem."""
    command = [args.wallaby, "bench", "search", "--json", "--sampler", sampler]
    command += ["--trials", str(args.trials), "--seeds", str(args.seeds)]
    command += ["--tables", str(args.tables)] if args.tables else []
    command += ["--default-lag"] if args.default_lag else []
    command += [word for name in args.problem for word in ("--problem", name)]
    found = json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)
    return {about["problem"]: about for about in found if "problem" in about}


def show(problem, sampler, ours, regrets, millis):
    low, median, high = quartiles(regrets)
    regret, own = ours["regret"], ours["suggestion_ms"]
    verdict = "worse" if regret["median"] > high else ""
    print(
        f"{problem:28}  {sampler:6}"
        f"  {regret['median']:8.2e} ({regret['q1']:.1e} to {regret['q3']:.1e}) {own:8.3f} ms"
        f"  {median:8.2e} ({low:.1e} to {high:.1e}) {millis:8.3f} ms"
        f"  {millis / own:5.0f} x  means {regret['mean']:.4f} {statistics.fmean(regrets):.4f}  {verdict}",
        flush=True,
    )


def arguments():
    parser = argparse.ArgumentParser(description=__doc__.split("\n")[0])
    parser.add_argument("wallaby", help="the program, for example target/release/wallaby")
    parser.add_argument("--tables", type=pathlib.Path, help="a folder with tables of results")
    parser.add_argument("--problem", action="append", default=[], help="only this problem")
    parser.add_argument("--sampler", action="append", choices=list(SAMPLERS), default=[])
    parser.add_argument("--default-lag", action="store_true", help="Wallaby with its default lag, not with 0")
    parser.add_argument("--trials", type=int, default=100)
    parser.add_argument("--seeds", type=int, default=20)
    return parser.parse_args()


tables = {}


def main():
    args = arguments()
    if args.tables:
        for path in sorted(args.tables.glob("*.txt.gz")):
            if path.name.split("-")[0] in Table.KINDS:
                tables[path.name.removesuffix(".txt.gz")] = Table(path)
    print(f"{'problem':28}  sampler {'Wallaby':>41}  {'Optuna ' + optuna.__version__:>41}  faster")
    # Forked after the tables are read, so that each process has them.
    fork = multiprocessing.get_context("fork")
    with concurrent.futures.ProcessPoolExecutor(mp_context=fork) as pool:
        for sampler in args.sampler or SAMPLERS:
            for problem, ours in wallaby(args, sampler).items():
                jobs = [(problem, sampler, args.trials, seed) for seed in range(args.seeds)]
                regrets, millis = zip(*pool.map(search, jobs))
                show(problem, sampler, ours, regrets, statistics.median(millis))


if __name__ == "__main__":
    main()
