"""Finds the study of a name in a storage."""

import itertools
import os
import pathlib
import re
import shutil
import tempfile
import urllib.parse
import warnings
from typing import Any, Callable, Optional

from .._host.paths import local_path
from ._client import FUNCTION, Client
from ._interop import USE_SAMPLER, installed, require
from ._storage_file import StorageFile
from ._table import Event
from .exceptions import DuplicatedStudyError
from .logging import logger

_SQLITE = re.compile(r"sqlite(?:\+\w+)?://(?:/([^?]*))?(?:\?.*)?")

# Leaves room for a number within a file name's 255 bytes.
_NAME_MAX = 240

# In a run folder: how many trials were copied from Optuna's study.
_COPIED = ".copied-trials"


class Catalog:
    """The studies of a storage, or those in `runs/` without one.

    A study that Optuna has stored in the storage's file is copied when it is first loaded.
    """

    def __init__(self, storage: Any):
        self._memory: Optional[dict[str, Client]] = None
        self._file: Optional[StorageFile] = None
        url = getattr(getattr(storage, "_backend", storage), "url", storage)
        path = getattr(getattr(storage, "_backend", None), "_file_path", None)
        sqlite = _SQLITE.fullmatch(url) if isinstance(url, str) else None
        if sqlite and sqlite[1] not in (None, "", ":memory:"):
            path = sqlite[1]
        if path:
            path = local_path("the storage's file", path)
            self._file = StorageFile(pathlib.Path(os.path.realpath(path)), is_sqlite=bool(sqlite))
        elif sqlite or type(storage).__name__ == "InMemoryStorage":
            self._memory = {} if isinstance(storage, str) else vars(storage).setdefault("_wallaby_studies", {})
        elif storage is not None:
            # A URL may hold a password.
            kind = url.partition(":")[0] if isinstance(url, str) and "://" in url else type(storage).__name__
            raise NotImplementedError(f"the storage {kind} is not supported by wallaby.optuna: {USE_SAMPLER}")
        self._root = self._file.folder if self._file else pathlib.Path("runs").absolute()

    def warn_of_earlier_studies(self) -> None:
        if self._file and self._root.is_dir() and not self._file.has_folder():
            logger.warning(f"{self._file} was deleted or replaced; its earlier studies are in {self._root}")

    def names(self) -> list[str]:
        if self._memory is not None:
            return list(self._memory)
        runs = sorted(self._runs(), key=lambda run: _created(run[2]))
        return list(dict.fromkeys([*self._in_file(), *(name for name, _, _ in runs)]))

    def load(self, name: str, copy: Callable[[Any, pathlib.Path], None]) -> Optional[Client]:
        """`copy` writes a study of Optuna's to a new run folder."""
        if self._memory is not None:
            return self._memory.get(name)
        count = self._in_file().get(name)
        if count is not None and not self._folders(name):
            self._import(name, copy)
        elif count and count != (copied := _copied(self._folders(name)[-1])):
            warnings.warn(
                f"Optuna has stored {count} trials of {name!r} in {self._file}, but {copied} were copied to "
                f"{self._folders(name)[-1]}, which is used. Load it with Optuna, and pass the rest to add_trials",
                stacklevel=3,
            )
        if count is not None:
            logger.warning(
                f"{self._file} gets no further trials of {name!r}, so Optuna and its dashboard will not see them: "
                f"they go to {self._root}. To keep them in the file, {USE_SAMPLER}"
            )
        folders = [folder for folder in self._folders(name) if (folder / "run.json").exists()]
        client = Client.of_folder(folders[-1]) if folders else None
        return client if client and client.synced().events else None

    def create(self, creation: Event, may_exist: bool) -> Client:
        """Without a storage, an earlier study of the name stays beside the new one."""
        name = creation["name"]
        has_storage = self._file is not None or self._memory is not None
        if has_storage and not may_exist and name in self.names():
            raise _duplicate(name)
        if self._memory is not None:
            return self._memory.setdefault(name, Client(None, creation))
        self._prepare_root()
        for number in itertools.count(1):
            folder = self._folder(name, number)
            try:
                folder.mkdir()
            except FileExistsError:
                if has_storage and not may_exist:
                    raise _duplicate(name) from None
                if not may_exist or folder not in self._folders(name):
                    continue
            else:
                # One that was deleted may still be open here.
                Client.of_folder(folder).detach()
                if any(other != folder for other in self._folders(name)[-1:]):
                    folder.rmdir()
                    continue
            return Client.of_folder(folder, creation)
        raise AssertionError

    def delete(self, name: str) -> None:
        if name not in self.names():
            raise KeyError(f"there is no study {name!r}")
        if self._memory is not None:
            del self._memory[name]
            return
        for folder in self._folders(name):
            Client.of_folder(folder).detach()
            shutil.rmtree(folder)
        if name in self._in_file():
            optuna = require(f"deleting {name!r} from {self._file}")
            optuna.delete_study(study_name=name, storage=self._optuna_storage(optuna))

    def _folder(self, name: str, number: int) -> pathlib.Path:
        encoded = re.sub(r"^\.", "%2E", urllib.parse.quote(name, safe=""))
        if len(encoded) > _NAME_MAX:
            raise ValueError(
                f"the study name {name!r} is too long for a folder: expected {_NAME_MAX} ASCII characters"
            )
        return self._root / f"{encoded}-{number}"

    def _folders(self, name: str) -> list[pathlib.Path]:
        """Oldest first."""
        return [folder for other, _, folder in self._runs() if other == name]

    def _runs(self) -> list[tuple[str, int, pathlib.Path]]:
        if self._file and not self._file.has_folder() or not self._root.is_dir():
            return []
        runs = []
        for folder in self._root.iterdir():
            name, _, number = folder.name.rpartition("-")
            if number.isdigit() and not name.startswith(".") and folder.is_dir() and _is_ours(folder):
                runs.append((urllib.parse.unquote(name), int(number), folder))
        return sorted(runs)

    def _prepare_root(self) -> None:
        if self._file:
            self._file.prepare_folder()
        else:
            self._root.mkdir(exist_ok=True)

    def _in_file(self) -> dict[str, int]:
        """The studies that Optuna has stored in the file, with their numbers of trials."""
        if not self._file or not self._file.has_content():
            return {}
        if self._file.is_sqlite:
            query = "SELECT study_name, COUNT(trial_id) FROM studies LEFT JOIN trials USING (study_id) GROUP BY 1"
            return dict(self._file.rows("studies", f"{query} ORDER BY study_id"))
        if not installed() and self._runs():
            return {}
        optuna = require(f"reading {self._file}", "once, to copy its studies")
        summaries = optuna.get_all_study_summaries(self._optuna_storage(optuna), include_best_trial=False)
        return {summary.study_name: summary.n_trials for summary in summaries}

    def _optuna_storage(self, optuna: Any) -> Any:
        if self._file and self._file.is_sqlite:
            return f"sqlite:///{self._file}"
        return optuna.storages.JournalStorage(optuna.storages.journal.JournalFileBackend(str(self._file)))

    def _import(self, name: str, copy: Callable[[Any, pathlib.Path], None]) -> None:
        optuna = require(f"copying {name!r} from {self._file}", "once")
        source = optuna.load_study(study_name=name, storage=self._optuna_storage(optuna))
        self._prepare_root()
        with tempfile.TemporaryDirectory(prefix=".copy-", dir=self._root) as scratch:
            copy(source, pathlib.Path(scratch, "run"))
            pathlib.Path(scratch, "run", _COPIED).write_text(str(len(source.get_trials(deepcopy=False))))
            try:
                pathlib.Path(scratch, "run").rename(self._folder(name, 1))
            except OSError:
                # Another process may have been faster.
                if not self._folders(name):
                    raise


def _created(folder: pathlib.Path) -> float:
    try:
        return (folder / "study.json").stat().st_mtime
    except FileNotFoundError:
        return float("inf")


def _copied(folder: pathlib.Path) -> int:
    return int((folder / _COPIED).read_text()) if (folder / _COPIED).exists() else 0


def _is_ours(folder: pathlib.Path) -> bool:
    """One without a study file is being created."""
    try:
        return FUNCTION in (folder / "study.json").read_text(encoding="utf-8")
    except FileNotFoundError:
        return all(path.name.startswith(("run.", "study.")) for path in folder.iterdir())


def _duplicate(name: str) -> Exception:
    message = f"the storage has a study {name!r}: pass load_if_exists=True to continue it, or use another name"
    return DuplicatedStudyError(message)
