"""Keeps PyTorch's data loader workers alive while their trial saves on SIGTERM.

The signal goes to all processes of a trial, and a worker's death raises an exception in the one that trains.
"""

from __future__ import annotations

import os
import sys

from .imports import patch

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def install() -> None:
    if os.environ.get("WALLABY_RESUMES") == "latest" and sys.platform == "linux":
        loss = "data loader workers die on SIGTERM, which may interrupt the save that follows it"
        patch("torch.utils.data._utils.signal_handling._set_worker_signal_handlers", _shielded, "torch", loss)


def _shielded(set_handlers: Any) -> Any:
    import signal
    import threading

    def exit_with_parent(parent: int) -> None:
        while os.getppid() == parent:
            received = signal.sigtimedwait([signal.SIGTERM], 0.5)
            if received and received.si_pid == parent:
                break
        os._exit(0)

    def set_handlers_and_shield() -> None:
        set_handlers()
        # The child of a fork server is terminated by another process than its parent.
        if getattr(sys.modules["multiprocessing"].parent_process(), "pid", None) == os.getppid():
            signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
            threading.Thread(target=exit_with_parent, args=[os.getppid()], daemon=True).start()

    return set_handlers_and_shield
