"""Define-by-run: the `trial` that an objective written for Optuna gets, and how such an objective is called."""

import importlib.util
import json
import math
import numbers
import os
import re
import signal
import sys
import threading
import warnings
from collections.abc import Sequence
from typing import TYPE_CHECKING, Any, Callable, Optional, TypeVar

from . import programs

_Choice = TypeVar("_Choice")


class ObjectiveTrial:
    """What a define-by-run objective can rely on, in `wallaby.run` and in `wallaby.optuna` alike."""

    number: int

    if TYPE_CHECKING:

        @property
        def params(self) -> dict[str, Any]: ...
        @property
        def user_attrs(self) -> dict[str, Any]: ...
        def suggest_float(
            self, name: str, low: float, high: float, *, step: Optional[float] = None, log: bool = False
        ) -> float: ...
        def suggest_int(self, name: str, low: int, high: int, step: int = 1, log: bool = False) -> int: ...
        def suggest_categorical(self, name: str, choices: Sequence[_Choice]) -> _Choice: ...
        def report(self, value: float, step: int) -> None: ...
        def should_prune(self) -> bool: ...
        def set_user_attr(self, key: str, value: Any) -> None: ...

    def suggest_uniform(self, name: str, low: float, high: float) -> float:
        """Optuna's earlier spelling of `suggest_float`."""
        return self.suggest_float(name, low, high)

    def suggest_loguniform(self, name: str, low: float, high: float) -> float:
        """Optuna's earlier spelling of `suggest_float(log=True)`."""
        return self.suggest_float(name, low, high, log=True)

    def suggest_discrete_uniform(self, name: str, low: float, high: float, q: float) -> float:
        """Optuna's earlier spelling of `suggest_float(step=q)`."""
        return self.suggest_float(name, low, high, step=q)


class Trial(ObjectiveTrial):
    """What a define-by-run objective is called with. Its methods are those of `optuna.Trial`.

    Attributes:
        number: The trial's number, from 0.
        study: Has the study's `direction` and `directions`.
    """

    def __init__(self, objectives: list[tuple[str, str]]):
        self.number = self._trial_id = programs.context().trial
        self.study = _Study([direction for _, direction in objectives])
        self._metrics = [metric for metric, _ in objectives]
        self._params: dict[str, Any] = {}
        self._choices: dict[str, list[Any]] = {}
        self._attributes: dict[str, Any] = {}
        self._steps: set[int] = set()
        self._unsent: Optional[float] = None
        self._is_pruned = False

    @property
    def params(self) -> dict[str, Any]:
        """The hyperparameters suggested so far."""
        return dict(self._params)

    @property
    def user_attrs(self) -> dict[str, Any]:
        """The attributes set so far."""
        return dict(self._attributes)

    def suggest_float(
        self, name: str, low: float, high: float, *, step: Optional[float] = None, log: bool = False
    ) -> float:
        """A number from `low` to `high`, both included."""
        step = None if step is None else float(step)
        return float(self._suggest_number(name, "float", float(low), float(high), step, log))

    def suggest_int(self, name: str, low: int, high: int, step: int = 1, log: bool = False) -> int:
        """An integer from `low` to `high`, both included."""
        if not -(2**63) <= low <= 2**63 - 1 or high > 2**63 - 1:
            raise ValueError(f"{name!r} ranges from {low} to {high}, expected 64-bit integers")
        return int(self._suggest_number(name, "int", int(low), int(high), None if step == 1 else int(step), log))

    def suggest_categorical(self, name: str, choices: Sequence[_Choice]) -> _Choice:
        """One of `choices`. Objects are recorded by their name."""
        options = list(choices)
        labels = labels_of(options)
        if self._choices.setdefault(name, labels) != labels:
            raise ValueError(f"{name!r} was suggested with other choices before; use another name")
        if name not in self._params:
            self._params[name] = options[self._ask(name, choices=labels)["choice"]]
        found: _Choice = self._params[name]
        return found

    def _suggest_number(
        self, name: str, kind: str, low: float, high: float, step: Optional[float], log: bool
    ) -> Any:
        if name in self._params:
            return self._params[name]
        if log and step is not None:
            raise ValueError(f"{name!r} has both a step and log=True, expected one of the two")
        if low == high or low < high and step is not None and high - low < step * (1 - 1e-9):
            self._ask(name, choices=[low])
            self._params[name] = low
        else:
            bounds = {"low": low, "high": high, "step": step}
            texts = {
                key: value if kind == "int" or value is None else repr(value) for key, value in bounds.items()
            }
            self._params[name] = self._ask(name, **{kind: {**texts, "log": bool(log)}})["value"]
        return self._params[name]

    def _ask(self, name: str, **values: Any) -> dict[str, Any]:
        answer: dict[str, Any] = json.loads(programs.exchange("suggest", {"name": str(name), **values}) or "")
        if "error" in answer:
            raise ValueError(answer["error"])
        return answer

    def report(self, value: float, step: int) -> None:
        """Notes an intermediate value. It becomes an epoch when `should_prune` is called."""
        if len(self._metrics) > 1:
            raise NotImplementedError("trial.report takes one objective; wallaby.report takes all by name")
        number = programs.number(value)
        if number is None:
            raise TypeError(f"trial.report got {value!r}, expected a number")
        if step in self._steps:
            warnings.warn(f"step {step} was reported before; {value} is ignored", stacklevel=2)
        else:
            self._steps.add(step)
            self._unsent = number

    def should_prune(self) -> bool:
        """Whether the study has pruned the trial on its latest report. If so, what follows is not recorded."""
        value, self._unsent = self._unsent, None
        if value is None or self._is_pruned:
            return self._is_pruned
        if not math.isfinite(value):
            return True
        # The study ends a pruned trial with SIGTERM; the objective gets the grace period to clean up.
        is_main = threading.current_thread() is threading.main_thread()
        handler = signal.signal(signal.SIGTERM, signal.SIG_IGN) if is_main else None
        try:
            programs.report({self._metrics[0]: value})
        except SystemExit:
            self._is_pruned = True
        if is_main and not self._is_pruned:
            signal.signal(signal.SIGTERM, signal.SIG_DFL if handler is None else handler)
        return self._is_pruned

    def set_user_attr(self, key: str, value: Any) -> None:
        """Stores a value with the trial: as JSON if it is plain data, else as its `repr`."""
        self._attributes[key] = value
        if self._is_pruned:
            warnings.warn(f"attribute {key!r} is not kept: set it before should_prune", stacklevel=2)
        else:
            programs.store({key: value})

    if not TYPE_CHECKING:

        def __getattr__(self, name: str) -> Any:
            raise AttributeError(f"Wallaby's trial has no {name!r}: see define-by-run in docs/python.md")


class _Study:
    # Optuna's Lightning callback checks whether this is a database.
    _storage = None

    def __init__(self, directions: list[str]):
        # Optuna's integrations compare with its own enum.
        known = getattr(sys.modules.get("optuna.study"), "StudyDirection", None)
        self.directions = [known[it.upper()] if known else it for it in directions]
        self.direction = self.directions[0]

    def __getattr__(self, name: str) -> Any:
        raise AttributeError(f"trial.study has no {name!r}: a trial sees no other trials, so that results repeat")


def labels_of(choices: Sequence[Any]) -> list[Any]:
    """What the journal has for each choice. Different objects that have one name are told apart."""
    labels, seen = [], set()
    for index, label in enumerate(map(_label, choices)):
        text = json.dumps(label)
        labels.append(f"{label} #{index}" if text in seen else label)
        seen.add(text)
    return labels


def _label(choice: Any) -> Any:
    """What the journal has for a choice. It is the same in every process."""
    choice = choice.tolist() if hasattr(choice, "tolist") and not isinstance(choice, type) else choice
    if isinstance(choice, (list, tuple)):
        return [_label(item) for item in choice]
    if choice is None or isinstance(choice, (bool, str)):
        return choice
    if isinstance(choice, numbers.Integral) and abs(int(choice)) < 2**63:
        return int(choice)
    if isinstance(choice, float) and math.isfinite(choice):
        return choice
    text = repr(sorted(map(repr, choice))) if isinstance(choice, (set, frozenset)) else repr(choice)
    return getattr(choice, "__name__", None) or re.sub(r" at 0x[0-9a-f]+", "", text)


def call(objective: Callable[[Trial], Any]) -> Any:
    """Calls an objective; returns its metrics by name, or None if it has pruned its trial."""
    objectives = json.loads(os.environ["WALLABY_OBJECTIVES"])
    trial = Trial(objectives)
    try:
        result = objective(trial)
    except Exception as error:
        if not any(kind.__name__ == "TrialPruned" for kind in type(error).__mro__):
            raise
        if not trial._is_pruned:
            programs.exchange("pruned", {})
            return None
    if trial._is_pruned:
        raise SystemExit(143)
    if isinstance(result, dict):
        return result
    is_many = isinstance(result, Sequence) and not isinstance(result, str) or getattr(result, "ndim", 0) == 1
    values = [programs.number(value) for value in (result if is_many else [result])]
    if len(values) != len(objectives) or None in values:
        expected = "a number" if len(objectives) == 1 else f"{len(objectives)} numbers"
        raise TypeError(f"the objective returned {result!r}, expected {expected}, one for each direction")
    return dict(zip(trial._metrics, values))


def stand_in_for_optuna() -> None:
    """Lets an objective's script `import optuna` where that is not installed."""
    if "optuna" not in sys.modules and not importlib.util.find_spec("optuna"):
        importlib.import_module("wallaby.optuna")


def __getattr__(name: str) -> Any:
    """Stored code may name the exception by this module."""
    if name == "TrialPruned":
        return importlib.import_module("wallaby.optuna").TrialPruned
    raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
