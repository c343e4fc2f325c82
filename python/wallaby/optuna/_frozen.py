"""Trials as plain data."""

import copy
import datetime
import enum
import math
import warnings
from collections.abc import Sequence
from typing import Any, Optional, TypeVar

from ..dynamic import ObjectiveTrial
from ._interop import LookAlike, shared
from .distributions import (
    BaseDistribution,
    CategoricalDistribution,
    FloatDistribution,
    IntDistribution,
    _adopt,
)

_Choice = TypeVar("_Choice")


class _Enum(enum.IntEnum):
    def __repr__(self) -> str:
        return f"{type(self).__name__}.{self.name}"


@shared("trial")
class TrialState(_Enum):
    RUNNING = 0
    COMPLETE = 1
    PRUNED = 2
    FAIL = 3
    WAITING = 4

    def is_finished(self) -> bool:
        return self not in (TrialState.RUNNING, TrialState.WAITING)


@shared("study")
class StudyDirection(_Enum):
    NOT_SET = 0
    MINIMIZE = 1
    MAXIMIZE = 2


class BaseTrial(LookAlike, ObjectiveTrial):
    """What an objective is called with."""

    def suggest_float(
        self, name: str, low: float, high: float, *, step: Optional[float] = None, log: bool = False
    ) -> float:
        """A number from `low` to `high`, both included."""
        return float(self._suggest(name, FloatDistribution(low, high, log, step)))

    def suggest_int(self, name: str, low: int, high: int, step: int = 1, log: bool = False) -> int:
        """An integer from `low` to `high`, both included."""
        return int(self._suggest(name, IntDistribution(low, high, log, step)))

    def suggest_categorical(self, name: str, choices: Sequence[_Choice]) -> _Choice:
        """One of `choices`."""
        choice: _Choice = self._suggest(name, CategoricalDistribution(choices))
        return choice

    def report(self, value: float, step: int) -> None:
        """Does nothing outside a study."""

    def should_prune(self) -> bool:
        return False

    def _suggest(self, name: str, distribution: BaseDistribution) -> Any:
        raise NotImplementedError


def checked_value(name: str, value: Any, distribution: BaseDistribution) -> Any:
    """A value that the user has fixed. Outside a range it is used all the same, with a warning."""
    try:
        internal = distribution.to_internal_repr(value)
    except ValueError as error:
        raise ValueError(f"{name}: {error}") from None
    if not distribution._contains(internal):
        warnings.warn(f"{name} = {value!r} is outside {distribution}, and is used as it is", stacklevel=4)
    # A float cannot hold every 64-bit integer.
    is_exact = type(value) is int and isinstance(distribution, IntDistribution)
    return value if is_exact else distribution.to_external_repr(internal)


def checked_constraint(key: str, value: float) -> float:
    if math.isnan(float(value)):
        raise ValueError(f"constraint {key!r} is NaN, expected a number")
    return float(value)


class FrozenTrial(BaseTrial):
    """A trial's state. An objective that is called with it gets its hyperparameters again."""

    _optuna_class = "trial.FrozenTrial"
    params: dict[str, Any]
    user_attrs: dict[str, Any]

    def __init__(
        self,
        number: int,
        state: TrialState,
        value: Optional[float],
        datetime_start: Optional[datetime.datetime],
        datetime_complete: Optional[datetime.datetime],
        params: dict[str, Any],
        distributions: dict[str, BaseDistribution],
        user_attrs: dict[str, Any],
        system_attrs: dict[str, Any],
        intermediate_values: dict[int, float],
        trial_id: int,
        *,
        values: Optional[Sequence[float]] = None,
    ):
        if value is not None and values is not None:
            raise ValueError("expected only one of value and values")
        self.number, self._trial_id, self.state = number, trial_id, state
        self.values = [value] if value is not None else None if values is None else list(values)
        self.datetime_start, self.datetime_complete = datetime_start, datetime_complete
        self.params, self.distributions = params, distributions
        self.user_attrs, self.system_attrs = user_attrs, system_attrs
        self.intermediate_values = intermediate_values

    @property
    def value(self) -> Optional[float]:
        if self.values is not None and len(self.values) > 1:
            raise RuntimeError("a trial of several objectives has `values`, and no `value`")
        return None if self.values is None else self.values[0]

    @value.setter
    def value(self, value: Optional[float]) -> None:
        self.values = None if value is None else [value]

    @property
    def last_step(self) -> Optional[int]:
        return max(self.intermediate_values, default=None)

    @property
    def duration(self) -> Optional[datetime.timedelta]:
        start, end = self.datetime_start, self.datetime_complete
        return end - start if start and end else None

    @property
    def constraints(self) -> dict[str, float]:
        """It is feasible if none is positive."""
        values = self.system_attrs.get("constraints")
        listed = {str(index): it for index, it in enumerate(() if values is None else values)}
        named = ((key.partition(":"), it) for key, it in self.system_attrs.items())
        return {**listed, **{name: it for (kind, colon, name), it in named if kind + colon == "constraints:"}}

    def set_user_attr(self, key: str, value: Any) -> None:
        self.user_attrs[key] = value

    def set_constraint(self, key: str, value: float) -> None:
        self.system_attrs[f"constraints:{key}"] = checked_constraint(key, value)

    def _suggest(self, name: str, distribution: BaseDistribution) -> Any:
        if name not in self.params:
            raise ValueError(f"this trial has no value for {name!r}")
        self.distributions[name] = distribution
        return checked_value(name, self.params[name], distribution)

    def __deepcopy__(self, memo: dict[int, Any]) -> "FrozenTrial":
        # Faster than the default, and choices stay the objects that they are.
        twin = copy.copy(self)
        for name in ("values", "params", "distributions", "intermediate_values"):
            setattr(twin, name, copy.copy(getattr(self, name)))
        twin.user_attrs, twin.system_attrs = copy.deepcopy((self.user_attrs, self.system_attrs), memo)
        return twin

    def __eq__(self, other: object) -> bool:
        return type(other) is type(self) and vars(other) == vars(self)

    def __hash__(self) -> int:
        return hash((self.number, self.datetime_start))

    def __lt__(self, other: "FrozenTrial") -> bool:
        return self.number < other.number

    def __repr__(self) -> str:
        fields = ", ".join(f"{name.lstrip('_')}={value!r}" for name, value in vars(self).items())
        return f"FrozenTrial({fields})"


class FixedTrial(FrozenTrial):
    """Calls an objective with given hyperparameters, without a study."""

    _optuna_class = "trial.FixedTrial"

    def __init__(self, params: dict[str, Any], number: int = 0):
        super().__init__(number, TrialState.RUNNING, None, datetime.datetime.now(), None, {}, {}, {}, {}, {}, -1)
        self._given = params

    def _suggest(self, name: str, distribution: BaseDistribution) -> Any:
        if name in self._given:
            self.params[name] = self._given[name]
        return super()._suggest(name, distribution)


def create_trial(
    *,
    state: TrialState = TrialState.COMPLETE,
    value: Optional[float] = None,
    values: Optional[Sequence[float]] = None,
    params: Optional[dict[str, Any]] = None,
    distributions: Optional[dict[str, Any]] = None,
    user_attrs: Optional[dict[str, Any]] = None,
    system_attrs: Optional[dict[str, Any]] = None,
    intermediate_values: Optional[dict[int, float]] = None,
    constraints: Optional[dict[str, float]] = None,
) -> FrozenTrial:
    """A trial for `Study.add_trial`."""
    state, now = TrialState(state), datetime.datetime.now()
    domains = {name: _adopt(it) for name, it in (distributions or {}).items()}
    times = (None if state == TrialState.WAITING else now, now if state.is_finished() else None)
    attributes = (dict(user_attrs or {}), dict(system_attrs or {}))
    reports = dict(intermediate_values or {})
    trial = FrozenTrial(
        -1, state, value, *times, dict(params or {}), domains, *attributes, reports, -1, values=values
    )
    for key, constraint in (constraints or {}).items():
        trial.set_constraint(key, constraint)
    validate(trial)
    for name, distribution in domains.items():
        if not distribution._contains(distribution.to_internal_repr(trial.params[name])):
            raise ValueError(f"{name} = {trial.params[name]!r} is outside {distribution}")
    return trial


def validate(trial: FrozenTrial) -> None:
    if trial.params.keys() != trial.distributions.keys():
        raise ValueError(f"params has {sorted(trial.params)}, but distributions has {sorted(trial.distributions)}")
    if trial.state == TrialState.COMPLETE and (not trial.values or any(map(math.isnan, trial.values))):
        raise ValueError(f"a complete trial has the values {trial.values}, expected numbers")
    for name, distribution in trial.distributions.items():
        distribution.to_internal_repr(trial.params[name])


def violation(trial: FrozenTrial) -> float:
    """The sum of its positive constraint values."""
    return sum(max(0.0, float(value)) for value in trial.constraints.values())
