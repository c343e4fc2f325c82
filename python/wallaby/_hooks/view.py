"""Makes a private view of the project behave like the project."""

from __future__ import annotations

import errno
import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any, Callable


def install() -> None:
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


def view_root() -> str:
    return os.path.join(os.environ.get("WALLABY_MIRROR") or os.environ["WALLABY_PROJECT"], "")


def _share_mlflow(_: str, arguments: tuple[Any, ...]) -> None:
    """Makes MLflow's database a link to the project's, before SQLite opens it."""
    store, name = os.environ.get("WALLABY_MLFLOW"), absolute(arguments[0])
    if store and name and name == view_root() + os.path.basename(store):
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
