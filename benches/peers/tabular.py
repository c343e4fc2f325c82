"""Runs whole studies with default settings on tabular benchmarks, beside Optuna's samplers.

    pip install optuna torch scipy
    python3 benches/peers/tabular.py noise DIR --seeds 20

    search       regret after 20 and after 50 trials
    noise        each trial gets one of its configuration's recorded seeds; with and without repeats
    guess        the best configuration of a sibling table as the guess, and one of the worst tenth
    front        two objectives: the share of the hypervolume that is missed
    conditional  define-by-run objectives with branches; needs no tables

DIR is written by benches/make_tables.py. Prints means with their standard errors.
"""

import argparse
import contextlib
import gzip
import io
import math
import random
import statistics
import tempfile
from collections import defaultdict
from pathlib import Path
from typing import Any, Callable, Optional

import numpy as np

import wallaby

Config = dict[str, Any]
Figures = dict[str, list[float]]

# For each kind of table: its unordered hyperparameters, and the sign that makes a result a cost.
KINDS = {"hpolib": ({0, 1, 6}, 1), "hpobench": (set(), -1), "nasbench201": (set(range(6)), -1)}
SAMPLERS = {"tpe": "TPESampler", "gp": "GPSampler", "random": "RandomSampler"}
REPEATS = 12


def lookup(config: Config) -> Any:
    """The recorded costs of a configuration. The table is a file, so that a study need not hash it."""
    table = np.load(config["table"], mmap_mode="r")
    costs = table[tuple(config[f"x{axis}"] for axis in range(table.ndim - 1))]
    return costs[~np.isnan(costs)]


def mean_cost(config: Config) -> float:
    return float(lookup(config).mean())


def noisy_cost(config: Config) -> float:
    return float(random.Random(wallaby.context().seed).choice(list(lookup(config))))


def both_costs(config: Config) -> dict[str, float]:
    return dict(zip(("first", "second"), map(float, lookup(config))))


class Table:
    """Costs by configuration and seed, as regret: 0 for the best mean and 1 for the median."""

    def __init__(self, path: Path, scratch: Path) -> None:
        self.name = path.name.removesuffix(".txt.gz")
        self.kind = self.name.split("-")[0]
        self.unordered, sign = KINDS[self.name.removeprefix("front-").split("-")[0]]
        if self.kind == "front":
            sign = 1
        with gzip.open(path, "rt") as lines:
            rows = sorted(line.split() for line in lines)
        shape = [int(digit) + 1 for digit in rows[-1][0]]
        width = max(map(len, rows))
        padded = [row[1:] + ["nan"] * (width - len(row)) for row in rows]
        self.costs = sign * np.array(padded, float).reshape(*shape, -1)
        means = np.nanmean(self.costs, axis=-1)
        if self.kind in KINDS:
            self.costs = (self.costs - means.min()) / (np.median(means) - means.min())
        self.order = np.argsort(means, axis=None)
        self.file = str(scratch / f"{self.name}.npy")
        np.save(self.file, self.costs)

    def config_at(self, rank: int) -> Config:
        indices = np.unravel_index(self.order[rank], self.costs.shape[:-1])
        return {f"x{axis}": int(index) for axis, index in enumerate(indices)}

    def space(self, guess: Optional[Config] = None) -> Config:
        space: Config = {"table": self.file}
        for axis, size in enumerate(self.costs.shape[:-1]):
            name = f"x{axis}"
            space[name] = dict(values=list(range(size)), ordered=axis not in self.unordered)
            space[name].update({"guess": guess[name]} if guess else {})
        return space

    def suggest(self, trial: Any) -> Config:
        config: Config = {"table": self.file}
        for axis, size in enumerate(self.costs.shape[:-1]):
            if axis in self.unordered:
                config[f"x{axis}"] = trial.suggest_categorical(f"x{axis}", range(size))
            else:
                config[f"x{axis}"] = trial.suggest_int(f"x{axis}", 0, size - 1)
        return config


def run_wallaby(objective: Callable[..., Any], scratch: Path, **arguments: Any) -> wallaby.Study:
    with contextlib.redirect_stdout(io.StringIO()), contextlib.redirect_stderr(io.StringIO()):
        return wallaby.run(objective, slots=1, folder=tempfile.mkdtemp(dir=scratch), **arguments)


def run_optuna(
    objective: Callable[[Any], Any], side: str, seed: int, trials: int, costs: int = 1, first: Any = None
) -> Any:
    import optuna

    optuna.logging.set_verbosity(optuna.logging.ERROR)
    sampler = getattr(optuna.samplers, SAMPLERS[side])(seed=seed)
    study = optuna.create_study(sampler=sampler, directions=["minimize"] * costs)
    if first:
        study.enqueue_trial(first)
    study.optimize(objective, n_trials=trials)
    return study


def noise(table: Table, side: str, seed: int, scratch: Path, figures: Figures) -> None:
    def add(label: str, config: Config, reported: float) -> float:
        true = mean_cost({**config, "table": table.file})
        figures[f"{label}: true regret"].append(true)
        figures[f"{label}: optimism"].append(true - reported)
        return true

    if side != "wallaby":
        draw = random.Random(seed).choice
        study = run_optuna(lambda trial: float(draw(list(lookup(table.suggest(trial))))), side, seed, 50)
        add("plain", study.best_params, study.best_value)
        return
    study_keys = dict(space=table.space(), metric="loss", trials=50, seed=seed)
    best = run_wallaby(noisy_cost, scratch, **study_keys).best
    add("plain", best.config, best.value)
    best = run_wallaby(noisy_cost, scratch, repeats=REPEATS, **study_keys).best
    assert best.repeats is not None
    true = add("repeats", best.config, best.repeats["mean"])
    low, high = best.repeats["interval"] or (math.nan, math.nan)
    figures["repeats: coverage"].append(low <= true <= high)


def regrets(table: Table, side: str, seed: int, scratch: Path, first: Optional[Config] = None) -> list[float]:
    """The regret of each of 50 trials."""
    if side == "wallaby":
        study = run_wallaby(mean_cost, scratch, space=table.space(first), metric="loss", trials=50, seed=seed)
        return list(study.trials.sort_values("trial")["objective"])
    peer = run_optuna(lambda trial: mean_cost(table.suggest(trial)), side, seed, 50, first=first)
    return [trial.value for trial in peer.trials]


def search(table: Table, side: str, seed: int, scratch: Path, figures: Figures) -> None:
    values = regrets(table, side, seed, scratch)
    figures["regret at 20"].append(min(values[:20]))
    figures["regret at 50"].append(min(values))
    figures[f"{table.kind}: regret at 50"].append(min(values))


def guess(table: Table, sibling: Table, side: str, seed: int, scratch: Path, figures: Figures) -> None:
    poor = table.config_at(len(table.order) * (90 + seed % 10) // 100)
    for label, first in {"no guess": None, "good guess": sibling.config_at(0), "bad guess": poor}.items():
        values = regrets(table, side, seed, scratch, first)
        for trials in (8, 20, 50):
            figures[f"{label}: regret at {trials}"].append(min(values[:trials]))


def hypervolume(costs: Any, reference: Any) -> float:
    volume, top = 0.0, reference[1]
    for first, second in sorted(map(tuple, costs)):
        if first < reference[0] and second < top:
            volume, top = volume + (reference[0] - first) * (top - second), second
    return float(volume)


def front(table: Table, side: str, seed: int, scratch: Path, figures: Figures) -> None:
    if side == "wallaby":
        goals = dict(metric=["first", "second"], direction=["minimize"] * 2)
        study = run_wallaby(both_costs, scratch, space=table.space(), trials=60, seed=seed, **goals)
        found = study.trials[["first", "second"]].to_numpy()
    else:
        peer = run_optuna(lambda trial: list(map(float, lookup(table.suggest(trial)))), side, seed, 60, costs=2)
        found = [trial.values for trial in peer.trials]
    costs = table.costs.reshape(-1, 2)
    reference = np.median(costs, axis=0)
    figures["hypervolume missed"].append(1 - hypervolume(found, reference) / hypervolume(costs, reference))


def two_families(trial: Any) -> float:
    """The family with the better optimum is worse on average."""
    if trial.suggest_categorical("family", ["wide", "narrow"]) == "wide":
        return float(0.3 + 0.5 * (trial.suggest_float("c", 0, 1) - 0.4) ** 2)
    a, b = trial.suggest_float("a", 0, 1), trial.suggest_float("b", 0, 1)
    return 1 - math.exp(-30 * ((a - 0.7) ** 2 + (b - 0.2) ** 2))


def network(trial: Any) -> float:
    """A width for each layer, and an optimizer with its own hyperparameters."""
    layers = trial.suggest_int("layers", 1, 4)
    widths = [trial.suggest_int(f"width_{layer}", 8, 512, log=True) for layer in range(layers)]
    cost = 0.15 * abs(layers - 3) + 0.05 * statistics.fmean((math.log2(width) - 7) ** 2 for width in widths)
    rate = math.log10(trial.suggest_float("rate", 1e-5, 1, log=True))
    if trial.suggest_categorical("optimizer", ["adam", "sgd"]) == "adam":
        return float(cost + 0.1 + 0.2 * (rate + 3) ** 2)
    return float(cost + 0.2 * (rate + 1.5) ** 2 + 2 * (trial.suggest_float("momentum", 0, 1) - 0.9) ** 2)


def conditional(side: str, seed: int, scratch: Path, figures: Figures) -> None:
    for objective in (two_families, network):
        if side == "wallaby":
            value = run_wallaby(objective, scratch, trials=50, seed=seed).best.value
        else:
            value = run_optuna(objective, side, seed, 50).best_value
        figures[f"{objective.__name__}: regret"].append(value)


def measure(arguments: argparse.Namespace, scratch: Path) -> Figures:
    paths = sorted(arguments.tables.glob("*.txt.gz")) if arguments.tables else []
    kinds = ["front"] if arguments.measure == "front" else KINDS
    tables = [Table(path, scratch) for path in paths if path.name.split("-")[0] in kinds]
    figures: Figures = defaultdict(list)
    for seed in range(arguments.seeds):
        if arguments.measure == "conditional":
            conditional(arguments.side, seed, scratch, figures)
            continue
        for index, table in enumerate(tables):
            own_seed = seed * len(tables) + index
            if arguments.measure == "guess":
                siblings = [other for other in tables if other.kind == table.kind and other is not table]
                guess(table, siblings[seed % len(siblings)], arguments.side, own_seed, scratch, figures)
            else:
                one_study = {"search": search, "noise": noise, "front": front}[arguments.measure]
                one_study(table, arguments.side, own_seed, scratch, figures)
    return figures


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("measure", choices=["search", "noise", "guess", "front", "conditional"])
    parser.add_argument("tables", type=Path, nargs="?")
    parser.add_argument("--side", choices=["wallaby", *SAMPLERS], default="wallaby", help="or Optuna's sampler")
    parser.add_argument("--seeds", type=int, default=30, help="studies for each table")
    arguments = parser.parse_args()
    with tempfile.TemporaryDirectory() as scratch:
        figures = measure(arguments, Path(scratch))
    for label, values in figures.items():
        error = statistics.stdev(map(float, values)) / math.sqrt(len(values))
        print(f"{arguments.side:8} {label:30} {statistics.fmean(values):7.3f} ± {error:.3f}  n = {len(values)}")


if __name__ == "__main__":
    main()
