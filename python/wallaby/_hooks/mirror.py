"""Keeps a trial's writes inside a view of the project that is no mount, and links to the project's large files."""

from __future__ import annotations

import os

from .imports import patch
from .view import absolute, audit

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# The audit events that change a file, and which of their arguments are paths.
_CHANGES = {
    "os.rename": (0, 1), "os.link": (1,), "os.symlink": (1,), "os.mkdir": (0,), "os.remove": (0,),
    "os.rmdir": (0,), "shutil.rmtree": (0,),
}  # fmt: skip

# The variables with the trial's own folders, which may be within the project.
_OWN_FOLDERS = ("WALLABY_MIRROR", "WALLABY_FOLDER", "WALLABY_PROCESS")
# Parts of the paths that trials are meant to share, or that are never loaded.
_NO_SAVES = ("/.", "__pycache__", "/mlruns/", "/wandb/", ".lock", ".log")


def install() -> None:
    if "WALLABY_MIRROR" in os.environ:
        hook = _Hook()
        audit({"open", "os.truncate", "sqlite3.connect", *_CHANGES}, hook.handle)
        loss = "torch.save may overwrite a large file of the project; save in $WALLABY_FOLDER"
        patch("torch.serialization._open_zipfile_writer", hook.watch_torch_save, "torch", loss)
        loss = "its artifacts may be lost; give the experiment an absolute artifact_location"
        patch("mlflow.utils.uri.resolve_uri_if_local", hook.record_in_project, "mlflow", loss)


class _Hook:
    def __init__(self) -> None:
        self._mirror = os.environ["WALLABY_MIRROR"]
        self._project = os.environ["WALLABY_PROJECT"]
        self._since = float(os.environ["WALLABY_MIRROR_SINCE"])
        self._own = tuple(os.path.realpath(os.environ[it]) + os.sep for it in _OWN_FOLDERS)
        self._overwritten: set[str] = set()

    def handle(self, event: str, arguments: tuple[Any, ...]) -> None:
        if event == "open":
            path, _, flags = arguments
            if flags & os.O_TRUNC:
                self._refuse_shared(path)
                self._unshare(path, "remove")
            elif flags & (os.O_WRONLY | os.O_RDWR):
                self._unshare(path, "copy")
        elif event in _CHANGES:
            if event == "os.rename":
                self._refuse_shared(arguments[1])
            for index in _CHANGES[event]:
                self._unshare(arguments[index], "keep")
        else:
            self._unshare(arguments[0], "copy")

    def watch_torch_save(self, open_writer: Any) -> Any:
        """`torch.save` opens its file in C++, which raises no audit event."""

        def open_watched_writer(target: Any, *arguments: Any, **options: Any) -> Any:
            self.handle("open", (target, "w", os.O_TRUNC))
            return open_writer(target, *arguments, **options)

        return open_watched_writer

    def _refuse_shared(self, path: Any) -> None:
        """An absolute path leads past the view. This stops the second trial that saves to it."""
        name = absolute(path)
        if not name or not name.startswith(self._project + os.sep) or name.startswith(self._own):
            return
        inner = name[len(self._project) :]
        if name in self._overwritten or any(it in inner for it in _NO_SAVES):
            return
        if os.path.isfile(name) and os.path.getmtime(name) > self._since:
            raise RuntimeError(
                f"another trial has written {name}: this system allows no overlay mount, so all trials share an "
                "absolute path into the project; use a relative path, or save in $WALLABY_FOLDER"
            )
        self._overwritten.add(name)

    def _break_hard_link(self, name: str, action: str) -> None:
        original = self._project + name[len(self._mirror) :]
        is_file = name.startswith(self._mirror + os.sep) and os.path.isfile(name) and os.path.isfile(original)
        if is_file and os.path.samefile(name, original):
            os.unlink(name)
            if action != "remove":
                import shutil

                shutil.copy(original, name)

    def record_in_project(self, resolve: Any) -> Any:
        """MLflow stores the folder of an experiment's artifacts, which must outlive this view."""

        def resolve_in_project(*arguments: Any, **options: Any) -> Any:
            from urllib.parse import quote

            uri = resolve(*arguments, **options)
            if isinstance(uri, str):
                uri = uri.replace(self._mirror, self._project).replace(quote(self._mirror), quote(self._project))
            return uri

        return resolve_in_project

    def _unshare(self, path: Any, action: str) -> None:
        """Replaces the links to the project on the way to `path`. If `path` is one, `action` applies to it."""
        name = absolute(path)
        if not name or not name.startswith(self._mirror + os.sep):
            return
        if action != "keep":
            self._break_hard_link(os.path.realpath(name), action)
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
