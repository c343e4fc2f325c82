"""Lets a resumed fit log to the `version_N` that it had, where `ModelCheckpoint` saves by default."""

import contextlib
import csv
import os
import pathlib
import shutil
from typing import Any

from .. import programs
from . import places

#: Names the training in a version's folder. On another machine, the same number may be another trial's.
_OWNER = ".wallaby"


def reuse_versions(trainer: Any, place: places.Place) -> None:
    """Call this before the loggers create their folders. A version that is set or was read already stays."""
    for index, logger in enumerate(trainer.loggers):
        if not _is_numbered(logger) or logger._version is not None:
            continue
        if trainer.is_global_zero:
            saved = place.record.get("versions", {}).get(_key(index, logger))
            logger._version = None if place.was_cloned else saved
            if logger._version is not None and os.path.exists(logger.log_dir) and not _owns(place, logger):
                logger._version = None
            if not os.path.exists(folder := logger.log_dir) and _is_local(folder):
                os.makedirs(folder, exist_ok=True)
                pathlib.Path(folder, _OWNER).write_text(place.token())
        logger._version = trainer.strategy.broadcast(logger._version)


def record_versions(trainer: Any, place: places.Place) -> None:
    """Call this when the loggers have started."""
    if place.record.get("versions") is not None:
        _keep_saved_config(trainer)
    if not trainer.is_global_zero:
        return
    before = {} if place.was_cloned else place.record.get("versions", {})
    versions = {_key(index, it): _version(it) for index, it in enumerate(trainer.loggers)}
    for key, logger in zip(versions, trainer.loggers):
        if before.get(key, versions[key]) != versions[key]:
            programs.warn(
                f"a resumed trial's {type(logger).__name__} logs to a new version: to keep one, give each trial "
                "its own `version`, or the id of a run"
            )
    place.update(versions=versions)


def own_folders(trainer: Any, place: places.Place) -> list[pathlib.Path]:
    """The loggers' folders that no other training writes to."""
    return [pathlib.Path(it.log_dir).resolve() for it in trainer.loggers if _is_numbered(it) and _owns(place, it)]


def save_tables(trainer: Any, folder: pathlib.Path) -> None:
    """Copies each `metrics.csv`, which `CSVLogger` deletes when it starts again."""
    for logger, table, copy in _tables(trainer, folder):
        logger.save()
        with contextlib.suppress(FileNotFoundError):
            if table.stat().st_size:
                folder.mkdir(parents=True, exist_ok=True)
                shutil.copyfile(table, copy)


def restore_tables(trainer: Any, folder: pathlib.Path) -> None:
    for logger, table, copy in _tables(trainer, folder):
        if copy.exists():
            shutil.copyfile(copy, table)
            with open(table, newline="") as file:
                logger.experiment.metrics_keys, logger.experiment.metrics = next(csv.reader(file), []), []


def _tables(trainer: Any, folder: pathlib.Path) -> list[tuple[Any, pathlib.Path, pathlib.Path]]:
    loggers = [it for it in trainer.loggers if _is_numbered(it) and trainer.is_global_zero]
    paths = [(it, getattr(it.experiment, "metrics_file_path", None)) for it in loggers]
    local = [(logger, path) for logger, path in paths if path and _is_local(path)]
    return [(it, pathlib.Path(path), folder / f"logger-{index}.csv") for index, (it, path) in enumerate(local)]


def _keep_saved_config(trainer: Any) -> None:
    """`LightningCLI` refuses to start in a folder that has its `config.yaml`."""
    for callback in trainer.callbacks:
        if hasattr(callback, "already_saved") and hasattr(callback, "config_filename"):
            exists = os.path.isfile(os.path.join(trainer.log_dir or "", callback.config_filename))
            callback.already_saved |= trainer.strategy.broadcast(exists)


def _key(index: int, logger: Any) -> str:
    return f"{index} {type(logger).__name__}"


def _version(logger: Any) -> Any:
    return logger.version if isinstance(logger.version, (int, str)) else None


def _is_numbered(logger: Any) -> bool:
    return hasattr(logger, "_get_next_version") and hasattr(logger, "_version")


def _is_local(path: Any) -> bool:
    return "://" not in str(path)


def _owns(place: places.Place, logger: Any) -> bool:
    with contextlib.suppress(OSError):
        return pathlib.Path(logger.log_dir, _OWNER).read_text() == place.token()
    return False
