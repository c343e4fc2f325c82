"""The ranges and choices of hyperparameters."""

import math
import numbers
import warnings
from collections.abc import Sequence
from decimal import Decimal
from typing import Any, Optional

from ..dynamic import labels_of
from ._interop import LookAlike, bases, borrowed

__all__ = ["BaseDistribution", "CategoricalDistribution", "FloatDistribution", "IntDistribution"]


class BaseDistribution(LookAlike):
    """The values of one hyperparameter. Samplers work with their internal representation, a float."""

    def to_external_repr(self, param_value_in_internal_repr: float) -> Any:
        return param_value_in_internal_repr

    def to_internal_repr(self, param_value_in_external_repr: Any) -> float:
        try:
            value = float(param_value_in_external_repr)
        except (TypeError, ValueError):
            value = math.nan
        if math.isnan(value):
            raise ValueError(f"{param_value_in_external_repr!r} is not a value of {self}")
        return value

    def single(self) -> bool:
        """Whether it has only one value."""
        raise NotImplementedError

    def _contains(self, param_value_in_internal_repr: float) -> bool:
        raise NotImplementedError

    def _values(self) -> Optional[Sequence[Any]]:
        """All of them; None for a continuous range."""
        raise NotImplementedError

    def _to_json(self) -> dict[str, Any]:
        raise NotImplementedError

    def __eq__(self, other: object) -> bool:
        # A choice may be NaN.
        is_alike = type(other).__name__ == type(self).__name__
        return is_alike and (vars(other) == vars(self) or "nan" in repr(self) and repr(other) == repr(self))

    def __hash__(self) -> int:
        return hash(repr(self._to_json()))

    def __repr__(self) -> str:
        fields = ", ".join(f"{name}={value}" for name, value in sorted(vars(self).items()))
        return f"{type(self).__name__}({fields})"


def _check_range(low: float, high: float, log: bool, step: Optional[float]) -> None:
    if not -math.inf < low <= high < math.inf:
        raise ValueError(f"low={low} and high={high}: expected finite numbers with low <= high")
    if log and (low <= 0 or step is not None):
        raise ValueError(f"low={low} and step={step}: with log=True, expected low > 0 and no step")
    if step is not None and not step > 0:
        raise ValueError(f"step={step}: expected a positive number")


def _last_step(low: float, high: float, step: float) -> Decimal:
    start, end, stride = (Decimal(str(number)) for number in (low, high, step))
    last = start + (end - start) // stride * stride
    if last != end:
        warnings.warn(f"[{low}, {high}] is not divisible by step={step}; it ends at {last}", stacklevel=4)
    return last


class FloatDistribution(BaseDistribution, *bases("distributions.FloatDistribution")):  # type: ignore[misc]
    """Numbers from `low` to `high`, both included."""

    _optuna_class = "distributions.FloatDistribution"

    def __init__(self, low: float, high: float, log: bool = False, step: Optional[float] = None):
        _check_range(low, high, log, step)
        self.low, self.log = float(low), bool(log)
        self.step = None if step is None else float(step)
        self.high = float(high if self.step is None else _last_step(self.low, float(high), self.step))

    def to_external_repr(self, param_value_in_internal_repr: float) -> float:
        return float(param_value_in_internal_repr)

    def single(self) -> bool:
        return self.low == self.high

    def _contains(self, param_value_in_internal_repr: float) -> bool:
        steps = (param_value_in_internal_repr - self.low) / (self.step or math.inf)
        return self.low <= param_value_in_internal_repr <= self.high and abs(steps - round(steps)) < 1e-8

    def _values(self) -> Optional[Sequence[Any]]:
        if self.step is None:
            return [self.low] if self.single() else None
        low, high, step = (Decimal(str(number)) for number in (self.low, self.high, self.step))
        return [float(low + index * step) for index in range(round((high - low) / step) + 1)]

    def _to_json(self) -> dict[str, Any]:
        return {"type": "float", **vars(self)}


class IntDistribution(BaseDistribution, *bases("distributions.IntDistribution")):  # type: ignore[misc]
    """Integers from `low` to `high`, both included."""

    _optuna_class = "distributions.IntDistribution"

    def __init__(self, low: int, high: int, log: bool = False, step: int = 1):
        _check_range(low, high, log, None if step == 1 else step)
        if not -(2**63) <= low <= high < 2**63:
            raise ValueError(f"low={low} and high={high}: expected 64-bit integers")
        self.low, self.log, self.step = int(low), bool(log), int(step)
        self.high = int(high if step == 1 else _last_step(self.low, int(high), self.step))

    def to_external_repr(self, param_value_in_internal_repr: float) -> int:
        return int(param_value_in_internal_repr)

    def single(self) -> bool:
        return self.low == self.high

    def _contains(self, param_value_in_internal_repr: float) -> bool:
        value = param_value_in_internal_repr
        return self.low <= value <= self.high and (value - self.low) % self.step == 0

    def _values(self) -> Sequence[Any]:
        return range(self.low, self.high + 1, self.step)

    def _to_json(self) -> dict[str, Any]:
        return {"type": "int", **vars(self)}


class CategoricalDistribution(BaseDistribution, *bases("distributions.CategoricalDistribution")):  # type: ignore[misc]
    """One of `choices`. Other processes see an object that is not JSON by its name."""

    _optuna_class = "distributions.CategoricalDistribution"

    def __init__(self, choices: Sequence[Any]):
        self.choices = tuple(choices)
        if not self.choices:
            raise ValueError("choices is empty, expected at least one")

    def to_external_repr(self, param_value_in_internal_repr: float) -> Any:
        return self.choices[int(param_value_in_internal_repr)]

    def to_internal_repr(self, param_value_in_external_repr: Any) -> int:
        value = param_value_in_external_repr
        for index, choice in enumerate(self.choices):
            if choice is value:
                return index
        labels, (label,) = labels_of(self.choices), labels_of([value])
        # 1, 1.0 and True are equal, but may be different choices.
        for keys, key in ((list(map(repr, labels)), repr(label)), (labels, label)):
            if key in keys:
                return keys.index(key)
        raise ValueError(f"{value!r} is not one of {self.choices}")

    def single(self) -> bool:
        return len(self.choices) == 1

    def _contains(self, param_value_in_internal_repr: float) -> bool:
        return 0 <= int(param_value_in_internal_repr) < len(self.choices)

    def _values(self) -> Sequence[Any]:
        return self.choices

    def _to_json(self) -> dict[str, Any]:
        labels = labels_of(self.choices)
        # JSON has no infinity and no NaN, so their labels are texts.
        floats = [
            index
            for index, (label, choice) in enumerate(zip(labels, self.choices))
            if label in ("inf", "-inf", "nan") and isinstance(choice, numbers.Real)
        ]
        return {"choices": labels, "floats": floats} if floats else {"choices": labels}


def _from_json(fields: dict[str, Any]) -> BaseDistribution:
    if "choices" in fields:
        return CategoricalDistribution([_hashable(choice) for choice in _choices_of(fields)])
    if fields["type"] == "int":
        return IntDistribution(fields["low"], fields["high"], fields["log"], fields["step"] or 1)
    return FloatDistribution(fields["low"], fields["high"], fields["log"], fields["step"])


def _choices_of(fields: dict[str, Any]) -> list[Any]:
    floats = fields.get("floats", ())
    return [float(label) if index in floats else label for index, label in enumerate(fields["choices"])]


def _hashable(choice: Any) -> Any:
    return tuple(map(_hashable, choice)) if isinstance(choice, list) else choice


def _adopt(distribution: Any) -> BaseDistribution:
    """Also takes a distribution of Optuna's."""
    if issubclass(type(distribution), BaseDistribution):
        ours: BaseDistribution = distribution
        return ours
    if hasattr(distribution, "choices"):
        return CategoricalDistribution(distribution.choices)
    kind = IntDistribution if isinstance(distribution.low, int) else FloatDistribution
    return kind(distribution.low, distribution.high, distribution.log, distribution.step)


def __getattr__(name: str) -> Any:
    return borrowed("distributions", name)
