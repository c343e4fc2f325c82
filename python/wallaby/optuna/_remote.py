"""A trial of `optimize(cluster=…)`. It runs the study's own pruner, on what the leader knows of the others."""

import datetime
import json
import math
import time
import types
from collections.abc import Sequence
from typing import Any, Optional

from .. import dynamic, programs
from ._frozen import FrozenTrial, StudyDirection, TrialState
from ._json import to_json
from .distributions import BaseDistribution, CategoricalDistribution, _from_json
from .pruners import BasePruner, NopPruner
from .trial import Trial

#: The attribute with all of a trial that its epochs lack.
RECORD = "wallaby:trial"

#: `PRUNER_STATE` in core/src/engine/peers.rs.
PRUNER_STATE = "wallaby:pruner"

# Marks a trial that is complete for a pruner, although the cluster fails it.
_INFINITE = "infinite"

_NOT_FINITE_MAX = 500


def describe(study: Any, numbers: list[int], waiting: Sequence[FrozenTrial]) -> str:
    """What `evaluate` needs to know of the study. `numbers` are those that the new trials will have in it."""
    earlier = [
        [it.number, it.state, list(it.intermediate_values.items()), _rungs(it)]
        for it in study._client.table.trials
    ]
    enqueued = [[it.user_attrs, it.system_attrs] for it in waiting]
    for entry in enqueued:
        entry[1] = {"fixed_params": {k: dynamic.labels_of([it])[0] for k, it in entry[1]["fixed_params"].items()}}
    # With the id, another study never collects these trials as its own.
    return to_json(
        [study._study_id, study.study_name, study.directions, study.user_attrs, numbers, enqueued, earlier]
    )[0]


def evaluate(objective: Any, pruner: BasePruner, description: str, trial: dynamic.Trial) -> Any:
    study = _Study(trial, pruner, description)
    began, result = time.time(), None
    try:
        result = objective(_Trial(study, study.own.number))  # type: ignore[arg-type]
        return result
    finally:
        study.record(began, result)


def _rungs(trial: FrozenTrial) -> dict[str, float]:
    return {key: it for key, it in trial.system_attrs.items() if key.startswith("completed_rung_")}


def _frozen(number: int, state: int, reports: Any, attributes: dict[str, Any]) -> FrozenTrial:
    curve = {int(step): value for step, value in reports}
    return FrozenTrial(number, TrialState(state), None, None, None, {}, {}, {}, attributes, curve, number)


class _Trial(Trial):
    study: Any

    @property
    def _state(self) -> FrozenTrial:
        own: FrozenTrial = self.study.own
        return own

    def _chosen(self, name: str, distribution: BaseDistribution) -> list[Any]:
        fixed = self._state.system_attrs.get("fixed_params", {})
        return [fixed[name]] if name in fixed else []

    def should_prune(self) -> bool:
        values = list(self._state.intermediate_values.values())
        if isinstance(self.study.pruner, NopPruner):
            return super().should_prune()
        if values and not math.isfinite(values[-1]):
            programs.warn("with cluster=, a report that is not finite prunes its trial at once")
            return True
        self.study.update()
        return super().should_prune()

    def set_constraint(self, key: str, value: float) -> None:
        raise NotImplementedError("a constraint is not supported with cluster=: use wallaby.optuna.WallabySampler")


class _Study:
    """Stands in for the study and its client, as far as a trial and a pruner use them."""

    # Optuna's Lightning callback checks whether this is a database.
    _storage = None

    def __init__(self, trial: dynamic.Trial, pruner: BasePruner, description: str):
        _, self.study_name, directions, self.user_attrs, self._numbers, enqueued, earlier = json.loads(description)
        self.directions = list(map(StudyDirection, directions))
        self.direction, self.pruner, self._client, self._trial = self.directions[0], pruner, self, trial
        self.own = _frozen(self._numbers[trial.number], TrialState.RUNNING, (), {})
        self.own.datetime_start = datetime.datetime.now()
        if trial.number < len(enqueued):
            self.own.user_attrs, self.own.system_attrs = enqueued[trial.number]
        self._known = [self.own, *(_frozen(*it) for it in earlier)]
        self.table = types.SimpleNamespace(trials=self._known, distributions={})
        programs.store({PRUNER_STATE: {}})

    def update(self) -> None:
        """After a restart, the reports that are repeated have no peers: they did not prune the first time."""
        peers = json.loads(programs.exchange("peers", {}) or "null")
        if not peers and self.own.intermediate_values:
            programs.warn("the cluster's leader sends no other trials to the pruner: upgrade all nodes")
        if not peers or peers["step"] != self.own.last_step:
            self.table.trials = [self.own]
            return
        self.table.trials = list(self._known)
        for it in peers["trials"]:
            rungs = {key: float(value) for key, value in (json.loads(it["state"] or "{}") or {}).items()}
            state = TrialState.COMPLETE if it["is_completed"] or _INFINITE in rungs else TrialState.RUNNING
            self.table.trials.append(_frozen(self._numbers[it["trial"]], state, it["reports"], rungs))

    def suggest(self, number: int, name: str, distribution: Any, fixed: list[Any]) -> None:
        if isinstance(distribution, CategoricalDistribution):
            value = self._trial.suggest_categorical(name, distribution.choices)
        else:
            value = getattr(self._trial, f"suggest_{distribution._to_json()['type']}")(name, **vars(distribution))
        self.own.params[name], self.own.distributions[name] = fixed[0] if fixed else value, distribution

    def report(self, number: int, step: int, value: float) -> None:
        self.own.intermediate_values[step] = value
        if math.isfinite(value):
            programs.report(value=value, step=step)

    def set_attribute(self, number: int, kind: str, key: str, value: Any) -> None:
        getattr(self.own, f"{kind}_attrs")[key] = value
        if kind == "system":
            programs.store({PRUNER_STATE: _rungs(self.own)})
        else:
            # As a text, since the cluster's tables have no dicts, no NaN and no None.
            programs.store({key: to_json(value)[0]})

    def record(self, began: float, result: Optional[Any]) -> None:
        own = self.own
        params = {name: [it._to_json(), own.params[name]] for name, it in own.distributions.items()}
        for name, entry in params.items():
            entry[1] = own.distributions[name].to_internal_repr(entry[1]) if "choices" in entry[0] else entry[1]
        others = [it for it in own.intermediate_values.items() if not math.isfinite(it[1])]
        if len(others) > _NOT_FINITE_MAX:
            programs.warn(f"with cluster=, a trial keeps only {_NOT_FINITE_MAX} reports that are not finite")
        record = [began, time.time(), params, others[:_NOT_FINITE_MAX], own.system_attrs, result]
        if math.isinf(programs.number(result) or 0):
            programs.store({PRUNER_STATE: {**_rungs(own), _INFINITE: 1}})
        programs.store({RECORD: to_json(record)[0], **{key: to_json(it)[0] for key, it in own.user_attrs.items()}})

    def _require_one_objective(self, what: str, kind: type[Exception]) -> None:
        if len(self.directions) > 1:
            raise kind(f"{what} is for a study of one objective")

    def __getattr__(self, name: str) -> Any:
        raise AttributeError(f"trial.study has no {name!r} with cluster=: use wallaby.optuna.WallabySampler")


def apply_record(trial: FrozenTrial) -> Any:
    """Completes a trial of the cluster's study, and returns what its objective has returned."""
    trial.user_attrs.pop(PRUNER_STATE, None)
    trial.user_attrs = {key: _decoded(it) for key, it in trial.user_attrs.items()}
    if not (record := trial.user_attrs.pop(RECORD, None)):
        # Its process was killed. The cluster's table also has None for what it never asked for.
        for name in [name for name, it in trial.params.items() if it is None]:
            del trial.params[name], trial.distributions[name]
        return None
    began, ended, params, others, system_attrs, result = record
    trial.datetime_start, trial.datetime_complete = map(datetime.datetime.fromtimestamp, (began, ended))
    trial.distributions = {name: _from_json(it[0]) for name, it in params.items()}
    trial.params = {name: trial.distributions[name].to_external_repr(it[1]) for name, it in params.items()}
    trial.intermediate_values.update(others)
    trial.system_attrs.update(system_attrs)
    return result


def _decoded(attribute: Any) -> Any:
    """One from a returned dict is not encoded."""
    try:
        return json.loads(attribute)
    except (TypeError, ValueError):
        return attribute
