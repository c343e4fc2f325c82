"""Sees a write before it happens: records the files that a trial reads or overwrites, and keeps writes inside a
private working directory that links to the project's large files."""

from __future__ import annotations

import os
import sys

from .imports import patch

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# The audit events that change a file, and which of their arguments are paths.
_CHANGES = {
    "os.rename": (0, 1), "os.link": (1,), "os.symlink": (1,), "os.mkdir": (0,), "os.remove": (0,),
    "os.rmdir": (0,), "shutil.rmtree": (0,),
}  # fmt: skip

_RECORDS_MAX = 10_000
# A checkpoint is loaded at the start, before a data set is read file by file.
_READS_MAX = 2_000


def install() -> None:
    if "WALLABY_WRITES" in os.environ or "WALLABY_MIRROR" in os.environ:
        hook = _Hook()
        watched = {"open", "os.truncate", "sqlite3.connect", *_CHANGES}

        def audit(event: str, arguments: tuple[Any, ...]) -> None:
            if event in watched:
                hook.handle(event, arguments)

        sys.addaudithook(audit)
        loss = "torch.save may overwrite another trial's file or the project's unnoticed; save in $WALLABY_FOLDER"
        patch("torch.serialization._open_zipfile_writer", hook.watch_torch_save, "torch", loss)


class _Hook:
    def __init__(self) -> None:
        self._journal = os.environ.get("WALLABY_WRITES")
        self._mirror = os.environ.get("WALLABY_MIRROR")
        self._project = os.environ.get("WALLABY_MIRRORED", "")
        self._recorded: set[str] = set()
        self._reads = 0

    def handle(self, event: str, arguments: tuple[Any, ...]) -> None:
        if event == "open":
            path, _, flags = arguments
            if flags & os.O_TRUNC:
                self._overwrite(path)
            elif flags & (os.O_WRONLY | os.O_RDWR):
                self._unshare(path, "copy")
            elif self._reads < _READS_MAX:
                self._read(path)
        elif event in _CHANGES:
            for index in _CHANGES[event]:
                self._unshare(arguments[index], "keep")
            if event == "os.rename" and arguments[3] == -1:
                self._record(arguments[1])
        else:
            self._unshare(arguments[0], "copy")

    def watch_torch_save(self, open_writer: Any) -> Any:
        """`torch.save` opens its file in C++, which raises no audit event."""

        def open_watched_writer(target: Any, *arguments: Any, **options: Any) -> Any:
            self._overwrite(target)
            return open_writer(target, *arguments, **options)

        return open_watched_writer

    def _overwrite(self, path: Any) -> None:
        self._unshare(path, "remove")
        self._record(path)

    def _record(self, path: Any) -> None:
        name = _absolute(path)
        if not self._journal or not name or name in self._recorded or len(self._recorded) >= _RECORDS_MAX:
            return
        self._recorded.add(name)
        self._append("", name)

    def _read(self, path: Any) -> None:
        name = _absolute(path)
        if not name or name.endswith((".py", ".pyc")) or "-packages/" in name or name in self._recorded:
            return
        self._reads += 1
        try:
            self._append(str(os.stat(name).st_mtime_ns), name)
        except (OSError, ValueError):
            # The program's own call reports that.
            return

    def _append(self, prefix: str, name: str) -> None:
        if not self._journal:
            return
        try:
            with open(self._journal, "ab", buffering=0) as journal:
                journal.write(os.fsencode(prefix + os.path.realpath(name)) + b"\0")
        except OSError:
            # A full disk, or a process that has outlived its trial: its own write goes ahead.
            self._journal = None

    def _unshare(self, path: Any, action: str) -> None:
        """Replaces the links to the project on the way to `path`. If `path` is one, `action` applies to it."""
        name = _absolute(path) if self._mirror else None
        if not self._mirror or not name or not name.startswith(self._mirror + os.sep):
            return
        link, original = self._mirror, self._project
        for part in name[len(self._mirror) + 1 :].split(os.sep):
            link, original = os.path.join(link, part), os.path.join(original, part)
            if not os.path.islink(link) or os.readlink(link) != original or link == name and action == "keep":
                continue
            os.unlink(link)
            if os.path.isdir(original):
                os.mkdir(link)
                for entry in os.listdir(original):
                    os.symlink(os.path.join(original, entry), os.path.join(link, entry))
            elif action != "remove" and os.path.exists(original):
                import shutil

                shutil.copy(original, link)


def _absolute(path: Any) -> str | None:
    """None for a descriptor or a file object, or if the working directory is gone."""
    try:
        return os.path.abspath(os.fsdecode(path))
    except (TypeError, OSError):
        return None
