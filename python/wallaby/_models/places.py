"""Gives each training of a trial, such as a fold, its own place in the trial's folder.

The first has the folder itself, and later ones `training-2` and so on. A restarted program may skip trainings
that it has finished, so a training is recognised by its data and labels, and by its order only among equals.
"""

import base64
import contextlib
import fcntl
import functools
import itertools
import json
import os
import pathlib
import pickle
import tempfile
from typing import IO, Any, NamedTuple, Optional

from .. import programs
from . import preemption

# With this ending, the study stores the file but does not take a change of it for a save.
_RECORD = "wallaby.jsonl"
_BY_ORDER = (
    "after a restart, a training was taken for a finished one by its order, and returned that one's model; "
    "if your script skips finished trainings by itself, give each its own output_dir or dirpath"
)


class Identity(NamedTuple):
    #: A digest of the training data, if it can be read without side effects. Other data is another training.
    data: Optional[str]
    #: Settings that may tell trainings apart, but may also change with a restart, as a timestamp does.
    labels: list[str]


class Place:
    """A folder, and a small record of the training in it."""

    def __init__(self, number: int, is_writer: bool = False):
        self.number, self.is_writer = number, is_writer
        self.path = programs.folder() / (f"training-{number}" if number > 1 else "")
        self.record: dict[str, Any] = {}
        self._lock: Optional[IO[bytes]] = None
        with contextlib.suppress(OSError, ValueError):
            self.record = json.loads((self.path / _RECORD).read_text()) if may_resume() else {}
        #: Whether another trial has trained here, whose files outside the folder are not this one's.
        self.was_cloned = self.record.get("token", self.token()) != self.token()

    def update(self, **fields: Any) -> None:
        self.record.update(fields)
        if self.is_writer and preemption.resumes():
            self.path.mkdir(exist_ok=True)
            partial = self.path / f"partial-{_RECORD}"
            partial.write_text(json.dumps(self.record) + "\n")
            partial.replace(self.path / _RECORD)

    def column(self) -> dict[str, int]:
        """Tells the reports of later trainings apart, also when a restart comes between them."""
        return {"training": self.number} if self.number > 1 else {}

    def token(self) -> str:
        """Equal in all processes of this training, and different in any other trial."""
        return " ".join([*(os.environ.get(f"WALLABY_{it}", "") for it in ("TRIAL", "SEED")), str(self.number)])

    def release(self) -> None:
        if self._lock:
            # Closing is not enough while forked data loader workers have the file open.
            fcntl.flock(self._lock, fcntl.LOCK_UN)
            self._lock.close()
        self._lock = None

    def _mark_running(self) -> None:
        self._lock = open(_claims() / "running", "wb")
        try:
            fcntl.flock(self._lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
        except BlockingIOError:
            self.update(is_concurrent=True)


def in_trial() -> bool:
    return "WALLABY_REPORT" in os.environ


def may_resume() -> bool:
    """A command that hops lacks the variable, and always gets its folder."""
    return in_trial() and os.environ.get("WALLABY_RESUMES") != "false"


def upcoming(labels: Optional[list[str]] = None) -> Place:
    """The place that the next training will probably get."""
    return Place(_choose(Identity(None, labels or []))[0])


def claim(identity: Identity, is_writer: bool, broadcast: Any) -> Place:
    """The place of the training that is starting. All ranks call this, and `broadcast` shares the writer's."""
    place = None
    while is_writer and not place:
        number, warning = _choose(identity)
        with contextlib.suppress(FileExistsError):
            (_claims() / str(number)).mkdir()
            place = Place(number, is_writer)
            place.update(**identity._asdict(), token=place.token())
            place._mark_running()
            if warning:
                programs.warn(warning)
    number, record = broadcast(place and (place.number, place.record))
    place = place or Place(number)
    place.record = record
    return place


def _choose(identity: Identity) -> tuple[int, Optional[str]]:
    """The number of a place that is not claimed, and a warning."""
    claimed = {int(it.name) for it in _claims().glob("[0-9]*")}
    later = (it.parent.name.partition("-")[2] for it in programs.folder().glob(f"training-*/{_RECORD}"))
    last = max((int(it) for it in later if it.isdigit()), default=1)
    records = {number: Place(number).record for number in range(1, last + 1)}
    free = {number: it for number, it in records.items() if number not in claimed}
    new = next(it for it in itertools.count(1) if it not in claimed and not records.get(it))
    if not any(free.values()):
        return new, None
    if any(it.get("is_concurrent") for it in records.values()):
        return new, "trainings that run at the same time within a trial start over after an interruption"
    same = [number for number, it in free.items() if None in (identity.data, it.get("data"))]
    same += [number for number, it in free.items() if it.get("data") == identity.data]
    if same:
        chosen = max(same, key=lambda it: (_similarity(free[it], identity), -it))
        others = [_similarity(it, identity) for number, it in records.items() if number != chosen]
        is_told_apart = bool(others) and max(others) < _similarity(free[chosen], identity)
        return chosen, _BY_ORDER if free[chosen].get("has_ended") and not is_told_apart else None
    if last == 1 and "WALLABY_DONOR" in os.environ:
        return 1, None
    advice = "if it is the same training, seed the code that makes or splits the data"
    if last == 1 and not free[1].get("has_ended"):
        return 1, f"a training resumes with other data than it had before: {advice}"
    return new, f"a training starts anew, because the saved ones had other data: {advice}"


def _similarity(record: dict[str, Any], identity: Identity) -> tuple[bool, int]:
    has_same_data = identity.data is not None and record.get("data") == identity.data
    # A place without a record, which the program has cleared, contradicts no label.
    return has_same_data, -len(set(identity.labels) - set(record.get("labels", identity.labels)))


def _claims() -> pathlib.Path:
    """A folder that lasts until the trial is restarted. Its trainings may each run in another process."""
    home = pathlib.Path(os.environ.get("WALLABY_PROCESS", os.devnull), "home")
    path = (home if os.access(home, os.W_OK) else _scratch()) / "wallaby-trainings"
    path.mkdir(exist_ok=True)
    return path


@functools.cache
def _scratch() -> pathlib.Path:
    return pathlib.Path(tempfile.mkdtemp())


def is_in_folder(path: Any) -> bool:
    return pathlib.Path(path).resolve().is_relative_to(programs.folder().resolve())


def relative(path: Any) -> str:
    """The folder has another path on another machine, so records hold paths that are relative to it."""
    return os.path.relpath(os.path.realpath(path), programs.folder().resolve())


def pack(value: Any) -> str:
    return base64.b64encode(pickle.dumps(value, 4)).decode()


def unpack(text: str) -> Any:
    return pickle.loads(base64.b64decode(text))
