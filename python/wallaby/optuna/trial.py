"""Trials: the one that an objective is called with, and finished ones."""

import abc
import copy
import datetime
import warnings
from typing import TYPE_CHECKING, Any, Optional

from .. import dynamic
from ._frozen import (
    BaseTrial,
    FixedTrial,
    FrozenTrial,
    TrialState,
    checked_constraint,
    checked_value,
    create_trial,
)
from ._interop import missing_name
from .distributions import BaseDistribution, CategoricalDistribution
from .samplers import _in_engine, _unwrap

if TYPE_CHECKING:
    from ._adapter import StorageAdapter
    from .study import Study

__all__ = ["BaseTrial", "FixedTrial", "FrozenTrial", "Trial", "TrialState", "create_trial"]


class Trial(BaseTrial, abc.ABC):
    """A running trial of a study."""

    _optuna_class = "trial.Trial"

    def __init__(self, study: "Study", trial_id: int):
        self.study = study
        self.number = self._trial_id = trial_id
        self._relative: Optional[dict[str, Any]] = None

    @property
    def _state(self) -> FrozenTrial:
        return self.study._client.table.trials[self.number]

    @property
    def params(self) -> dict[str, Any]:
        """The hyperparameters suggested so far."""
        return dict(self._state.params)

    @property
    def distributions(self) -> dict[str, BaseDistribution]:
        return dict(self._state.distributions)

    @property
    def user_attrs(self) -> dict[str, Any]:
        return copy.deepcopy(self._state.user_attrs)

    @property
    def system_attrs(self) -> dict[str, Any]:
        return copy.deepcopy(self._state.system_attrs)

    @property
    def constraints(self) -> dict[str, float]:
        return self._state.constraints

    @property
    def datetime_start(self) -> Optional[datetime.datetime]:
        return self._state.datetime_start

    @property
    def storage(self) -> "StorageAdapter":
        """For Optuna's integrations."""
        return self.study._storage

    def report(self, value: float, step: int) -> None:
        """Records an intermediate value, which `should_prune` compares with other trials' at that step."""
        self.study._require_one_objective("trial.report", NotImplementedError)
        try:
            number, step = float(value), int(step)
        except (TypeError, ValueError):
            raise TypeError(f"trial.report got {value!r} at step {step!r}, expected numbers") from None
        if step < 0:
            raise ValueError(f"step is {step}, expected 0 or more")
        if step in self._state.intermediate_values:
            warnings.warn(f"step {step} was reported before; {value} is ignored", stacklevel=2)
        else:
            self.study._client.report(self.number, step, number)

    def should_prune(self) -> bool:
        """The pruner's advice. Raise `TrialPruned` to follow it."""
        self.study._require_one_objective("trial.should_prune", NotImplementedError)
        return bool(self.study.pruner.prune(self.study, self._state))

    def set_user_attr(self, key: str, value: Any) -> None:
        self.study._client.set_attribute(self.number, "user", str(key), value)

    def set_system_attr(self, key: str, value: Any) -> None:
        self.study._client.set_attribute(self.number, "system", key, value)

    def set_constraint(self, key: str, value: float) -> None:
        """The trial is feasible if no constraint is positive."""
        if key in self.constraints:
            warnings.warn(f"constraint {key!r} was set before; {value} is ignored", stacklevel=2)
        else:
            self.set_system_attr(f"constraints:{key}", checked_constraint(key, value))

    def _suggest(self, name: str, distribution: BaseDistribution) -> Any:
        earlier = self._state.distributions.get(name)
        if earlier is None:
            known = self.study._client.table.distributions.get(name, distribution)
            if _kind(known) != _kind(distribution):
                message = f"{name!r} has another type, scale or choices than in an earlier trial"
                warnings.warn(f"{message}; the search goes on, whereas Optuna raises ValueError", stacklevel=3)
            fixed = [checked_value(name, it, distribution) for it in self._chosen(name, distribution)]
            self.study._client.suggest(self.number, name, distribution, fixed)
        elif earlier._to_json() != distribution._to_json():
            message = f"{name!r} was suggested from {earlier} before, and now from {distribution}"
            if type(earlier) is not type(distribution) or isinstance(earlier, CategoricalDistribution):
                raise ValueError(f"{message}; use another name")
            warnings.warn(f"{message}; it keeps its value", stacklevel=3)
        return self._state.params[name]

    def _chosen(self, name: str, distribution: BaseDistribution) -> list[Any]:
        """The value that the user or a sampler in Python chooses; none if that is left to the engine."""
        fixed, sampler = _unwrap(self.study.sampler)
        fixed = {**fixed, **self._state.system_attrs.get("fixed_params", {})}
        if name in fixed:
            return [fixed[name]]
        if _in_engine(sampler) or distribution.single():
            return []
        if self._relative is None:
            space = sampler.infer_relative_search_space(self.study, self._state)
            self._relative = sampler.sample_relative(self.study, self._state, space)
        if name in self._relative and distribution._contains(distribution.to_internal_repr(self._relative[name])):
            return [self._relative[name]]
        return [sampler.sample_independent(self.study, self._state, name, distribution)]


def _kind(distribution: BaseDistribution) -> tuple[Any, ...]:
    return tuple(map(distribution._to_json().get, ("type", "log", "choices")))


# What an objective gets in `wallaby.run`, and on a cluster.
Trial.register(dynamic.Trial)


def __getattr__(name: str) -> Any:
    raise missing_name("optuna.trial", name)
