"""A study as a fold over its events. Stored studies hold these events, so their fields never change."""

import copy
import dataclasses
import datetime
import json
from collections.abc import Container
from typing import Any, Optional

from ._frozen import FrozenTrial, StudyDirection, TrialState, violation
from .distributions import _from_json

Event = dict[str, Any]


@dataclasses.dataclass
class Waiting:
    """An enqueued trial."""

    user_attrs: dict[str, Any]
    #: `fixed_params` has its hyperparameters.
    system_attrs: dict[str, Any]


class Table:
    """`originals` has the objects of this process that an event's `ref` names; the event has them as JSON.

    An event whose `apply` was interrupted is applied again, which must give the same table.
    """

    def __init__(self, originals: dict[str, Any]):
        self.originals = originals
        self.events: list[Event] = []
        self.name, self.seed = "", 0
        self.directions: list[StudyDirection] = []
        self.attributes: dict[str, dict[str, Any]] = {"user": {}, "system": {}}
        self.trials: list[FrozenTrial] = []
        #: Enqueued trials that follow all of `trials`, by the claim with which a trial takes one.
        self.waiting: dict[str, Waiting] = {}
        self._claimed: dict[str, Waiting] = {}
        #: Enqueued trials among `trials`, where they keep their numbers since later ones were added.
        self.reserved: set[int] = set()
        #: The trial that the request with this key has started.
        self.started: dict[str, int] = {}
        #: Trials that fail with their worker, with its key, and those that have failed so.
        self.owned: dict[int, Optional[str]] = {}
        self.abandoned: set[int] = set()
        #: The latest of each name.
        self.distributions: dict[str, Any] = {}
        self.claims: set[str] = set()
        self.excluded: set[int] = set()
        #: By the first objective.
        self.best: Optional[FrozenTrial] = None

    def apply(self, event: Event) -> None:
        getattr(self, f"_{event['op']}")(event)
        self.events.append(event)

    def is_ranked(self, trial: FrozenTrial) -> bool:
        return trial.state == TrialState.COMPLETE and trial.number not in self.excluded and not violation(trial)

    def snapshot(self, states: Optional[Container[TrialState]]) -> list[FrozenTrial]:
        """The trials in these states, enqueued ones too. As in Optuna, later events do not change them."""
        trials = [trial if trial.state.is_finished() else _snapshot(trial) for trial in self.trials]
        for at, entry in enumerate(self.waiting.values(), len(trials)):
            attributes = (dict(entry.user_attrs), dict(entry.system_attrs))
            trials.append(FrozenTrial(at, TrialState.WAITING, None, None, None, {}, {}, *attributes, {}, at))
        return [trial for trial in trials if states is None or trial.state in states]

    def costs(self, trial: FrozenTrial) -> list[float]:
        """Its values, of which lower is better."""
        pairs = zip(trial.values or (), self.directions)
        return [-value if direction == StudyDirection.MAXIMIZE else value for value, direction in pairs]

    def _content(self, event: Event) -> Any:
        return self.originals[event["ref"]] if event.get("ref") in self.originals else json.loads(event["json"])

    def _create(self, event: Event) -> None:
        self.name, self.seed = event["name"], event["seed"]
        self.directions = [StudyDirection[direction.upper()] for direction in event["directions"]]

    def _attribute(self, event: Event) -> None:
        number, kind = event.get("trial"), event["kind"]
        attributes = self.attributes[kind] if number is None else getattr(self.trials[number], f"{kind}_attrs")
        attributes[event["key"]] = self._content(event)

    def _enqueue(self, event: Event) -> None:
        self.waiting[f"enqueued-{len(self.events)}"] = Waiting(*self._content(event))

    def _ask(self, event: Event) -> None:
        number, start = event["trial"], _time(event)
        trial = FrozenTrial(number, TrialState.RUNNING, None, start, None, {}, {}, {}, {}, {}, number)
        if claim := event.get("claim"):
            self.claims.add(claim)
            if waiting := self.waiting.get(claim) or self._claimed.get(claim):
                self._claimed[claim] = waiting
                self.waiting.pop(claim, None)
                trial.user_attrs, trial.system_attrs = dict(waiting.user_attrs), dict(waiting.system_attrs)
        self.trials[number:] = [trial]
        if event.get("reserved"):
            trial.state, trial.datetime_start = TrialState.WAITING, None
            self.reserved.add(number)
        elif "request" in event:
            self.started[event["request"]] = number
        if event.get("owned"):
            self._own(event)

    def _start(self, event: Event) -> None:
        """Of several requests for a reserved trial, the first gets it."""
        trial = self.trials[event["trial"]]
        if trial.number in self.reserved:
            trial.state, trial.datetime_start = TrialState.RUNNING, _time(event)
            self.started[event["request"]] = trial.number
            self.reserved.remove(trial.number)

    def _own(self, event: Event) -> None:
        self.owned[event["trial"]] = event.get("worker")

    def _suggest(self, event: Event) -> None:
        trial, name = self.trials[event["trial"]], event["name"]
        distribution = self.originals.get(event.get("ref", "")) or _from_json(event["distribution"])
        is_choice = "choices" in event["distribution"]
        trial.params[name] = distribution.to_external_repr(event["choice"]) if is_choice else event["value"]
        trial.distributions[name] = self.distributions[name] = distribution

    def _report(self, event: Event) -> None:
        self.trials[event["trial"]].intermediate_values[event["step"]] = float(event["value"])

    def _tell(self, event: Event) -> None:
        trial = self.trials[event["trial"]]
        trial.values = [float(value) for value in event["values"]] or None
        trial.state, trial.datetime_complete = TrialState[event["state"]], _time(event)
        self._rank(trial)

    def _abandon(self, event: Event) -> None:
        """Its process has ended. It is tried again once: the configuration may have been the cause."""
        trial = self.trials[event["trial"]]
        trial.state, trial.datetime_complete = TrialState.FAIL, _time(event)
        self.abandoned.add(trial.number)
        if "failed_trial" not in trial.system_attrs:
            kept = {key: it for key, it in trial.system_attrs.items() if key == "grid_point"}
            fixed = {**trial.system_attrs.get("fixed_params", {}), **trial.params}
            history = {"failed_trial": trial.number, "retry_history": [trial.number], "fixed_params": fixed}
            self.waiting[f"retry-{trial.number}"] = Waiting(dict(trial.user_attrs), {**kept, **history})

    def _exclude(self, event: Event) -> None:
        (self.excluded.add if event["excluded"] else self.excluded.discard)(event["trial"])
        self.best = None
        for trial in self.trials:
            self._rank(trial)

    def _rank(self, trial: FrozenTrial) -> None:
        if self.is_ranked(trial):
            self.best = min(trial, self.best or trial, key=lambda it: (self.costs(it)[0], it.number))


def _snapshot(trial: FrozenTrial) -> FrozenTrial:
    twin = copy.copy(trial)
    vars(twin).update({name: dict(field) for name, field in vars(trial).items() if isinstance(field, dict)})
    return twin


def _time(event: Event) -> datetime.datetime:
    return datetime.datetime.fromtimestamp(event.get("time") or event["at"] / 1000)
