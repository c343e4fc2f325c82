"""Runs a class's units with PyTorch's deterministic algorithms, and says so when there is none."""

import os
import sys
from typing import Any, Callable

from .._hooks import gpus

_Message = dict[str, Any]

_REFUSAL = "use_deterministic_algorithms(True"

_REFUSAL_OF_TENSORFLOW = "UnimplementedError"

STOPPED = "a callback has stopped training, so later epochs only validate; search.patience ends such trials"

_warnings: set[str] = set()


def warn(warning: str) -> None:
    """Logs a warning, and adds it to the responses of this process."""
    if warning not in _warnings:
        print(f"wallaby: {warning}", flush=True)
    _warnings.add(warning)


def after_build(is_wanted: bool) -> None:
    """Applies a class's `deterministic`."""
    torch = sys.modules.get("torch")
    if not is_wanted:
        if torch:
            torch.use_deterministic_algorithms(False)
        _allow_in_tensorflow()
    elif os.environ.get("WALLABY_GPUS", "0") != "0":
        if torch and torch.backends.cudnn.benchmark:
            torch.backends.cudnn.benchmark = False
            warn("cudnn.benchmark is turned off, since it selects by timing; deterministic = False keeps it")
        if "jax" in sys.modules and "deterministic_ops" not in os.environ.get("XLA_FLAGS", ""):
            warn("JAX is reproducible on a GPU only with XLA_FLAGS=--xla_gpu_deterministic_ops=true")


def _allow_in_tensorflow() -> None:
    if config := sys.modules.get("tensorflow.python.framework.config"):
        config.disable_op_determinism()


def require() -> None:
    """With `warn_only`, PyTorch would keep nondeterministic kernels that have an alternative, as in attention."""
    if "torch" in sys.modules:
        os.environ.setdefault("CUBLAS_WORKSPACE_CONFIG", ":4096:8")
        sys.modules["torch"].use_deterministic_algorithms(True)


def warnings() -> list[str]:
    """All that this process has given."""
    return sorted(_warnings)


def run(unit: Callable[[_Message], _Message], order: _Message, again: Callable[[], _Message]) -> _Message:
    """Runs a unit. If PyTorch refuses an operation, allows it from now on and repeats the unit with a warning.

    `again` returns the order for that. The model in memory is half trained, so it starts from the checkpoint.
    """
    known = set(_warnings)
    response = _run(unit, order, again)
    gpus.check(warn)
    if order["do"] == "train":
        # The validation may run on another node.
        new = sorted(_warnings - known)
        return {**response, "warnings": new} if new else response
    return {**response, "warnings": [*response.get("warnings", []), *sorted(_warnings)]}


def _run(unit: Callable[[_Message], _Message], order: _Message, again: Callable[[], _Message]) -> _Message:
    try:
        return unit(order)
    except Exception as error:
        is_of_tensorflow = type(error).__name__ == _REFUSAL_OF_TENSORFLOW and "determinis" in str(error).lower()
        if _REFUSAL not in str(error) and not is_of_tensorflow or "WALLABY_HOPS" in os.environ:
            raise
        reason = (
            "TensorFlow lacks a deterministic kernel" if is_of_tensorflow else str(error).partition(", but ")[0]
        )
    if is_of_tensorflow:
        _allow_in_tensorflow()
    else:
        sys.modules["torch"].use_deterministic_algorithms(True, warn_only=True)
    warn(f"the results of this study may not be reproducible: {reason}")
    order.update(again())
    return unit(order)
