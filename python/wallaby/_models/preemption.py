"""Turns SIGTERM into a request that all ranks of a training loop answer at the same step."""

import os
import signal
import sys
import threading
from typing import Any

from .. import programs

_received = False


def listen(also: Any) -> Any:
    """Handles SIGTERM if a save after it counts, and calls the user's handler `also`. Returns the old one."""

    def handle(number: int, frame: Any) -> None:
        global _received
        _received = True
        if callable(also):
            also(number, frame)

    if _counts() and threading.current_thread() is threading.main_thread():
        return signal.signal(signal.SIGTERM, handle)
    return None


def stop_listening(replaced: Any) -> None:
    if replaced is not None:
        signal.signal(signal.SIGTERM, replaced)


def is_requested(device: Any) -> bool:
    """The same on all ranks, each of which must call it."""
    return on_any_rank(_received, device) if _counts() else _received


def resumes() -> bool:
    """Whether the study restores the folder of a restarted trial."""
    return os.environ.get("WALLABY_RESUMES", "false") != "false"


def announce_exact_resume() -> None:
    """Lets the search continue this trial from its save. A warning of the process withdraws that."""
    if resumes():
        programs.exchange("note", {"resumes_exactly": {}})


def on_any_rank(condition: bool, device: Any) -> bool:
    if not (group := distributed()):
        return condition
    flag = sys.modules["torch"].tensor(int(condition), device=device)
    group.all_reduce(flag)
    return bool(flag.item())


def from_all_ranks(value: Any) -> list[Any]:
    values = [value]
    if group := distributed():
        values *= group.get_world_size()
        group.all_gather_object(values, value)
    return values


def of_this_rank(values: list[Any]) -> Any:
    """Picks from what `from_all_ranks` returned, perhaps in a process group of another size."""
    group = distributed()
    return values[group.get_rank() % len(values) if group else 0]


def await_ranks() -> None:
    if group := distributed():
        group.barrier()


def distributed() -> Any:
    """`torch.distributed` if it is in use, else None."""
    module = sys.modules.get("torch.distributed")
    return module if module and module.is_available() and module.is_initialized() else None


def _counts() -> bool:
    return os.environ.get("WALLABY_RESUMES") == "latest"
