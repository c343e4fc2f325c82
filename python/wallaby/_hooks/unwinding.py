"""Lets a trial that Wallaby ends leave its `with` and `finally` blocks, and run its exit handlers."""

import sys

# SIGSTKFLT, which Linux does not use, so that the program's own handlers keep their meaning.
_SIGNAL = 16


def install() -> None:
    if sys.platform == "linux":
        import signal

        signal.signal(_SIGNAL, _unwind)


def _unwind(number: int, frame: object) -> None:
    raise SystemExit(143)
