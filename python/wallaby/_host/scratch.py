"""Temporary folders that are removed even if their process is killed: by the next process that creates one."""

import contextlib
import fcntl
import os
import pathlib
import shutil
import socket
import tempfile
import weakref
from typing import Optional


class ScratchFolder:
    """Like `tempfile.TemporaryDirectory`. It holds a lock while it exists, which a kill releases."""

    def __init__(self, parent: Optional[str] = None, prefix: str = "wallaby-tmp-") -> None:
        _remove_abandoned(pathlib.Path(parent or tempfile.gettempdir()), prefix)
        self._folder = tempfile.TemporaryDirectory(prefix=prefix, dir=parent)
        self.name = self._folder.name
        lock = pathlib.Path(self.name, "lock")
        descriptor = os.open(lock, os.O_RDONLY | os.O_CREAT, 0o600)
        self._unlock = weakref.finalize(self, os.close, descriptor)
        # Without its host's name a folder is never swept: not before it is locked, nor on a disk without locks.
        with contextlib.suppress(OSError):
            fcntl.flock(descriptor, fcntl.LOCK_SH)
            lock.write_text(socket.gethostname())

    def cleanup(self) -> None:
        # In this order, no other process can start to sweep it. NFS cannot remove a folder with an open file.
        with contextlib.suppress(OSError):
            pathlib.Path(self.name, "lock").write_text("")
        self._unlock()
        self._folder.cleanup()

    def __enter__(self) -> str:
        return self.name

    def __exit__(self, *_: object) -> None:
        self.cleanup()


def _remove_abandoned(parent: pathlib.Path, prefix: str) -> None:
    """Only those of this user and host: another host's lock may not be visible here."""
    for lock in parent.glob(f"{prefix}*/lock"):
        with contextlib.suppress(OSError, ValueError):
            if lock.parent.lstat().st_uid == os.geteuid():
                with open(lock, "r+") as file:
                    fcntl.flock(file, fcntl.LOCK_EX | fcntl.LOCK_NB)
                    if file.read() == socket.gethostname():
                        shutil.rmtree(lock.parent)
