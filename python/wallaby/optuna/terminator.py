"""Optuna's own `optuna.terminator`, which takes our studies and trials."""

from typing import Any

from wallaby.optuna._interop import replace_by_add_on

replace_by_add_on(__name__)


def __getattr__(name: str) -> Any:
    """Only for type checkers."""
    raise AttributeError(name)
