"""Compares regret at equal elapsed time with Optuna's and Syne Tune's, on learning curves in virtual time.

    pip install optuna torch scipy greenlet syne-tune huggingface-hub scikit-learn xgboost
    python3 benches/peers/parallel.py target/release/wallaby DIR --problem lcbench

DIR holds the tables of benches/make_curves.py and benches/make_tables.py. Time is counted in epochs of mean
duration. Where a table has no durations, they differ up to fourfold between trials. Proposals take no time, and
a worker starts its next trial at once. Prints the mean regret and its standard error. Wallaby runs
benches/default.toml with each time limit. CQR refits its model for every trial, so one study takes minutes.
"""

import argparse
import datetime
import heapq
import itertools
import json
import logging
import math
import statistics
import subprocess
import warnings
from collections.abc import Callable
from pathlib import Path
from typing import Any

import numpy as np
import optuna
from pruning import PRUNERS, Curves, read_curves

DEFAULT_STUDY = Path(__file__).parent.parent / "default.toml"


class OptunaSearch:
    def __init__(self, sampler: str, pruner: str, table: Curves, seed: int) -> None:
        samplers: dict[str, Callable[[], Any]] = {
            "tpe": lambda: optuna.samplers.TPESampler(seed=seed, constant_liar=True),
            "gp": lambda: optuna.samplers.GPSampler(seed=seed),
        }
        self.study = optuna.create_study(
            study_name=str(seed), sampler=samplers[sampler](), pruner=PRUNERS[pruner]()
        )
        self.table = table

    def ask(self) -> tuple[Any, list[float]]:
        trial = self.study.ask()
        return trial, [trial.suggest_float(f"x{axis}", 0, 1) for axis in range(self.table.quantiles.shape[1])]

    def continues(self, trial: Any, losses: list[float]) -> bool:
        trial.report(losses[-1], len(losses))
        if len(losses) == self.table.epochs:
            self.study.tell(trial, min(losses))
        elif trial.should_prune():
            self.study.tell(trial, state=optuna.trial.TrialState.PRUNED)
        else:
            return True
        return False

    def fail(self, trial: Any) -> None:
        self.study.tell(trial, state=optuna.trial.TrialState.FAIL)


class SyneTuneSearch:
    def __init__(self, name: str, table: Curves, seed: int) -> None:
        from syne_tune import config_space
        from syne_tune.optimizer import baselines

        self.space = {f"x{axis}": config_space.uniform(0, 1) for axis in range(table.quantiles.shape[1])}
        scheduler = getattr(baselines, name)
        self.scheduler = scheduler(
            self.space, metric="loss", time_attr="epoch", max_t=table.epochs, random_seed=seed
        )
        self.numbers = itertools.count()

    def ask(self) -> tuple[Any, list[float]]:
        from syne_tune.backend.trial_status import Trial

        trial = Trial(next(self.numbers), self.scheduler.suggest().config, datetime.datetime.now(datetime.UTC))
        self.scheduler.on_trial_add(trial)
        return trial, [trial.config[name] for name in self.space]

    def continues(self, trial: Any, losses: list[float]) -> bool:
        return bool(
            self.scheduler.on_trial_result(trial, {"loss": losses[-1], "epoch": len(losses)}) == "CONTINUE"
        )

    def fail(self, trial: Any) -> None:
        self.scheduler.on_trial_error(trial)


def regrets(peer: str, table: Curves, slots: int, times: list[int], seed: int) -> list[float]:
    """One study's regret at each of these times. No peer plans for a deadline, so one run serves for all."""
    sampler, _, pruner = peer.partition("+")
    search = OptunaSearch(sampler, pruner, table, seed) if pruner else SyneTuneSearch(peer, table, seed)
    used = np.zeros(len(table.losses), dtype=bool)
    running: list[tuple[float, int, int, float, Any]] = []
    seen: list[tuple[float, float]] = []
    now = 0.0
    while True:
        while len(running) < slots and not used.all():
            trial, point = search.ask()
            uneven = 0.4 + 1.2 * (int(used.sum()) * 0x9E3779B9 % 2**32) / 2**32
            row = table.take(point, used)
            duration = table.durations[row] if table.durations else uneven
            heapq.heappush(running, (now + duration, row, 1, duration, trial))
        if not running or running[0][0] > max(times):
            return [table.normalised(min(loss for at, loss in seen if at <= time)) for time in times]
        now, row, epoch, duration, trial = heapq.heappop(running)
        losses = table.losses[row][:epoch]
        if len(losses) < epoch:
            search.fail(trial)
            continue
        seen.append((now, losses[-1]))
        if search.continues(trial, losses):
            heapq.heappush(running, (now + duration, row, epoch + 1, duration, trial))


def measure(peer: str, tables: list[Curves], slots: int, args: argparse.Namespace) -> list[str]:
    """A cell for each time."""
    if peer != "wallaby":
        runs = [regrets(peer, table, slots, args.times, seed) for seed, table in enumerate(tables * args.seeds)]
        columns = zip(*runs, strict=True)
        return [f"{statistics.fmean(it):.3f} ± {statistics.stdev(it) / math.sqrt(len(it)):.3f}" for it in columns]
    command = [args.wallaby, "bench", "search", "--json", f"--tables={args.tables}", f"--problem={args.problem}"]
    command += [f"--slots={slots}", f"--seeds={args.seeds}", "--unevenness=4", f"--study={DEFAULT_STUDY}"]
    rows = [json.loads(subprocess.check_output([*command, f"--wall-clock={time}"]))[0] for time in args.times]
    return [f"{row['regret']['mean']:.3f} ± {row['regret_error']:.3f} ({row['idle']:.0%} idle)" for row in rows]


def main() -> None:
    peers = ["wallaby", "ASHA", "ASHACQR", *(f"{it}+{pruner}" for it in ("tpe", "gp") for pruner in PRUNERS)]
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("wallaby", help="the program, for example target/release/wallaby")
    parser.add_argument("tables", type=Path)
    parser.add_argument("--problem", default="lcbench", help="only tables whose name contains this")
    parser.add_argument("--peers", nargs="+", choices=peers, default=peers)
    parser.add_argument("--slots", nargs="+", type=int, default=[1, 8, 32])
    parser.add_argument("--times", nargs="+", type=int, default=[50, 100], help="in epochs of mean duration")
    parser.add_argument("--seeds", type=int, default=4, help="studies on each table")
    args = parser.parse_args()
    logging.disable(logging.WARNING)
    warnings.simplefilter("ignore")
    tables = read_curves(args.tables, args.problem)
    print(f"{args.problem}: {len(tables) * args.seeds} studies, regret at the times {args.times}")
    for slots, peer in itertools.product(args.slots, args.peers):
        print(f"{slots:3} slots  {peer:14}", *measure(peer, tables, slots, args), sep="  ", flush=True)


if __name__ == "__main__":
    main()
