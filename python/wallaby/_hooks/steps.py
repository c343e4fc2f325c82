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
        recorder = _Recorder(torch)
        sys.modules["torch.optim.optimizer"].register_optimizer_step_post_hook(recorder.note_step)
        torch.save = torch.serialization.save = recorder.watch(torch.save)


class _Recorder:
    def __init__(self, torch: Any) -> None:
        self._path = os.environ["WALLABY_STEP_TIMES"]
        self._torch = torch
        self._last = 0
        # The address and version of a parameter after the last step. Loading other weights changes the version.
        self._weights: tuple[int, int] | None = None

    def note_step(self, optimizer: Any, *_: Any) -> None:
        # A clock would break the graph of a compiled step.
        if self._torch.compiler.is_compiling():
            return
        self._weights = self._identity(next((it for own in optimizer.param_groups for it in own["params"]), None))
        now = time.time_ns()
        if now - self._last >= _INTERVAL_NANOSECONDS:
            self._record(now)

    def watch(self, save: Any) -> Any:
        """A `state_dict()` that was kept without a copy has the last weights, whatever its file is called."""
        import functools

        @functools.wraps(save)
        def save_and_note(obj: Any, f: Any, *arguments: Any, **options: Any) -> Any:
            name = f if isinstance(f, (str, os.PathLike)) else getattr(f, "name", "")
            if self._weights and "best" in os.path.basename(str(name)).lower() and self._has_weights(obj, 3):
                self._record(0)
            return save(obj, f, *arguments, **options)

        return save_and_note

    def _has_weights(self, saved: Any, depth: int) -> bool:
        if isinstance(saved, self._torch.nn.Module):
            return any(self._identity(it) == self._weights for it in saved.parameters())
        if isinstance(saved, dict):
            return depth > 0 and any(self._has_weights(it, depth - 1) for it in saved.values())
        return self._identity(saved) == self._weights

    def _identity(self, tensor: Any) -> tuple[int, int] | None:
        """None for subclasses and sparse tensors, which may have no address."""
        is_plain = type(tensor) in (self._torch.Tensor, self._torch.nn.Parameter)
        is_plain = is_plain and tensor.layout == self._torch.strided and tensor.device.type in ("cpu", "cuda")
        return (tensor.data_ptr(), tensor._version) if is_plain and not tensor.is_inference() else None

    def _record(self, nanoseconds: int) -> None:
        self._last = nanoseconds
        try:
            file = os.open(self._path, os.O_WRONLY | os.O_APPEND)
            try:
                os.write(file, nanoseconds.to_bytes(8, "little"))
            finally:
                os.close(file)
        except OSError:
            # A full disk, or a process that has outlived its trial.
            return
