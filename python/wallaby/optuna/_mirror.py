"""Lets Wallaby's samplers propose for any study, such as one of Optuna itself."""

import copy
import random
import threading
from typing import Any

from ._client import NO_SEARCH, Client, creation_event
from ._frozen import TrialState
from .distributions import _adopt


class Mirror:
    """A copy of a study in memory. The study's own storage is the only record."""

    def __init__(self) -> None:
        self._lock = threading.Lock()
        self._identity: Any = None
        # By a trial's number in Optuna: its number here, and the start of those that this process samples.
        self._numbers: dict[int, int] = {}
        self._sampled: dict[int, Any] = {}

    def sample(self, sampler: Any, study: Any, trial: Any, name: str, distribution: Any) -> Any:
        with self._lock:
            if self._sampled.get(trial.number, self) != trial.datetime_start:
                self._update(study, trial.number)
                self._propose(sampler, trial)
            client, number = self._client, self._numbers[trial.number]
            client.suggest(number, name, _adopt(distribution), [])
            return client.table.trials[number].params[name]

    def _update(self, study: Any, own: int) -> None:
        # With Hyperband, `study.trials` has only those of one bracket.
        trials = study._storage.get_all_trials(study._study_id, deepcopy=False)
        # A study that was deleted and created again has the same name.
        identity = study.study_name, study.directions, [it.datetime_start for it in trials[:1]]
        if identity != self._identity:
            self._client = Client(None, creation_event("copy", study.directions))
            self._identity, self._numbers, self._sampled = identity, {}, {}
        client = self._client
        for other in trials:
            if other.number == own or not (other.params or other.state.is_finished()):
                continue
            if other.number not in self._numbers:
                self._numbers[other.number] = client.ask(NO_SEARCH) or 0
            if not client.synced().trials[self._numbers[other.number]].state.is_finished():
                self._follow(other)

    def _follow(self, other: Any) -> None:
        other = copy.copy(other)
        other.user_attrs = {}
        other.system_attrs = {key: it for key, it in other.system_attrs.items() if key.startswith("constraints")}
        if other.state.is_finished():
            self._sampled.pop(other.number, None)
        else:
            other.state, other.intermediate_values = TrialState.RUNNING, {}
        self._client.complete(self._numbers[other.number], other)

    def _propose(self, sampler: Any, trial: Any) -> None:
        client = self._client
        search = {**NO_SEARCH, **sampler._settings(client.synced().seed)}
        # The sampler draws by the number here, which workers that start together would share.
        if len(client.table.trials) != trial.number:
            search["seed"] = random.Random(f"{search['seed']} {trial.number}").getrandbits(63)
        self._numbers[trial.number] = client.ask(search, client.planned()) or 0
        self._sampled[trial.number] = trial.datetime_start
