"""Lets a resumed fit log to the `version_N` that it had, where `ModelCheckpoint` saves by default."""

import contextlib
import csv
import os
import pathlib
import shutil
from typing import Any, Optional

from .. import programs
from . import places

#: Names the training in a version's folder. On another machine, the same number may be another trial's.
_OWNER = ".wallaby"
#: Trials that start together may find the same version free.
_ATTEMPTS_MAX = 100


def reuse_versions(trainer: Any, place: places.Place) -> None:
    """Call this before the loggers create their folders. A version that is set or was read already stays."""
    for index, logger in enumerate(trainer.loggers):
        if not _is_numbered(logger):
            continue
        if trainer.is_global_zero and logger._version is None:
            _take_version(logger, _saved_versions(place).get(_key(index, logger)), place)
        version = trainer.strategy.broadcast(logger._version)
        if logger._version is None:
            logger._version = version


def _take_version(logger: Any, saved: Optional[int], place: places.Place) -> None:
    """Takes the saved version unless another trial has it, and else the next free one."""
    logger._version = saved
    if not _is_local(logger.log_dir) or saved is not None and _owns(place, logger):
        return
    for _ in range(_ATTEMPTS_MAX):
        try:
            os.makedirs(logger.log_dir)
        except FileExistsError:
            logger._version = None
            continue
        # This one would warn of a folder that is not empty.
        if type(logger).__name__ == "CSVLogger":
            logger.experiment.save()
        pathlib.Path(logger.log_dir, _OWNER).write_text(place.token())
        return


def record_versions(trainer: Any, place: places.Place) -> None:
    """Call this when the loggers have started."""
    if place.record.get("versions") is not None:
        _keep_saved_config(trainer)
    if not trainer.is_global_zero:
        return
    before = _saved_versions(place)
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


def _saved_versions(place: places.Place) -> dict[str, Any]:
    return {} if place.was_cloned else dict(place.record.get("versions", {}))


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
