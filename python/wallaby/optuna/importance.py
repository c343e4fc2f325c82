"""Hyperparameter importance."""

from typing import TYPE_CHECKING, Any, Callable, Optional

from ._frozen import FrozenTrial, TrialState, create_trial
from ._interop import installed, missing_name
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

    `evaluator` is one of Optuna's, to use instead. ValueError if the trials do not determine the shares.
    """
    if evaluator is not None:
        shares = evaluator.evaluate(study, params=params, target=target)
    elif target is None:
        study._require_one_objective("get_param_importances without a target", ValueError)
        shares = study._client.importance(0)
    else:
        retargeted = create_study()
        for trial in study.get_trials(deepcopy=False, states=[TrialState.COMPLETE]):
            stand_in = create_trial(value=float(target(trial)))
            stand_in.params, stand_in.distributions = trial.params, trial.distributions
            retargeted.add_trial(stand_in)
        shares = retargeted._client.importance(0)
    if unknown := sorted(set(params or ()) - shares.keys()):
        raise ValueError(f"no trial has {unknown[0]!r}, expected one of {', '.join(shares)}")
    shares = {name: shares[name] for name in params or shares}
    total = (sum(shares.values()) if normalize else 1) or 1
    return {name: shares[name] / total for name in sorted(shares, key=lambda name: -shares[name])}


def __getattr__(name: str) -> Any:
    if name.endswith("Evaluator") and (optuna := installed()):
        return getattr(optuna.importance, name)
    raise missing_name("optuna.importance", name, "leave out `evaluator`, or install `optuna`")
