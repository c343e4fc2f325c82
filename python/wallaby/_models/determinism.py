"""Runs a class's units with PyTorch's deterministic algorithms, and says so when there is none."""

import os
import signal
import sys
from typing import Any, Callable

_Message = dict[str, Any]

_REFUSAL = "use_deterministic_algorithms(True"

_warnings: set[str] = set()


def warn(warning: str) -> None:
    """Logs a warning, and adds it to this process's validations: a study takes warnings only from those."""
    print(f"wallaby: {warning}", flush=True)
    _warnings.add(warning)


def require() -> None:
    """With `warn_only`, PyTorch would keep nondeterministic kernels that have an alternative, as in attention."""
    if "torch" in sys.modules:
        os.environ.setdefault("CUBLAS_WORKSPACE_CONFIG", ":4096:8")
        sys.modules["torch"].use_deterministic_algorithms(True)


def run(unit: Callable[[_Message], _Message], order: _Message) -> _Message:
    """Runs a unit. If PyTorch refuses an operation, allows it from now on and repeats the unit with a warning."""
    response = _run(unit, order)
    if order["do"] == "train":
        return response
    return {**response, "warnings": [*response.get("warnings", []), *sorted(_warnings)]}


def _run(unit: Callable[[_Message], _Message], order: _Message) -> _Message:
    try:
        return unit(order)
    except RuntimeError as error:
        if _REFUSAL not in str(error):
            raise
        reason = str(error).partition(", but ")[0]
    if order.get("loaded"):
        # The model in memory is half trained, and only a new process is given the checkpoint.
        print(f"wallaby: restarting from the checkpoint, because {reason}", flush=True)
        os.kill(os.getpid(), signal.SIGKILL)
    sys.modules["torch"].use_deterministic_algorithms(True, warn_only=True)
    warn(f"the results of this study may not be reproducible: {reason}")
    return unit(order)
