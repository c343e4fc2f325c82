"""Pruners. They compare trials by `step`, as Optuna's do, and only advise: the objective ends its trial."""

import importlib
import math
import warnings
import zlib
from collections.abc import Iterable
from typing import TYPE_CHECKING, Any, Optional, Union

from ._frozen import FrozenTrial, StudyDirection, TrialState
from ._interop import missing_name

if TYPE_CHECKING:
    from .study import Study

__all__ = [
    "BasePruner",
    "HyperbandPruner",
    "MedianPruner",
    "NopPruner",
    "PatientPruner",
    "PercentilePruner",
    "SuccessiveHalvingPruner",
    "ThresholdPruner",
    "WilcoxonPruner",
]


class BasePruner:
    """Optuna's interface for pruners of your own."""

    def prune(self, study: "Study", trial: FrozenTrial) -> bool:
        raise NotImplementedError


def _at_least(minimum: float, **arguments: float) -> None:
    for name, value in arguments.items():
        if value < minimum:
            raise ValueError(f"{name} is {value}, expected at least {minimum}")


def _cost(study: "Study", value: float) -> float:
    return -value if study.direction == StudyDirection.MAXIMIZE else value


def _lowest_cost(study: "Study", values: Iterable[float]) -> float:
    """NaN if all are."""
    return min((_cost(study, value) for value in values if not math.isnan(value)), default=math.nan)


def _completed(study: "Study") -> list[FrozenTrial]:
    return [trial for trial in study._client.table.trials if trial.state == TrialState.COMPLETE]


def _due_step(trial: FrozenTrial, warmup: int, interval: int) -> Optional[int]:
    """Its last step, if that is the first one reported in its interval after the warm-up."""
    step = trial.last_step
    if step is None or step < warmup:
        return None
    start = step - (step - warmup) % interval
    return None if any(earlier in trial.intermediate_values for earlier in range(start, step)) else step


class NopPruner(BasePruner):
    """Never prunes."""

    def prune(self, study: "Study", trial: FrozenTrial) -> bool:
        return False


class PercentilePruner(BasePruner):
    """Keeps a trial whose best value so far is within the top `percentile` of completed trials at its step."""

    def __init__(
        self,
        percentile: float,
        n_startup_trials: int = 5,
        n_warmup_steps: int = 0,
        interval_steps: int = 1,
        *,
        n_min_trials: int = 1,
    ):
        if not 0 <= percentile <= 100:
            raise ValueError(f"percentile is {percentile}, expected 0 to 100")
        _at_least(0, n_startup_trials=n_startup_trials, n_warmup_steps=n_warmup_steps)
        _at_least(1, interval_steps=interval_steps, n_min_trials=n_min_trials)
        self._share, self._startup, self._min_trials = percentile / 100, n_startup_trials, n_min_trials
        self._warmup, self._interval = n_warmup_steps, interval_steps

    def prune(self, study: "Study", trial: FrozenTrial) -> bool:
        step, completed = _due_step(trial, self._warmup, self._interval), _completed(study)
        if step is None or len(completed) < max(self._startup, 1):
            return False
        own = _lowest_cost(study, trial.intermediate_values.values())
        values = [other.intermediate_values[step] for other in completed if step in other.intermediate_values]
        costs = sorted(_cost(study, value) for value in values if not math.isnan(value))
        if math.isnan(own) or len(values) < self._min_trials or not costs:
            return math.isnan(own)
        position = self._share * (len(costs) - 1)
        below, above = costs[math.floor(position)], costs[math.ceil(position)]
        return own > below + position % 1 * (above - below)


class MedianPruner(PercentilePruner):
    """Prunes a trial whose best value so far is worse than the median of completed trials at its step."""

    def __init__(
        self, n_startup_trials: int = 5, n_warmup_steps: int = 0, interval_steps: int = 1, *, n_min_trials: int = 1
    ):
        super().__init__(50, n_startup_trials, n_warmup_steps, interval_steps, n_min_trials=n_min_trials)


class ThresholdPruner(BasePruner):
    """Prunes a trial whose last value is NaN, or outside the bounds."""

    def __init__(
        self,
        lower: Optional[float] = None,
        upper: Optional[float] = None,
        n_warmup_steps: int = 0,
        interval_steps: int = 1,
    ):
        if lower is None and upper is None:
            raise TypeError("expected lower, upper or both")
        self._lower = -math.inf if lower is None else float(lower)
        self._upper = math.inf if upper is None else float(upper)
        _at_least(self._lower, upper=self._upper)
        _at_least(0, n_warmup_steps=n_warmup_steps)
        _at_least(1, interval_steps=interval_steps)
        self._warmup, self._interval = n_warmup_steps, interval_steps

    def prune(self, study: "Study", trial: FrozenTrial) -> bool:
        step = _due_step(trial, self._warmup, self._interval)
        return step is not None and not self._lower <= trial.intermediate_values[step] <= self._upper


class PatientPruner(BasePruner):
    """Asks `wrapped_pruner`, or prunes without one, only after more than `patience` worse reports."""

    def __init__(self, wrapped_pruner: Optional[BasePruner], patience: int, min_delta: float = 0.0):
        _at_least(0, patience=patience, min_delta=min_delta)
        self._wrapped, self._recent, self._min_delta = wrapped_pruner, patience + 1, min_delta

    def prune(self, study: "Study", trial: FrozenTrial) -> bool:
        values = [value for _, value in sorted(trial.intermediate_values.items())]
        earlier, recent = values[: -self._recent], values[-self._recent :]
        has_stalled = _lowest_cost(study, earlier) + self._min_delta < _lowest_cost(study, recent)
        return has_stalled and (self._wrapped is None or self._wrapped.prune(study, trial))


class SuccessiveHalvingPruner(BasePruner):
    """ASHA: at each rung, one in `reduction_factor` of the trials that have reached it continues."""

    def __init__(
        self,
        min_resource: Union[str, int] = "auto",
        reduction_factor: int = 4,
        min_early_stopping_rate: int = 0,
        bootstrap_count: int = 0,
    ):
        self._min_resource = _resource("min_resource", min_resource, bootstrap_count)
        _at_least(2, reduction_factor=reduction_factor)
        _at_least(0, min_early_stopping_rate=min_early_stopping_rate, bootstrap_count=bootstrap_count)
        self._eta, self._skipped, self._bootstrap = reduction_factor, min_early_stopping_rate, bootstrap_count

    def prune(self, study: "Study", trial: FrozenTrial) -> bool:
        if self._min_resource is None and (longest := _longest_step(study)) is not None:
            self._min_resource = max(1, longest // 100)
        return self._fails_a_rung(study, trial, study._client.table.trials)

    def _fails_a_rung(self, study: "Study", trial: FrozenTrial, rivals: list[FrozenTrial]) -> bool:
        step, rung = trial.last_step, 0
        while step is not None and self._min_resource and step >= self._step_of(rung):
            key, rung = f"completed_rung_{rung}", rung + 1
            if key in trial.system_attrs:
                continue
            value = trial.intermediate_values[step]
            if math.isnan(value):
                return True
            study._client.set_attribute(trial.number, "system", key, value)
            costs = [_cost(study, other.system_attrs[key]) for other in rivals if key in other.system_attrs]
            ahead = sum(cost < _cost(study, value) for cost in costs)
            if len(costs) <= self._bootstrap or ahead >= max(1, len(costs) // self._eta):
                return True
        return False

    def _step_of(self, rung: int) -> int:
        return int((self._min_resource or 1) * self._eta ** (self._skipped + rung))


def _resource(name: str, resource: Union[str, int], bootstrap_count: int) -> Optional[int]:
    if resource == "auto" and not bootstrap_count:
        return None
    if isinstance(resource, str) or resource < 1:
        raise ValueError(f"{name} is {resource!r}, expected at least 1, or 'auto' without bootstrap_count")
    return resource


def _longest_step(study: "Study") -> Optional[int]:
    return max((step for trial in _completed(study) if (step := trial.last_step) is not None), default=None)


class HyperbandPruner(BasePruner):
    """Successive halving in brackets with different first rungs. Study name and trial number choose one."""

    def __init__(
        self,
        min_resource: int = 1,
        max_resource: Union[str, int] = "auto",
        reduction_factor: int = 3,
        bootstrap_count: int = 0,
    ):
        self._max_resource = _resource("max_resource", max_resource, bootstrap_count)
        _at_least(1, min_resource=min_resource)
        _at_least(2, reduction_factor=reduction_factor)
        self._min_resource, self._eta, self._bootstrap = min_resource, reduction_factor, bootstrap_count

    def prune(self, study: "Study", trial: FrozenTrial) -> bool:
        if self._max_resource is None:
            if (longest := _longest_step(study)) is None:
                return False
            self._max_resource = longest + 1
        count = 1
        while self._min_resource * self._eta**count <= self._max_resource:
            count += 1
        # Li et al., "Hyperband", JMLR 2018: a bracket with more rungs starts more trials.
        sizes = [math.ceil(count * self._eta ** (rungs - 1) / rungs) for rungs in range(count, 0, -1)]
        tickets = [bracket for bracket, size in enumerate(sizes) for _ in range(size)]

        def bracket_of(member: FrozenTrial) -> int:
            return tickets[zlib.crc32(f"{study.study_name}_{member.number}".encode()) % len(tickets)]

        bracket = bracket_of(trial)
        halving = SuccessiveHalvingPruner(self._min_resource, self._eta, bracket, self._bootstrap)
        rivals = [other for other in study._client.table.trials if bracket_of(other) == bracket]
        return halving._fails_a_rung(study, trial, rivals)


class WilcoxonPruner(BasePruner):
    """For steps that are problem instances: a signed-rank test against the best trial. Needs SciPy."""

    def __init__(self, *, p_threshold: float = 0.1, n_startup_steps: int = 2):
        if not 0 <= p_threshold <= 1:
            raise ValueError(f"p_threshold is {p_threshold}, expected 0 to 1")
        _at_least(0, n_startup_steps=n_startup_steps)
        importlib.import_module("scipy.stats")
        self._p_threshold, self._min_steps = p_threshold, max(2, n_startup_steps)

    def prune(self, study: "Study", trial: FrozenTrial) -> bool:
        best = study._client.table.best
        own, rival = (
            {step: _cost(study, value) for step, value in it.intermediate_values.items()} if it else {}
            for it in (trial, best)
        )
        gaps = [own[step] - rival[step] for step in sorted(own.keys() & rival.keys())]
        if not all(map(math.isfinite, [*own.values(), *rival.values()])):
            warnings.warn("a report of this trial or the best is not finite, so it is not pruned", stacklevel=3)
            return False
        if best and len(gaps) < len(own):
            warnings.warn("the best trial lacks some steps of this one, which are ignored", stacklevel=3)
        if len(gaps) < self._min_steps:
            return False
        test = importlib.import_module("scipy.stats").wilcoxon(gaps, alternative="greater", zero_method="zsplit")
        # Scripts return the mean of a pruned trial, so that must not beat the best.
        return bool(
            test.pvalue < self._p_threshold and sum(own.values()) / len(own) > sum(rival.values()) / len(rival)
        )


def __getattr__(name: str) -> Any:
    raise missing_name("optuna.pruners", name, f"use one of {', '.join(__all__[1:])}")
