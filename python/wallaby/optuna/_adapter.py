"""The part of Optuna's private storage interface that its integrations, samplers and pruners use."""

import copy
from collections.abc import Container
from typing import Any, Optional

from ._client import Client
from ._frozen import FrozenTrial, StudyDirection, TrialState
from ._interop import LookAlike, missing_name


class StorageAdapter(LookAlike):
    """A trial's id is its number. There is one study, so its id is ignored."""

    def __init__(self, client: Client, is_backend: bool = False):
        self._client = client
        # Integrations check for these classes before they use a trial in several processes.
        shared = "storages.RDBStorage" if is_backend else "storages._CachedStorage"
        vars(self)["_optuna_class"] = shared if client.folder else "storages.InMemoryStorage"

    @property
    def _backend(self) -> "StorageAdapter":
        return StorageAdapter(self._client, is_backend=True)

    def get_study_id_from_name(self, study_name: str) -> int:
        if study_name != self._client.table.name:
            raise KeyError(f"there is no study {study_name!r}")
        return self._client.table.seed

    def get_study_directions(self, study_id: int) -> list[StudyDirection]:
        return list(self._client.table.directions)

    def get_trial(self, trial_id: int) -> FrozenTrial:
        return self._client.synced().trials[trial_id]

    def get_all_trials(
        self, study_id: int, deepcopy: bool = True, states: Optional[Container[TrialState]] = None
    ) -> list[FrozenTrial]:
        with self._client.lock:
            trials = self._client.synced().snapshot(states)
        return copy.deepcopy(trials) if deepcopy else trials

    def get_trial_params(self, trial_id: int) -> dict[str, Any]:
        return dict(self.get_trial(trial_id).params)

    def get_trial_user_attrs(self, trial_id: int) -> dict[str, Any]:
        return dict(self.get_trial(trial_id).user_attrs)

    def get_trial_system_attrs(self, trial_id: int) -> dict[str, Any]:
        return dict(self.get_trial(trial_id).system_attrs)

    def set_trial_user_attr(self, trial_id: int, key: str, value: Any) -> None:
        self._client.set_attribute(trial_id, "user", key, value)

    def set_trial_system_attr(self, trial_id: int, key: str, value: Any) -> None:
        self._client.set_attribute(trial_id, "system", key, value)

    def get_study_system_attrs(self, study_id: int) -> dict[str, Any]:
        return dict(self._client.synced().attributes["system"])

    def set_study_system_attr(self, study_id: int, key: str, value: Any) -> None:
        self._client.set_attribute(None, "system", key, value)

    def __getattr__(self, name: str) -> Any:
        raise missing_name("study._storage", name, "pass study.to_optuna() to code that needs Optuna's storage")
