"""Flushes the files that forks inherit, such as a `results.csv` that the script opened before the study.

Without it, each fork would write the parent's buffered text again, or lose its own when it leaves by `os._exit`.
"""

import contextlib
import fcntl
import gc
import io
import os
import stat
import sys
from typing import Optional

from . import fork_safety

_BUFFERED = (io.TextIOWrapper, io.BufferedWriter, io.BufferedRandom)


class OpenWriters:
    """The open files of this process. Create it before forking, which flushes them."""

    def __init__(self) -> None:
        self._descriptors: Optional[set[int]] = set()
        self._files: list[io.IOBase] = []
        self.flush()

    def flush(self) -> None:
        """Searches the heap only if a file was opened since the last call, since that is slow in a fork."""
        descriptors = _writable_descriptors()
        if descriptors is None or not descriptors <= (self._descriptors or set()):
            self._files = [it for it in gc.get_objects() if type(it) in _BUFFERED]
        self._descriptors = descriptors
        for file in self._files:
            with contextlib.suppress(OSError, ValueError):
                if file.fileno() > 2 and stat.S_ISREG(os.fstat(file.fileno()).st_mode):
                    file.flush()


def _writable_descriptors() -> Optional[set[int]]:
    """None if they cannot be listed."""
    if sys.platform != "linux":
        return None
    regular = [descriptor for descriptor, _, status in fork_safety.open_files() if stat.S_ISREG(status.st_mode)]
    return {it for it in regular if fcntl.fcntl(it, fcntl.F_GETFL) & os.O_ACCMODE != os.O_RDONLY}
