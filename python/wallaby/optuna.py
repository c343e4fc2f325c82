"""What an objective needs of Optuna, for machines without it: `from wallaby import optuna`."""

from types import ModuleType
from typing import Any

from .dynamic import Trial, TrialPruned

__all__ = ["Trial", "TrialPruned", "exceptions", "trial"]


def _module(name: str, **members: Any) -> ModuleType:
    module = ModuleType(f"optuna.{name}")
    vars(module).update(members)
    return module


exceptions = _module("exceptions", TrialPruned=TrialPruned)
trial = _module("trial", Trial=Trial, BaseTrial=Trial)
