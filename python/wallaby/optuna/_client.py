"""Sends changes to a study's process, and keeps the table of its trials current."""

import contextlib
import copy
import datetime
import json
import os
import pathlib
import secrets
import sys
import threading
import uuid
import warnings
import weakref
from collections.abc import Iterable, Iterator
from typing import Any, Optional

from ..dynamic import labels_of
from ._connection import Connection, Worker
from ._frozen import FrozenTrial, TrialState, violation
from ._json import to_json
from ._table import Event, Table
from .distributions import BaseDistribution, CategoricalDistribution, _adopt
from .exceptions import StorageInternalError, UpdateFinishedTrialError
from .logging import logger

#: The `model.function` of such studies; `IN_CALLER` in src/run/code/python_host.rs.
FUNCTION = "study_code.py:objective_in_caller"

#: The sampler of a trial whose values are given.
NO_SEARCH = {
    "sampler": "Random",
    "seed": 0,
    "startup_trials": 1,
    "sampler_name": "added trials",
    "pruner_name": "none",
}

_NOTE = {"action": {"note": {}}, "durable": True}

# More studies in memory give up their process, and start another when they next change.
_PROCESSES_MAX = 16

_RESTARTS_MAX = 10

# The most characters of one attribute that are stored.
_JSON_MAX = 16 << 20

_clients: "weakref.WeakValueDictionary[int, Client]" = weakref.WeakValueDictionary()


class Client:
    """One study. `folder` is its run folder, or None if it is in memory."""

    def __init__(self, folder: Optional[pathlib.Path], creation: Optional[Event] = None):
        self.folder, self._creation = folder, creation
        self.table = Table({})
        self.lock = threading.RLock()
        self._connection: Optional[Connection] = None
        #: A request has not been answered, so the table may lack its event.
        self._is_behind = False
        self._is_batching = False
        #: Without a storage, this process gets its attributes back as they are, as in Optuna.
        self.keeps_objects = False
        self._worker = Worker()
        _clients[id(self)] = self

    @staticmethod
    def of_folder(folder: pathlib.Path, creation: Optional[Event] = None) -> "Client":
        """This process's client of a run folder. With `creation`, the study need not exist."""
        found = next((it for it in list(_clients.values()) if it.folder == folder), None)
        return found or Client(folder, creation)

    def __reduce__(self) -> tuple[Any, ...]:
        table = self.synced()
        return _unpickled, (self.folder, list(table.events), table.originals)

    def synced(self) -> Table:
        """The table, with what other processes have added."""
        if self.folder or self._is_behind or not self.table.events:
            self._request({"action": {"sync": {}}})
        return self.table

    def detach(self, moved_to: Optional[pathlib.Path] = None) -> None:
        """Releases the run folder. Unless that moves, what is left is a study in memory."""
        with self.lock:
            self._disconnect()
            self.folder = moved_to

    @contextlib.contextmanager
    def batch(self) -> Iterator[None]:
        """Its changes are stored together at its end."""
        with self.lock:
            try:
                self._is_batching = True
                yield
            finally:
                self._is_batching = False
            self._request({"action": {"sync": {}}, "durable": True})

    def working(self) -> contextlib.AbstractContextManager[None]:
        """Within it, the trials that this process owns outlive the study's process."""
        return (
            self._worker.alive(self.folder) if self.folder and self.folder.is_dir() else contextlib.nullcontext()
        )

    def planned(self) -> int:
        """Without a number of trials, samplers plan for the next hundred."""
        return (len(self.table.trials) // 100 + 1) * 100

    def ask(
        self,
        search: dict[str, Any],
        planned: int = 0,
        claim: Optional[str] = None,
        owned: bool = False,
        time: Optional[datetime.datetime] = None,
        key: Optional[str] = None,
    ) -> Optional[int]:
        """The number of a new trial, which `table.started` has under `key`; None if another has taken `claim`."""
        ask = {"search": search, "planned": min(planned, 2**32 - 1), "claim": claim, "owned": owned}
        key = key or new_key()
        event = {"op": "ask", "time": time and time.timestamp(), "request": key, "worker": self._worker.key}
        self._change(event, {"ask": ask}, durable=True)
        return self.table.started.get(key)

    def reserve(self, search: dict[str, Any]) -> None:
        """Fixes the numbers of the enqueued trials, so that another can be added after them."""
        for claim in list(self.table.waiting):
            ask = {"search": search, "planned": 0, "claim": claim, "owned": False}
            self._change({"op": "ask", "reserved": True}, {"ask": ask}, durable=True)

    def start(self, number: int, owned: bool = False, key: Optional[str] = None) -> Optional[int]:
        """Like `ask`, for a reserved trial."""
        key = key or new_key()
        self._request({"event": {"op": "start", "trial": number, "request": key}, **_NOTE})
        if owned and key in self.table.started:
            event = {"op": "own", "trial": number, "owned": True, "worker": self._worker.key}
            self._request({"event": event, **_NOTE})
        return self.table.started.get(key)

    def suggest(self, number: int, name: str, distribution: BaseDistribution, fixed: list[Any]) -> None:
        """Gives the trial a value: the one in `fixed`, or else the sampler's."""
        event = {"op": "suggest", "trial": number, "name": name, "distribution": distribution._to_json()}
        if isinstance(distribution, CategoricalDistribution):
            labels = labels_of(distribution.choices)
            fixed = [labels[distribution.to_internal_repr(value)] for value in fixed]
            if not all(label is choice for label, choice in zip(labels, distribution.choices)):
                event["ref"] = self._keep(distribution)
        self._change(event, _action_of(event, fixed))

    def report(self, number: int, step: int, value: float) -> None:
        self._change({"op": "report", "trial": number, "step": step, "value": repr(value)})

    def set_attribute(self, number: Optional[int], kind: str, key: str, value: Any) -> None:
        """Of a trial, or else of the study. `kind` is "user" or "system"."""
        event = {"op": "attribute", "trial": number, "kind": kind, "key": key, **self._encoded(key, value)}
        self._change(event)

    def enqueue(self, user_attrs: dict[str, Any], system_attrs: dict[str, Any]) -> None:
        fixed = {name: labels_of([value])[0] for name, value in system_attrs["fixed_params"].items()}
        event = self._encoded("user_attrs", [user_attrs, {**system_attrs, "fixed_params": fixed}])
        self._change({"op": "enqueue", **event, "ref": self._keep([user_attrs, system_attrs])})

    def tell(self, trial: FrozenTrial, reason: str = "") -> None:
        """Ends the trial of this number with this state and values."""
        event = {
            "op": "tell",
            "trial": trial.number,
            "state": TrialState(trial.state).name,
            "values": [repr(float(value)) for value in trial.values or ()],
            "violation": min(violation(trial), sys.float_info.max) if trial.constraints else None,
            "reason": reason.encode(errors="replace").decode()[:1000],
            "time": trial.datetime_complete and trial.datetime_complete.timestamp(),
        }
        self._change(event, durable=True)

    def complete(self, number: int, trial: FrozenTrial) -> None:
        """Gives a running trial the content of `trial`, and its end if it has one."""
        for name, theirs in trial.distributions.items():
            distribution, value = _adopt(theirs), trial.params[name]
            if not isinstance(distribution, CategoricalDistribution):
                value = distribution.to_external_repr(value.item() if hasattr(value, "item") else value)
            self.suggest(number, name, distribution, [value])
        for step, value in sorted(trial.intermediate_values.items()):
            self.report(number, int(step), float(value))
        for kind, attributes in (("user", trial.user_attrs), ("system", trial.system_attrs)):
            for key, value in attributes.items():
                self.set_attribute(number, kind, key, value)
        if trial.state != TrialState.RUNNING:
            ended = copy.copy(self.table.trials[number])
            ended.state, ended.values, ended.datetime_complete = trial.state, trial.values, trial.datetime_complete
            self.tell(ended, trial.system_attrs.get("fail_reason", ""))

    def importance(self, objective: int) -> dict[str, float]:
        return dict(self._request({"action": {"importance": {"objective": objective}}}))

    def _keep(self, original: Any) -> str:
        reference = uuid.uuid4().hex
        self.table.originals[reference] = original
        return reference

    def _encoded(self, key: str, value: Any) -> Event:
        """With a storage a value is its JSON, as in Optuna's databases. Otherwise, and if it has no JSON, it stays
        the object that it is."""
        is_object = value is not None and type(value) not in (bool, int, float, str)
        if not self.folder and is_object:
            return {"json": "null", "ref": self._keep(value)}
        text, is_whole = to_json(value)
        if not is_whole:
            warnings.warn(f"{key!r} is not JSON, so other processes see only its repr", stacklevel=4)
        if self.folder and len(text) > _JSON_MAX:
            problem = f"{key!r} has {len(text)} characters of JSON, expected at most {_JSON_MAX}: save a file"
            if not self.keeps_objects or key == "user_attrs":
                raise ValueError(problem)
            warnings.warn(f"{problem}; other processes see None", stacklevel=4)
            text, is_whole = "null", False
        if is_whole and self.keeps_objects and is_object:
            # The caller may fill the same buffer again.
            return {"json": text, "ref": self._keep(copy.deepcopy(value))}
        return {"json": text} if is_whole else {"json": text, "ref": self._keep(value)}

    def _change(self, event: Event, action: Optional[dict[str, Any]] = None, durable: bool = False) -> None:
        """A trial of `optimize` does not wait until its changes are stored: they are sent again if need be."""
        with self.lock:
            number = event.get("trial")
            self._require_open(number, self.synced() if self._is_behind else self.table)
            durable = (durable or number not in self.table.owned) and not self._is_batching
            try:
                self._request({"event": event, "action": action or _action_of(event), "durable": durable})
            except ValueError:
                self._require_open(number, self.table)
                raise

    def _require_open(self, number: Optional[int], table: Table) -> None:
        if number in table.abandoned:
            raise self._failure(f"trial {number} has failed, since its process or that of the study has ended")
        if number is not None and table.trials[number].state.is_finished():
            raise UpdateFinishedTrialError(f"trial {number} has finished, and cannot change")

    def _failure(self, problem: object) -> Exception:
        return StorageInternalError(f"{self.folder or 'the study in memory'}: {problem}")

    def _request(self, request: dict[str, Any]) -> Any:
        """If the study's process has ended, this starts another and asks that."""
        # The server would reject the whole line, without the number by which its response is known.
        json.dumps(request, ensure_ascii=False, allow_nan=False).encode()
        if request.get("durable") and "event" in request:
            request["event"].setdefault("request", new_key())
        with self.lock:
            self._is_behind = True
            try:
                response = self._exchange(request)
                if "storage_error" in response:
                    raise ConnectionError(response["storage_error"])
            except OSError as failure:
                self._disconnect()
                raise self._failure(failure) from None
            for event in response.get("events", ()):
                self.table.apply(event)
            self._is_behind = False
        if "error" in response:
            raise ValueError(response["error"])
        return response["result"]

    def _exchange(self, request: dict[str, Any]) -> dict[str, Any]:
        earlier, key = self.table.events, request.get("event", {}).get("request")
        for attempt in range(_RESTARTS_MAX):
            try:
                connection, events = self._connected(), self.table.events
                if attempt and self._is_batching and events[: len(earlier)] != earlier:
                    raise ConnectionError("the process that holds the study has ended; not all trials were added")
                if attempt and key and any(event.get("request") == key for event in events):
                    return {"result": None}
                return connection.request({**request, "since": len(events)})
            except (ConnectionResetError, ConnectionRefusedError, BrokenPipeError):
                self._disconnect()
            logger.warning(f"The process that holds the study {self.table.name!r} has ended; starting another")
        raise ConnectionError(f"the process that holds the study has ended {_RESTARTS_MAX} times in a row")

    def _disconnect(self) -> None:
        if self._connection:
            self._connection.close()

    def _connected(self) -> Connection:
        if self._connection and self._connection.is_open:
            return self._connection
        events = self.table.events
        creation = events[0] if events and not self.folder else self._creation
        own = {number for number, worker in self.table.owned.items() if worker == self._worker.key}
        own = {number for number in own if not self.table.trials[number].state.is_finished()}
        connection = Connection(self.folder, (_study_file(creation), creation) if creation else None, bool(own))
        if self.folder:
            # An earlier server may have died with events that it had not stored.
            table = Table(self.table.originals)
            for event in connection.request({"since": 0, "action": {"sync": {}}})["events"]:
                table.apply(event)
            if events and table.events[:1] != events[:1]:
                connection.close()
                raise ConnectionError("the folder now holds another study")
            for at, event in enumerate(events):
                if event.get("trial") in own and table.events[at : at + 1] != [event]:
                    again = {"since": len(table.events), "event": event, "action": _action_of(event)}
                    for new in connection.request(again)["events"]:
                        table.apply(new)
            self.table, self._creation = table, None
        else:
            _release_oldest()
            for event in events[1:]:
                connection.request({"since": sys.maxsize, "event": event, "action": _action_of(event)})
        self._connection = connection
        return connection


def creation_event(name: str, directions: Iterable[Any]) -> Event:
    words = [it if isinstance(it, str) else getattr(it, "name", repr(it)).lower() for it in directions]
    if not words or not set(words) <= {"minimize", "maximize"}:
        raise ValueError(f"the directions are {words}, expected 'minimize' or 'maximize' for each objective")
    if len(words) > 8:
        raise ValueError(f"the study has {len(words)} objectives, expected at most 8")
    return {"op": "create", "name": name, "directions": words, "seed": secrets.randbits(53)}


def new_key() -> str:
    """Tells a request from all others."""
    return os.urandom(8).hex()


def _release_oldest() -> None:
    connected = [
        it for it in list(_clients.values()) if not it.folder and it._connection and it._connection.is_open
    ]
    for client in connected[: max(0, len(connected) + 1 - _PROCESSES_MAX)]:
        if client.lock.acquire(blocking=False):
            # A running trial would lose the sampler's proposal.
            if all(trial.state.is_finished() for trial in client.table.trials):
                client._disconnect()
            client.lock.release()


def _unpickled(folder: Optional[pathlib.Path], events: list[Event], originals: dict[str, Any]) -> Client:
    """Without its folder, a study becomes a copy in memory."""
    if folder and (folder / "run.json").exists():
        client = Client.of_folder(folder)
        client.table.originals.update(originals)
        if client.synced().events[:1] == events[:1]:
            return client
    client = Client(None)
    client.table = Table(originals)
    for event in events:
        client.table.apply(event)
    return client


def _study_file(creation: Event) -> str:
    name = "".join(it if it.isascii() and it.isalnum() else "-" for it in creation["name"])
    document = {
        "study": {"name": name.strip("-")[:64] or "study"},
        "model": {"function": FUNCTION, "folder": "/"},
        "search": {"space": "dynamic", "order": "arrival", "policy": "none"},
        "objective": {"direction": creation["directions"], "limits": ["constraint_violation <= 0"]},
    }
    return json.dumps(document)


def _action_of(event: Event, fixed: Optional[list[Any]] = None) -> dict[str, Any]:
    """What an event changes in the journal. Without `fixed`, the action repeats a recorded event."""
    kind, trial = event["op"], event.get("trial")
    if kind == "ask":
        return {"ask": {"search": NO_SEARCH, "planned": 0, "claim": event["claim"], "owned": False}}
    if kind == "suggest":
        parameter = {"name": event["name"], **_domain(event["distribution"])}
        return {
            "suggest": {
                "trial": trial,
                "parameter": parameter,
                "fixed": [event["value"]] if fixed is None else fixed,
            }
        }
    if kind == "report":
        return {"report": {"trial": trial, "step": event["step"], "value": event["value"]}}
    if kind == "attribute" and trial is not None and event["kind"] == "user":
        value = json.loads(event["json"], parse_constant=str)
        return {"attribute": {"trial": trial, "name": event["key"], "value": value}}
    if kind in ("tell", "abandon"):
        ends = {
            "COMPLETE": {"completed": {"values": event.get("values"), "violation": event.get("violation")}},
            "PRUNED": {"pruned": {}},
        }
        end = ends.get(event.get("state", "")) or {"failed": event.get("reason") or "it failed"}
        return {"tell": {"trial": trial, "end": end}}
    return {"note": {}}


def _domain(distribution: dict[str, Any]) -> dict[str, Any]:
    if "choices" in distribution:
        return {"choices": distribution["choices"]}
    kind, low, high, step = (distribution[key] for key in ("type", "low", "high", "step"))
    if low == high:
        return {"choices": [low]}
    if kind == "int":
        return {kind: {"low": low, "high": high, "step": None if step == 1 else step, "log": distribution["log"]}}
    return {kind: {"low": repr(low), "high": repr(high), "step": step and repr(step), "log": distribution["log"]}}


def _unlock_in_child() -> None:
    for client in list(_clients.values()):
        client._worker.forget()
        client.lock, client._worker = threading.RLock(), Worker()


os.register_at_fork(after_in_child=_unlock_in_child)
