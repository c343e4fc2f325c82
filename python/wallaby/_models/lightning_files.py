"""Keeps the files and the memory of each `ModelCheckpoint` across a restart.

The files stay where the user wants them. Only the trial's folder reaches another machine, so those outside it are
copied into it, and put back where they are missing.
"""

import filecmp
import functools
import itertools
import os
import pathlib
import shutil
from typing import Any

from .. import programs
from . import lightning_loggers, places

_PATHS = ("best_model_path", "kth_best_model_path", "last_model_path")


class Files:
    def __init__(self, trainer: Any, place: places.Place):
        self._trainer, self._place = trainer, place
        self._folder = place.path / "lightning-copies"
        #: By a file's path, size and modification time.
        self._copies: dict[tuple[str, int, int], pathlib.Path] = {}
        self._used: set[pathlib.Path] = set()

    def _callbacks(self) -> list[Any]:
        return [it for it in self._trainer.callbacks if hasattr(it, "best_k_models") and it.dirpath]

    def save(self) -> dict[str, Any]:
        """Returns what `restore` needs. Call `remove_old_copies` once that is in a checkpoint."""
        self._used = set()
        lightning_loggers.save_tables(self._trainer, self._folder)
        return {it.state_key: self._save(it) for it in self._callbacks() if self._trainer.is_global_zero}

    def _save(self, callback: Any) -> dict[str, Any]:
        # Without a limit, copies of all would grow with every epoch.
        ranked = callback.best_k_models if callback.save_top_k != -1 else ()
        paths = [it for it in dict.fromkeys([callback.best_model_path, callback.last_model_path, *ranked]) if it]
        return {
            "links": {it: os.readlink(it) for it in paths if os.path.islink(it)},
            "sources": {it: self._source(it) for it in paths if os.path.exists(it) and not os.path.islink(it)},
            "names": sorted(os.listdir(callback.dirpath)) if os.path.isdir(callback.dirpath) else [],
            "last_step": getattr(callback, "_last_global_step_saved", 0),
            "last_path": getattr(callback, "_last_checkpoint_saved", ""),
        }

    def _source(self, path: str) -> str:
        """Where the trial's folder has this file."""
        if places.is_in_folder(path):
            return places.relative(path)
        key = _version(path)
        if key not in self._copies or not self._copies[key].exists():
            names = (self._folder / f"{self._trainer.global_step}-{it}.ckpt" for it in itertools.count())
            self._copies[key] = next(it for it in names if not it.exists())
            _copy(path, self._copies[key])
        self._used.add(self._copies[key])
        return places.relative(self._copies[key])

    def remove_old_copies(self) -> None:
        for copy in set(self._folder.glob("*.ckpt")) - self._used if self._trainer.is_global_zero else ():
            shutil.rmtree(copy) if copy.is_dir() else copy.unlink()

    def restore(self, checkpoint: dict[str, Any]) -> None:
        """Edits `checkpoint` before it is loaded, as a `ModelCheckpoint` ignores the state of another folder."""
        lightning_loggers.restore_tables(self._trainer, self._folder)
        for callback in self._callbacks():
            state = checkpoint.get("callbacks", {}).get(callback.state_key)
            saved = checkpoint.get("wallaby", {}).get("files", {}).get(callback.state_key, {})
            if not state or not state.get("dirpath"):
                continue
            if "://" in str(state["dirpath"]):
                callback.dirpath = state["dirpath"]
                continue
            moved = self._put_back(callback, state, saved) if self._trainer.is_global_zero else None
            moved = self._trainer.strategy.broadcast(moved)
            state.update({name: moved.get(state.get(name), "") for name in _PATHS}, dirpath=callback.dirpath)
            state["best_k_models"] = {moved[path]: score for path, score in state["best_k_models"].items()}
            callback.current_score = state.get("current_score")
            if saved:
                callback._last_global_step_saved = saved["last_step"]
                callback._last_checkpoint_saved = moved.get(saved["last_path"], saved["last_path"])
                self._overwrite_later_files(callback, saved["names"])

    def start_over(self) -> None:
        """For a fit that was interrupted before its first save."""
        for callback in self._callbacks():
            if not places.is_in_folder(callback.dirpath):
                self._overwrite_later_files(callback, [])

    def _put_back(self, callback: Any, state: dict[str, Any], saved: dict[str, Any]) -> dict[str, str]:
        """Returns the path that each of the files has now."""
        moved, links = {}, saved.get("links", {})
        for old in filter(None, dict.fromkeys([*(state.get(it) for it in _PATHS), *state["best_k_models"]])):
            name = os.path.relpath(old, state["dirpath"])
            target = old if name.startswith("..") else os.path.join(callback.dirpath, name)
            source = saved.get("sources", {}).get(old)
            if source and (programs.folder() / source).exists():
                target = self._restore_file(callback, programs.folder() / source, target)
            elif old in links and not os.path.lexists(target):
                os.makedirs(os.path.dirname(target), exist_ok=True)
                os.symlink(links[old], target)
            elif not os.path.lexists(target) and os.path.exists(old):
                _copy(old, target)
            moved[old] = target
        # In the trial's folder, a file is missing only if a better one has replaced it, which will happen again.
        if not all(map(os.path.lexists, moved.values())) and not places.is_in_folder(callback.dirpath):
            programs.warn(
                "a resumed trial lacks files that its ModelCheckpoint saved before: set dirpath to a path in "
                "wallaby.folder()"
            )
        return moved

    def _restore_file(self, callback: Any, source: pathlib.Path, target: str) -> str:
        """In a shared `dirpath`, a file of this name may be another trial's. The copy then gets a new name."""
        is_clone = self._place.was_cloned and not places.is_in_folder(target)
        if is_clone or not _is_equal(source, target):
            may_overwrite = self._is_own(target) or not getattr(callback, "_enable_version_counter", True)
            stem, ending = os.path.splitext(target)
            names = itertools.chain([target], (f"{stem}-v{it}{ending}" for it in itertools.count(1)))
            target = next(it for it in names if may_overwrite or not os.path.lexists(it))
            _copy(source, target)
        if source.parent == self._folder:
            self._copies[_version(target)] = source
        return target

    def _is_own(self, path: Any) -> bool:
        folders = lightning_loggers.own_folders(self._trainer, self._place)
        return places.is_in_folder(path) or any(map(pathlib.Path(path).resolve().is_relative_to, folders))

    def _overwrite_later_files(self, callback: Any, names: list[str]) -> None:
        """What was saved after the restored step is saved again, and must not get a `-v1` beside it."""
        if os.path.isdir(callback.dirpath) and self._is_own(callback.dirpath):
            later = {os.path.join(callback.dirpath, it) for it in os.listdir(callback.dirpath) if it not in names}
        else:
            later = set()
        if later := self._trainer.strategy.broadcast(later):
            callback.file_exists = functools.partial(_exists, callback.file_exists, later)


def _exists(exists: Any, ignored: set[str], path: str, trainer: Any) -> bool:
    if path in ignored:
        ignored.remove(path)
        return False
    return bool(exists(path, trainer))


def _version(path: str) -> tuple[str, int, int]:
    status = os.stat(path)
    return path, status.st_size, status.st_mtime_ns


def _is_equal(source: pathlib.Path, target: str) -> bool:
    if source.is_dir() or not os.path.isfile(target):
        return os.path.isdir(target)
    return source.samefile(target) or filecmp.cmp(source, target, shallow=False)


def _copy(source: Any, target: Any) -> None:
    """The checkpoint of a sharded model is a folder."""
    os.makedirs(os.path.dirname(target), exist_ok=True)
    if os.path.isdir(source):
        shutil.copytree(source, target, dirs_exist_ok=True)
    else:
        shutil.copyfile(source, target)
