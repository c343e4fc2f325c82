"""Measures `wallaby.optuna` beside Optuna.

pip install optuna scikit-learn
python3 benches/peers/optuna_api.py importance --seeds 10
python3 benches/peers/optuna_api.py overhead --trials 1000

importance  the error of the importances after 60 default trials, and of Optuna's fANOVA after 60 of its own
overhead    trivial trials per CPU second, helper processes included
"""

import argparse
import gc
import importlib
import itertools
import math
import os
import random
import statistics
import tempfile
from typing import Any, Callable

import wallaby.optuna

optuna = importlib.import_module("optuna")

# Each maps a function from a parameter's name and number of choices (0 for a range) to a value in [0, 1).
# Only "roots" and "sigmoid" were used to choose a setting of the estimator. All also have an unused parameter.
Draw = Callable[[str, int], float]
FUNCTIONS: dict[str, Callable[[Draw], float]] = {
    "ellipsoid": lambda x: 6 * (x("a", 0) - 0.3) ** 2 + 4 * (x("b", 0) - 0.6) ** 2 + (x("c", 0) - 0.5) ** 2,
    "roots": lambda x: math.sqrt(x("a", 0)) + 0.6 * x("b", 0) ** 3 + 0.3 * x("c", 0),
    "ridge": lambda x: (x("a", 0) - x("b", 0)) ** 2 + 0.4 * (x("c", 0) - 0.5) ** 2,
    "product": lambda x: (0.2 + x("a", 0)) * (1 + 2 * x("b", 0)) + 0.5 * x("c", 0),
    "wave": lambda x: math.sin(7 * x("a", 0)) + 2 * (x("b", 0) - 0.2) ** 2,
    "sigmoid": lambda x: 1 / (1 + math.exp(12 * (0.6 - x("a", 0)))) + abs(x("b", 0) - 0.35),
    "category": lambda x: [0.7, 0, 1.2, 0.3][int(4 * x("a", 4))] + 3 * (x("b", 0) - 0.5) ** 2,
    "shifted": lambda x: 3 * (x("b", 0) - x("a", 3)) ** 2 + 0.5 * x("a", 3) + 0.4 * x("c", 0),
    "branch": lambda x: (0.8 * x("b", 0) if x("a", 2) < 0.5 else 0.7) + (x("c", 0) - 0.2) ** 2,
    "branches": lambda x: 4 * (x("b", 0) - 0.4) ** 2 if x("a", 2) < 0.5 else 0.2 + math.sin(2 * x("c", 0)),
}


def true_shares(function: Callable[[Draw], float], samples: int = 40_000) -> dict[str, float]:
    """The mean of the first-order and the total Sobol index, by Monte Carlo."""
    rng, effects = random.Random(0), {name: [0.0, 0.0] for name in "abc"}

    def at(point: dict[str, float]) -> float:
        return function(lambda name, count: (int(point[name] * count) + 0.5) / count if count else point[name])

    points = [{name: rng.random() for name in effects} for _ in range(samples)]
    values = list(map(at, points))
    mean = statistics.fmean(values)
    for index, first in enumerate(points):
        for name, sums in effects.items():
            change = at({**first, name: points[index - 1][name]}) - values[index]
            sums[0] += (values[index - 1] - mean) * change
            sums[1] += change * change / 2
    total = sum(map(sum, effects.values()))
    return {**{name: sum(sums) / total for name, sums in effects.items() if sums[1]}, "unused": 0.0}


def estimate(module: Any, function: Callable[[Draw], float], seed: int) -> dict[str, float]:
    def objective(trial: Any) -> float:
        def draw(name: str, count: int) -> float:
            if not count:
                return float(trial.suggest_float(name, 0, 1))
            return (int(trial.suggest_categorical(name, list(map(str, range(count))))) + 0.5) / count

        draw("unused", 0)
        return function(draw)

    # Wallaby's default sampler has no class of Optuna's to take a seed.
    study = module.create_study(sampler=optuna.samplers.TPESampler(seed=seed) if module is optuna else None)
    study.optimize(objective, n_trials=60)
    evaluator = optuna.importance.FanovaImportanceEvaluator(seed=seed) if module is optuna else None
    return dict(module.importance.get_param_importances(study, evaluator=evaluator))


def importance(seeds: int) -> None:
    print(f"{'points':10} {'Wallaby':>14} {'unused':>7} {'fANOVA':>14} {'unused':>7}")
    for label, function in FUNCTIONS.items():
        truth, line = true_shares(function), f"{label:10}"
        for module in (wallaby.optuna, optuna):
            found = [estimate(module, function, seed) for seed in range(seeds)]
            errors = [100 * statistics.fmean(abs(it.get(name, 0) - truth[name]) for name in truth) for it in found]
            line += f" {statistics.fmean(errors):8.1f} ± {statistics.stdev(errors) / math.sqrt(seeds):3.1f}"
            line += f" {100 * max(it['unused'] for it in found):7.1f}"
        print(line, flush=True)


def trials_per_cpu_second(module: Any, sampler: str, is_stored: bool, trials: int) -> float:
    with tempfile.TemporaryDirectory(dir=".") as folder:
        began = sum(os.times()[:4])
        study = module.create_study(
            storage=f"sqlite:///{folder}/study.db" if is_stored else None,
            sampler=None if sampler == "default" else module.samplers.RandomSampler(),
        )
        study.optimize(lambda trial: (trial.suggest_float("x", -10, 10) - 2) ** 2, n_trials=trials)
        # A helper's time counts once it has exited.
        del study
        gc.collect()
        return trials / (sum(os.times()[:4]) - began)


def overhead(trials: int, runs: int) -> None:
    systems = list(itertools.product((wallaby.optuna, optuna), ("default", "random"), (False, True)))
    rounds = [[trials_per_cpu_second(*system, trials) for system in systems] for _ in range(runs)]
    for (module, sampler, is_stored), rates in zip(systems, zip(*rounds)):
        label = f"{module.__name__}, {sampler}, {'stored' if is_stored else 'memory'}"
        print(f"{label:34} {statistics.median(rates):6.0f} ({min(rates):.0f} to {max(rates):.0f})")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("measure", choices=["importance", "overhead"])
    parser.add_argument("--seeds", type=int, default=10)
    parser.add_argument("--trials", type=int, default=1000)
    parser.add_argument("--runs", type=int, default=3, help="interleaved runs of the overhead")
    arguments = parser.parse_args()
    wallaby.optuna.logging.set_verbosity(wallaby.optuna.logging.WARNING)
    if arguments.measure == "importance":
        importance(arguments.seeds)
    else:
        overhead(arguments.trials, arguments.runs)


if __name__ == "__main__":
    main()
