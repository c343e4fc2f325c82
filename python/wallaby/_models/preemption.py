"""Turns SIGTERM into a request that a training loop answers at its next step."""

import os
import signal
import sys
import threading
from typing import Any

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
    if not _counts() or not (group := distributed()):
        return _received
    flag = sys.modules["torch"].tensor(int(_received), device=device)
    group.all_reduce(flag)
    return bool(flag.item())


def distributed() -> Any:
    """`torch.distributed` if it is in use, else None."""
    module = sys.modules.get("torch.distributed")
    return module if module and module.is_available() and module.is_initialized() else None


def _counts() -> bool:
    return os.environ.get("WALLABY_RESUMES") == "latest"
