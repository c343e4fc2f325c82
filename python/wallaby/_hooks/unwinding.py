"""Lets a trial that Wallaby ends leave its `with` and `finally` blocks, and run its exit handlers."""

import os
import sys

# SIGSTKFLT, which Linux does not use, so that the program's own handlers keep their meaning.
_SIGNAL = 16


def install() -> None:
    """Forks and the helpers of `multiprocessing` get no handler: their parent ends them as it unwinds."""
    is_helper = any(it.startswith("from multiprocessing.") for it in getattr(sys, "orig_argv", ()))
    if sys.platform == "linux" and not is_helper:
        import signal

        signal.signal(_SIGNAL, _unwind)
        os.register_at_fork(after_in_child=lambda: signal.signal(_SIGNAL, signal.SIG_DFL))


def _unwind(number: int, frame: object) -> None:
    raise SystemExit(143)
