"""Moves trials between a study of `wallaby.run`, one of `wallaby.optuna`, and one of Optuna itself."""

import dataclasses
import json
import math
from typing import TYPE_CHECKING, Any, Optional

from ._frozen import FrozenTrial, TrialState, create_trial
from ._interop import require
from ._json import to_json
from .distributions import BaseDistribution, CategoricalDistribution, _choices_of, _from_json, _hashable

if TYPE_CHECKING:
    import wallaby

METRIC_NAMES = "study:metric_names"


@dataclasses.dataclass
class Results:
    """A study as plain data."""

    name: str
    directions: list[str]
    trials: list[FrozenTrial]
    user_attrs: dict[str, Any]
    system_attrs: dict[str, Any]


def results_of_run(study: "wallaby.Study", by_step: bool = False) -> Results:
    """Intermediate values are by epoch, from 1, or else by the `step` that was reported with them."""
    about = json.loads(study._ask("show", "--json"))
    metrics, directions = (list(column) for column in zip(*about["objectives"]))
    space = {name: _from_json(domain) for name, domain in about["space"].items()}
    curves: dict[int, dict[int, float]] = {}
    for row in study._epoch_rows():
        if row.get(metrics[0]) is not None and (step := row.get("step" if by_step else "epoch")) is not None:
            curves.setdefault(row["trial"], {})[int(step)] = row[metrics[0]]
    rows = sorted(json.loads(study._ask("trials", "--json")), key=lambda row: row["trial"])
    has_limits = bool(about["document"].get("objective", {}).get("limits"))
    trials = []
    for row in rows:
        is_winner = not by_step and row["trial"] == (about["best"] or {}).get("trial")
        trial = _trial_of(row, metrics, space, is_winner)
        curve = curves.get(row["trial"], {})
        trial.intermediate_values = (
            curve if by_step or len(curve) > 1 or trial.state != TrialState.COMPLETE else {}
        )
        if has_limits and trial.state == TrialState.COMPLETE:
            trial.system_attrs["constraints"] = [float(row["objective"] is None)]
        trials.append(trial)
    return Results(about["study"], directions, trials, {}, {METRIC_NAMES: metrics})


def _trial_of(
    row: dict[str, Any], metrics: list[str], space: dict[str, BaseDistribution], is_winner: bool
) -> FrozenTrial:
    # A metric that is named like one of Wallaby's own columns has a prefix.
    values = [row.get(f"metric.{metric}", row.get(metric)) for metric in metrics]
    if row["end"] == "unfinished":
        state = TrialState.RUNNING
    elif row["end"] == "failed" or row.get("excluded") or None in values:
        state = TrialState.PRUNED if row["end"] == "stopped" and not row.get("excluded") else TrialState.FAIL
    else:
        # Optuna ranks only complete trials.
        state = TrialState.COMPLETE if row["end"] == "completed" or is_winner else TrialState.PRUNED
    trial = create_trial(state=TrialState.FAIL)
    trial.number, trial.state = row["trial"], state
    trial.datetime_complete = trial.datetime_complete if state.is_finished() else None
    if state in (TrialState.COMPLETE, TrialState.PRUNED) and None not in values:
        trial.values = [float(value or 0) for value in values]
    for name, distribution in space.items():
        value = _hashable(row.get(f"config.{name}"))
        choices = getattr(distribution, "choices", None)
        if value is not None if choices is None else value in choices:
            trial.params[name], trial.distributions[name] = value, distribution
    attributes = ((name.partition("."), value) for name, value in row.items() if value is not None)
    trial.user_attrs = {name: value for (kind, _, name), value in attributes if kind == "attribute"}
    if row["failure"]:
        trial.system_attrs["fail_reason"] = row["failure"]
    return trial


def to_optuna(results: Results, storage: Any, name: Optional[str]) -> Any:
    optuna = require("to_optuna")
    # `intercept` may have replaced `optuna.create_study`.
    study = optuna.study.create_study(
        storage=storage, study_name=name or results.name, directions=results.directions
    )

    def storable(attributes: dict[str, Any]) -> dict[str, Any]:
        return attributes if storage is None else dict(json.loads(to_json(attributes)[0]))

    for key, value in storable(results.user_attrs).items():
        study.set_user_attr(key, value)
    for key, value in storable(results.system_attrs).items():
        study._storage.set_study_system_attr(study._study_id, key, value)
    for trial in results.trials:
        theirs = _optuna_trial(optuna, trial)
        theirs.user_attrs, theirs.system_attrs = storable(trial.user_attrs), storable(trial.system_attrs)
        study.add_trial(theirs)
    return study


def _optuna_trial(optuna: Any, trial: FrozenTrial) -> Any:
    params, distributions = dict(trial.params), {}
    for name, ours in trial.distributions.items():
        fields = dict(vars(ours))
        if isinstance(ours, CategoricalDistribution):
            fields["choices"] = [_storable(label) for label in _choices_of(ours._to_json())]
            params[name] = fields["choices"][ours.to_internal_repr(params[name])]
        elif not ours._contains(params[name]):
            # Optuna accepts such a value from `enqueue_trial`, but not from `add_trial`.
            fields.update(low=min(fields["low"], params[name]), high=max(fields["high"], params[name]))
            fields.update(log=fields["log"] and fields["low"] > 0)
            del fields["step"]
        distributions[name] = getattr(optuna.distributions, type(ours).__name__)(**fields)
    values = trial.values if trial.values and not any(map(math.isnan, trial.values)) else None
    times = (trial.datetime_start, trial.datetime_complete)
    attributes = (trial.user_attrs, trial.system_attrs, trial.intermediate_values)
    state = optuna.trial.TrialState(trial.state)
    return optuna.trial.FrozenTrial(
        trial.number, state, None, *times, params, distributions, *attributes, -1, values=values
    )


def _storable(label: Any) -> Any:
    return json.dumps(label) if isinstance(label, list) else label
