"""Names a trial that uses other GPUs than it was given."""

from __future__ import annotations

import atexit
import os
import sys

from .imports import warn

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, Callable

_VARIABLES = ("CUDA_VISIBLE_DEVICES", "HIP_VISIBLE_DEVICES")

UNLISTED = (
    "the framework has a GPU that Wallaby does not list, and so does not assign: set CUDA_VISIBLE_DEVICES for "
    "Wallaby, or put nvidia-smi or rocminfo on its PATH. For other GPUs, choose the device and run.slots yourself"
)


def install() -> None:
    if "WALLABY_GPU_IDS" not in os.environ:
        atexit.register(check)
        return
    put = os.putenv

    def put_and_check(name: Any, value: Any, /) -> None:
        put(name, value)
        _check_variable(os.fsdecode(name), os.fsdecode(value), warn)

    os.putenv = put_and_check
    check()


def check(say: Callable[[str], None] = warn) -> None:
    """Looks only at what the program has initialised itself."""
    if "WALLABY_GPU_IDS" in os.environ:
        for name in _VARIABLES:
            _check_variable(name, os.environ.get(name, ""), say)
        return
    in_torch = any(getattr(sys.modules.get(f"torch.{it}"), "_initialized", False) for it in ("cuda", "xpu"))
    in_jax = {"cuda", "rocm"} & set(getattr(sys.modules.get("jax._src.xla_bridge"), "_backends", ()))
    context = getattr(sys.modules.get("tensorflow.python.eager.context"), "_context", None)
    if in_torch or in_jax or getattr(context, "_num_gpus", False):
        say(UNLISTED)


def _check_variable(name: str, value: str, say: Callable[[str], None]) -> None:
    allowed = {"", "-1", *os.environ.get("WALLABY_GPU_IDS", "").split(",")}
    if name in _VARIABLES and not allowed.issuperset(it.strip() for it in value.split(",")):
        say(
            f"the program sets {name}={value}, which replaces the GPUs that its trial was given, so trials may "
            "share a GPU or take another user's: remove that line, and set the variable for Wallaby instead"
        )
