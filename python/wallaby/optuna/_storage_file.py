"""Ties the file that a storage names to the folder of its studies, by an id that both hold."""

import contextlib
import fcntl
import glob
import hashlib
import itertools
import json
import os
import pathlib
import sqlite3
import time
import uuid
from collections.abc import Iterator
from typing import Any, NamedTuple, Optional

from ._client import Client
from .exceptions import StorageInternalError
from .logging import logger

# The table of a database, or the field of a journal's line, that holds the marker.
_MARKER = "wallaby_storage"

# Optuna skips a journal's line that deletes a study which does not exist.
_SKIPPED_LINE = {"op_code": 1, "worker_id": "wallaby", "study_id": -1}

# The file in the folder that holds the id.
_ID = ".storage-id"

# Seconds to wait for the process of a study whose last script has ended.
_EXIT_WAIT = 5.0


class _Marker(NamedTuple):
    id: str
    #: Where the studies were when the file was marked.
    folder: str


class StorageFile:
    """Deleting or replacing the file starts afresh, as with Optuna. No study is deleted by that."""

    def __init__(self, path: pathlib.Path, is_sqlite: bool):
        self.path, self.is_sqlite = path, is_sqlite
        self.folder = pathlib.Path(f"{path}.wallaby")

    def __str__(self) -> str:
        return str(self.path)

    def has_folder(self) -> bool:
        """Whether `folder` has this file's studies. An error if they are elsewhere."""
        with self._locked():
            return self._find_folder()

    def prepare_folder(self) -> None:
        """Creates the file and its folder. The studies of an earlier file move aside."""
        with self._locked():
            if not self._find_folder():
                self._set_aside()
                self.folder.mkdir()
            if not _id_of(self.folder):
                marker = self._marker() or self._mark()
                (self.folder / _ID).write_text(marker.id)

    def has_content(self) -> bool:
        """False only if Optuna has stored nothing in it."""
        if not self.path.exists():
            return False
        with self.path.open("rb") as lines:
            return self.is_sqlite or not all(map(_marker_in, lines))

    def rows(self, table: str, query: str) -> list[Any]:
        """Empty if the database lacks the table."""
        try:
            with contextlib.closing(sqlite3.connect(f"{self.path.as_uri()}?mode=ro", uri=True)) as database:
                has_table = database.execute("SELECT 1 FROM sqlite_master WHERE name = ?", [table]).fetchall()
                return database.execute(query).fetchall() if has_table else []
        except sqlite3.Error as failure:
            raise StorageInternalError(f"{self}: {failure}") from None

    def _find_folder(self) -> bool:
        if not self.path.exists():
            return False
        marker, owner = self._marker(), _id_of(self.folder)
        if self.folder.is_dir() and (owner is None or owner == (marker.id if marker else self._digest())):
            return True
        if not marker:
            return False
        earlier = glob.glob(f"{glob.escape(str(self.folder))}.*")
        others = glob.glob(f"{glob.escape(marker.folder)}*")
        others += glob.glob(f"{glob.escape(str(self.path.parent))}/*.wallaby*")
        found = next((it for it in earlier + others if _id_of(pathlib.Path(it)) == marker.id), None)
        if found is None:
            advice = f"bring that folder to {self.folder}. To go on without them, make that an empty folder"
            raise StorageInternalError(f"the studies of {self} were in {marker.folder}: {advice}")
        if found not in earlier:
            advice = f"move or copy that folder to {self.folder}"
            raise StorageInternalError(f"{self} was moved or copied without its studies in {found}: {advice}")
        self._set_aside()
        _move(pathlib.Path(found), self.folder)
        logger.warning(f"{self} is back, so its studies were moved back from {found}")
        return True

    def _set_aside(self) -> None:
        if self.folder.is_dir():
            names = (pathlib.Path(f"{self.folder}.{number}") for number in itertools.count(1))
            kept = next(name for name in names if not name.exists())
            _move(self.folder, kept)
            logger.warning(f"{self} was deleted or replaced, so its earlier studies were moved to {kept}")

    def _marker(self) -> Optional[_Marker]:
        if not self.path.exists():
            return None
        if self.is_sqlite:
            return next((_Marker(*row) for row in self.rows(_MARKER, f"SELECT id, folder FROM {_MARKER}")), None)
        with self.path.open("rb") as lines:
            return next(filter(None, map(_marker_in, lines)), None)

    def _mark(self) -> _Marker:
        """Optuna can still use the file. One that is read-only is known by its content."""
        marker = _Marker(uuid.uuid4().hex, str(self.folder))
        if self.path.exists() and not os.access(self.path, os.W_OK):
            return marker._replace(id=self._digest())
        if not self.is_sqlite:
            with self.path.open("a", encoding="utf-8") as journal:
                journal.write(json.dumps({**_SKIPPED_LINE, _MARKER: marker}) + "\n")
                journal.flush()
                os.fsync(journal.fileno())
            return marker
        try:
            with contextlib.closing(sqlite3.connect(self.path)) as database, database:
                database.execute(f"CREATE TABLE IF NOT EXISTS {_MARKER} (id TEXT, folder TEXT)")
                database.execute(f"INSERT INTO {_MARKER} VALUES (?, ?)", marker)
        except sqlite3.Error as failure:
            raise StorageInternalError(f"{self}: {failure}") from None
        return marker

    def _digest(self) -> str:
        return hashlib.sha256(self.path.read_bytes()).hexdigest()

    @contextlib.contextmanager
    def _locked(self) -> Iterator[None]:
        """Excludes other processes, if the file system can lock a folder."""
        with contextlib.ExitStack() as stack:
            with contextlib.suppress(OSError):
                descriptor = os.open(self.path.parent, os.O_RDONLY)
                stack.callback(os.close, descriptor)
                fcntl.flock(descriptor, fcntl.LOCK_EX)
                # A child that is forked meanwhile shares the lock.
                stack.callback(fcntl.flock, descriptor, fcntl.LOCK_UN)
            yield


def _marker_in(line: bytes) -> Optional[_Marker]:
    fields = json.loads(line).get(_MARKER) if _MARKER.encode() in line else None
    return _Marker(*fields) if fields else None


def _id_of(folder: pathlib.Path) -> Optional[str]:
    try:
        return (folder / _ID).read_text() or None
    except (FileNotFoundError, NotADirectoryError):
        return None


def _move(folder: pathlib.Path, target: pathlib.Path) -> None:
    """This process's studies follow. That of another would go on writing to the old place."""
    clients = {run: Client.of_folder(run) for run in folder.iterdir() if run.is_dir()}
    for run, client in clients.items():
        client.detach(moved_to=run)
        if _is_in_use(run):
            problem = "belongs to a storage file that was deleted or replaced, but another process still uses it"
            raise StorageInternalError(f"{run} {problem}: end that process, or use another file name")
    folder.rename(target)
    for run, client in clients.items():
        client.detach(moved_to=target / run.name)


def _is_in_use(run: pathlib.Path) -> bool:
    """The lock is that of src/run/folder.rs."""
    with contextlib.suppress(OSError), (run / "run.lock").open("rb") as lock:
        deadline = time.monotonic() + _EXIT_WAIT
        while True:
            try:
                fcntl.flock(lock, fcntl.LOCK_SH | fcntl.LOCK_NB)
                break
            except BlockingIOError:
                if time.monotonic() > deadline:
                    return True
                time.sleep(0.05)
    return False
