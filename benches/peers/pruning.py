"""Compares Wallaby's pruning policies with Optuna's on recorded learning curves.

    pip install optuna
    python3 benches/peers/pruning.py target/release/wallaby DIR

DIR holds the curves of benches/make_tables.py and benches/make_curves.py. Each line has a configuration's
hyperparameters, `|`, and its losses from before the first epoch on.

As in `wallaby bench search`, a sampler proposes the hyperparameters' quantiles and gets the nearest unused row.
Both sides run one trial at a time. Prints the mean regret and its standard error.
"""

import argparse
import gzip
import itertools
import json
import math
import statistics
import subprocess
from pathlib import Path
from typing import Any

import numpy as np
import optuna

PRUNERS = {
    "median": optuna.pruners.MedianPruner,
    "hyperband": lambda: optuna.pruners.HyperbandPruner(max_resource=50),
    "asha": lambda: optuna.pruners.SuccessiveHalvingPruner(min_resource=1),
}


class Curves:
    """A table of learning curves, each cut where it diverges."""

    def __init__(self, path: Path) -> None:
        with gzip.open(path, "rt") as lines:
            rows = [[[float(cell) for cell in part.split()] for part in line.split("|")] for line in lines]
        settings = np.array([row[0] for row in rows])
        self.quantiles = (settings[None] < settings[:, None]).mean(axis=1)
        self.losses = [list(itertools.takewhile(math.isfinite, row[1][1:])) for row in rows]
        self.epochs = max(map(len, self.losses))
        best = sorted(min(curve, default=math.inf) for curve in self.losses)
        self.optimum, self.median = best[0], best[len(best) // 2]
        seconds = np.array([row[2][0] for row in rows if len(row) > 2])
        self.durations: list[float] = (seconds / seconds.mean()).tolist() if seconds.size else []

    def take(self, point: list[float], used: Any) -> int:
        """The nearest row that is not used, which is then."""
        row = int(np.where(used, np.inf, ((self.quantiles - point) ** 2).sum(axis=1)).argmin())
        used[row] = True
        return row

    def normalised(self, loss: float) -> float:
        return (loss - self.optimum) / (self.median - self.optimum)

    def regret(self, pruner: str, budget: int, seed: int) -> float:
        """Runs Optuna's TPE with a pruner for `budget` epochs."""
        sampler = optuna.samplers.TPESampler(seed=seed)
        study = optuna.create_study(study_name=str(seed), sampler=sampler, pruner=PRUNERS[pruner]())
        used = np.zeros(len(self.losses), dtype=bool)
        seen: list[float] = []
        while budget > 0 and not used.all():
            trial = study.ask()
            point = [trial.suggest_float(f"x{axis}", 0, 1) for axis in range(self.quantiles.shape[1])]
            curve = self.losses[self.take(point, used)][:budget]
            for epoch, loss in enumerate(curve, 1):
                seen.append(loss)
                budget -= 1
                trial.report(loss, epoch)
                if epoch < self.epochs and trial.should_prune():
                    study.tell(trial, state=optuna.trial.TrialState.PRUNED)
                    break
            else:
                if len(curve) == self.epochs:
                    study.tell(trial, min(curve))
                else:
                    budget -= 1
                    study.tell(trial, state=optuna.trial.TrialState.FAIL)
        return self.normalised(min(seen))


def read_curves(folder: Path, problem: str) -> list[Curves]:
    paths = [path for kind in ("lcbench", "taskset", "warmup") for path in sorted(folder.glob(f"{kind}-*.txt.gz"))]
    return [Curves(path) for path in paths if problem in path.name]


def main() -> None:
    parser = argparse.ArgumentParser(description="Compares pruning policies with Optuna's on learning curves.")
    parser.add_argument("wallaby", help="the program, for example target/release/wallaby")
    parser.add_argument("tables", type=Path)
    parser.add_argument("--problem", default="taskset", help="only tables whose name contains this")
    parser.add_argument("--epochs", type=int, default=500, help="a study's budget, summed over its trials")
    parser.add_argument("--seeds", type=int, default=30)
    args = parser.parse_args()

    command = [args.wallaby, "bench", "search", "--json", "--tables", str(args.tables), "--problem", args.problem]
    command += ["--slots", "1", "--default-lag", "--epochs", str(args.epochs), "--seeds", str(args.seeds)]
    # Each policy with its default sampler.
    for sampler, policies in [("gp", ["none", "median"]), ("tpe", ["halving", "hyperband", "asha"])]:
        flags = ["--sampler", sampler, *(f"--policy={policy}" for policy in policies)]
        for row in json.loads(subprocess.check_output(command + flags)):
            mean, error = row["regret"]["mean"], row["regret_error"]
            print(f"Wallaby {row['policy']:10} {mean:.3f} ± {error:.3f}", flush=True)

    optuna.logging.set_verbosity(optuna.logging.ERROR)
    tables = read_curves(args.tables, args.problem)
    for pruner in PRUNERS:
        # The tables share their configurations, so studies with one seed would be correlated.
        regrets = [table.regret(pruner, args.epochs, seed) for seed, table in enumerate(tables * args.seeds)]
        error = statistics.stdev(regrets) / math.sqrt(len(regrets))
        print(f"Optuna  {pruner:10} {statistics.fmean(regrets):.3f} ± {error:.3f}", flush=True)


if __name__ == "__main__":
    main()
