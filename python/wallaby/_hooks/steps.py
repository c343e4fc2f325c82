"""Records when PyTorch's optimizers take a step. A save holds a report's model if no step lies between them."""

from __future__ import annotations

import os
import sys
import time

from .imports import after_import

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

_INTERVAL_NANOSECONDS = 5_000_000


def install() -> None:
    if "WALLABY_STEP_TIMES" in os.environ:
        after_import("torch", _register)


def _register(torch: Any) -> None:
    if hasattr(getattr(torch, "compiler", None), "is_compiling"):
        sys.modules["torch.optim.optimizer"].register_optimizer_step_post_hook(_Recorder(torch).record)


class _Recorder:
    def __init__(self, torch: Any) -> None:
        self._path = os.environ["WALLABY_STEP_TIMES"]
        self._torch = torch
        self._last = 0

    def record(self, *_: Any) -> None:
        # A clock would break the graph of a compiled step.
        if self._torch.compiler.is_compiling():
            return
        now = time.time_ns()
        if now - self._last < _INTERVAL_NANOSECONDS:
            return
        self._last = now
        try:
            file = os.open(self._path, os.O_WRONLY | os.O_APPEND)
            try:
                os.write(file, now.to_bytes(8, "little"))
            finally:
                os.close(file)
        except OSError:
            # A full disk, or a process that has outlived its trial.
            return
