"""Hyperparameter importance."""

import bisect
import collections
import math
import statistics
import warnings
from typing import TYPE_CHECKING, Any, Callable, Optional

from ._frozen import FrozenTrial, TrialState, create_trial
from ._interop import borrowed
from .study import create_study

if TYPE_CHECKING:
    from .study import Study

__all__ = ["get_param_importances"]


def get_param_importances(
    study: "Study",
    *,
    evaluator: Any = None,
    params: Optional[list[str]] = None,
    target: Optional[Callable[[FrozenTrial], float]] = None,
    normalize: bool = True,
) -> dict[str, float]:
    """Each hyperparameter's share of the objective's variance over the whole space, largest first.

    `evaluator` is one of Optuna's, to use instead. A warning says if the trials do not determine the shares.
    """
    if evaluator is not None:
        shares = evaluator.evaluate(study, params=params, target=target)
    elif target is None:
        study._require_one_objective("get_param_importances without a target", ValueError)
        shares = _shares(study)
    else:
        retargeted = create_study()
        for trial in study.get_trials(deepcopy=False, states=[TrialState.COMPLETE]):
            stand_in = create_trial(value=float(target(trial)))
            stand_in.params, stand_in.distributions = trial.params, trial.distributions
            retargeted.add_trial(stand_in)
        shares = _shares(retargeted)
    if unknown := sorted(set(params or ()) - shares.keys()):
        raise ValueError(f"no trial has {unknown[0]!r}, expected one of {', '.join(shares)}")
    shares = {name: shares[name] for name in params or shares}
    if normalize and not any(shares.values()):
        shares = dict.fromkeys(shares, 1.0)
    total = (sum(shares.values()) if normalize else 1) or 1
    return {name: shares[name] / total for name in sorted(shares, key=lambda name: -shares[name])}


def _shares(study: "Study") -> dict[str, float]:
    trials = study.get_trials(deepcopy=False, states=[TrialState.COMPLETE])
    try:
        return study._client.importance(0)
    except ValueError as problem:
        if not trials:
            raise
        warnings.warn(f"the importances are uncertain, and only rough main effects: {problem}", stacklevel=3)
    trials = [it for it in trials if math.isfinite(it.value or 0)]
    return {name: _main_effect(name, trials) for name in sorted({name for it in trials for name in it.params})}


def _main_effect(name: str, trials: list[FrozenTrial]) -> float:
    """The share of the variance that lies between the choices of a hyperparameter, or between its terciles."""
    total = len(trials) * statistics.pvariance([it.value or 0 for it in trials])
    trials = [it for it in trials if name in it.params]
    places = [it.distributions[name].to_internal_repr(it.params[name]) for it in trials]
    order, groups = sorted(places), collections.defaultdict(list)
    for trial, place in zip(trials, places):
        is_choice = hasattr(trial.distributions[name], "choices")
        groups[place if is_choice else 3 * bisect.bisect_left(order, place) // len(order)].append(trial.value or 0)
    mean = statistics.fmean(it.value or 0 for it in trials)
    return sum(len(it) * (statistics.fmean(it) - mean) ** 2 for it in groups.values()) / (total or 1)


def __getattr__(name: str) -> Any:
    return borrowed("importance", name)
