"""Makes a private view of the project behave like the project, and notes which files in it are downloads."""

from __future__ import annotations

import errno
import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from types import FrameType
    from typing import Any, Callable

# The standard library's functions that write a download, or a member of an archive.
_FETCHERS = ("urlretrieve", "_extract_member", "_unpack_zipfile")


def install() -> None:
    if "WALLABY_FETCHED" in os.environ:
        audit({"open", "os.rename"}, _Downloads().handle)
    if "WALLABY_PROJECT" in os.environ:
        for name in ("rename", "replace"):
            setattr(os, name, _AcrossMounts(getattr(os, name)))


def audit(events: set[str], handle: Callable[[str, tuple[Any, ...]], None]) -> None:
    def hook(event: str, arguments: tuple[Any, ...]) -> None:
        if event in events:
            handle(event, arguments)

    sys.addaudithook(hook)


def absolute(path: Any) -> str | None:
    """None for a descriptor or a file object, or if the working directory is gone."""
    try:
        return os.path.abspath(os.fsdecode(path))
    except (TypeError, OSError):
        return None


class _AcrossMounts:
    """A view is a file system of its own, so a rename into it or out of it must copy.

    This is no function, which would become a method in the classes that store `os.rename`.
    """

    def __init__(self, rename: Callable[..., None]) -> None:
        self._rename = rename
        self.__name__ = rename.__name__

    def __call__(self, src: Any, dst: Any, **folders: Any) -> None:
        try:
            self._rename(src, dst, **folders)
        except OSError as error:
            if error.errno != errno.EXDEV or folders:
                raise
            self._copy(os.fsdecode(src), os.fsdecode(dst))

    def _copy(self, source: str, target: str) -> None:
        import shutil

        unfinished = f"{target.rstrip(os.sep)}.{os.getpid()}.tmp"
        is_folder = os.path.isdir(source) and not os.path.islink(source)
        if is_folder:
            shutil.copytree(source, unfinished, symlinks=True)
        else:
            shutil.copy2(source, unfinished, follow_symlinks=False)
        remove = shutil.rmtree if is_folder else os.remove
        try:
            self._rename(unfinished, target)
        except OSError:
            remove(unfinished)
            raise
        remove(source)


class _Downloads:
    """Records the paths written within a function that downloads or unpacks, and those that are read back."""

    def __init__(self) -> None:
        self._view = os.path.join(os.environ.get("WALLABY_MIRROR") or os.environ["WALLABY_PROJECT"], "")
        self._journal = os.environ["WALLABY_FETCHED"]
        self._fetched: set[str | None] = set()
        self._unread: set[str] = set()

    def handle(self, event: str, arguments: tuple[Any, ...]) -> None:
        is_read = event == "open" and not arguments[2] & (os.O_WRONLY | os.O_RDWR)
        name = absolute(arguments[0 if event == "open" else 1]) if self._unread or not is_read else None
        if not name or not name.startswith(self._view):
            return
        if is_read:
            if name in self._unread:
                self._unread.discard(name)
                self._record("r", name)
            return
        self._unread.add(name)
        is_renamed = event != "open" and absolute(arguments[0]) in self._fetched
        if is_renamed or _is_fetching(sys._getframe()):
            self._fetched.add(name)
            self._record("+", name)
        elif name in self._fetched:
            # Such as a pretrained model that is saved again.
            self._fetched.discard(name)
            self._record("-", name)

    def _record(self, sign: str, name: str) -> None:
        try:
            with open(self._journal, "ab", buffering=0) as journal:
                journal.write(os.fsencode(sign + name[len(self._view) :]) + b"\0")
        except OSError:
            # A full disk, or a process that has outlived its trial: its own write goes ahead.
            return


def _is_fetching(frame: FrameType | None) -> bool:
    while frame:
        name = frame.f_code.co_name
        # A function of the user's own, such as `download_and_tokenize`, may use the hyperparameters.
        is_library = "-packages" in frame.f_code.co_filename
        if name in _FETCHERS or "download" in name and is_library:
            return True
        frame = frame.f_back
    return False
