"""Makes a private view of the project behave like the project, and notes which files in it are downloads."""

from __future__ import annotations

import errno
import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from types import FrameType
    from typing import Any, Callable

# The standard library's functions that write a member of an archive.
_UNPACKERS = ("_extract_member", "_unpack_zipfile")


def install() -> None:
    if "WALLABY_FETCHED" in os.environ:
        downloads = _Downloads()
        audit({"open", "os.rename"}, downloads.handle)
        audit({"urllib.Request", "http.client.connect"}, downloads.handle_request)
    if "WALLABY_MLFLOW" in os.environ:
        audit({"sqlite3.connect"}, _share_mlflow)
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


def _view() -> str:
    return os.path.join(os.environ.get("WALLABY_MIRROR") or os.environ["WALLABY_PROJECT"], "")


def _share_mlflow(_: str, arguments: tuple[Any, ...]) -> None:
    """Makes MLflow's database a link to the project's, before SQLite opens it."""
    store, name = os.environ.get("WALLABY_MLFLOW"), absolute(arguments[0])
    if store and name and name == _view() + os.path.basename(store):
        link = f"{name}.{os.urandom(8).hex()}"
        os.symlink(store, link)
        os.replace(link, name)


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
    """Records what shows a data set. Each record is a letter, perhaps a path, and a null byte.

    The path was downloaded (`d`), unpacked (`m`), overwritten after either (`-`), or written and read (`r`).
    The program has made an HTTP request (`h`), to a URL with a hyperparameter's value (`p`).
    """

    def __init__(self) -> None:
        self._view = _view()
        self._journal = os.environ["WALLABY_FETCHED"]
        self._fetched: set[str | None] = set()
        self._unread: set[str] = set()
        self._has_requested = False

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
        sign = "d" if is_renamed else _fetching(sys._getframe())
        if sign:
            self._fetched.add(name)
            self._record(sign, name)
        elif name in self._fetched:
            # Such as a pretrained model that is saved again.
            self._fetched.discard(name)
            self._record("-", name)

    def handle_request(self, event: str, arguments: tuple[Any, ...]) -> None:
        import json
        import re

        if not self._has_requested:
            self._has_requested = True
            self._record("h", "")
        path = str(arguments[0]).partition("://")[2].partition("/")[2] if event == "urllib.Request" else ""
        values = json.loads(os.environ.get("WALLABY_CONFIG", "{}")).values() if path else ()
        if any(re.search(rf"(?<!\d){re.escape(str(it))}(?!\d)", path) for it in values):
            self._record("p", "")

    def _record(self, sign: str, name: str) -> None:
        try:
            with open(self._journal, "ab", buffering=0) as journal:
                journal.write(os.fsencode(sign + name[len(self._view) :]) + b"\0")
        except OSError:
            # A full disk, or a process that has outlived its trial: its own write goes ahead.
            return


def _fetching(frame: FrameType | None) -> str | None:
    """The letter for a file that is written within this call."""
    while frame:
        name = frame.f_code.co_name
        if name in _UNPACKERS:
            return "m"
        # A function of the user's own, such as `download_and_tokenize`, may use the hyperparameters.
        if name == "urlretrieve" or "download" in name and "-packages" in frame.f_code.co_filename:
            return "d"
        frame = frame.f_back
    return None
