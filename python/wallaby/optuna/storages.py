"""Storages. One that names a file keeps its studies as run folders in FILE.wallaby."""

import os
import sys
import types
import warnings
from typing import Any, Optional, Union

from ._frozen import FrozenTrial
from ._interop import USE_SAMPLER, missing_name
from .study import get_all_study_names, load_study

__all__ = [
    "BaseStorage",
    "InMemoryStorage",
    "JournalFileBackend",
    "JournalFileOpenLock",
    "JournalFileStorage",
    "JournalFileSymlinkLock",
    "JournalStorage",
    "RDBStorage",
    "RetryFailedTrialCallback",
    "RetryHeartbeatStaleTrialCallback",
    "journal",
]


class BaseStorage:
    """A place for studies."""

    def __getattr__(self, name: str) -> Any:
        """Optuna's artifacts read a trial's attributes from here. Our ids are unique only within a study."""
        if not name.startswith(("get_", "set_")):
            raise AttributeError(name)
        if len(get_all_study_names(self)) != 1:
            raise missing_name("storage", name, "it needs a storage of one study; pass study._storage instead")
        return getattr(load_study(study_name=None, storage=self)._storage, name)


class InMemoryStorage(BaseStorage):
    """Its studies end with the process."""


class RDBStorage(BaseStorage):
    """A `sqlite:///` URL. No heartbeat is needed: a trial fails as soon as its process ends."""

    def __init__(
        self,
        url: str,
        engine_kwargs: Optional[dict[str, Any]] = None,
        skip_compatibility_check: bool = False,
        *,
        heartbeat_interval: Optional[int] = None,
        grace_period: Optional[int] = None,
        heartbeat_stale_trial_callback: Any = None,
        failed_trial_callback: Any = None,
        skip_table_creation: bool = False,
    ):
        for callback in filter(None, (heartbeat_stale_trial_callback, failed_trial_callback)):
            if not type(callback).__name__.startswith("Retry"):
                raise NotImplementedError(
                    "a callback for stale trials is not supported: such a trial fails, and is enqueued again once"
                )
        self.url = url
        # Scripts close its connections.
        self.engine = types.SimpleNamespace(dispose=lambda close=True: None)


class JournalFileOpenLock:
    """Not used: a run folder has its own lock."""

    def __init__(self, filepath: str, grace_period: Optional[int] = 30):
        self.filepath = filepath


class JournalFileBackend:
    """The file of a `JournalStorage`."""

    def __init__(self, file_path: Union[str, "os.PathLike[str]"], lock_obj: Any = None):
        self._file_path = os.fspath(file_path)


class JournalStorage(BaseStorage):
    """Several processes of one machine can share its studies."""

    def __init__(self, log_storage: JournalFileBackend):
        self._backend = log_storage


class RetryFailedTrialCallback:
    """Says which trial a retry stands for. A trial whose process has ended is retried once in any case."""

    def __init__(self, max_retry: Optional[int] = None, inherit_intermediate_values: bool = False):
        if max_retry not in (None, 1) or inherit_intermediate_values:
            warnings.warn("a trial is retried once, and without its intermediate values", stacklevel=2)

    @staticmethod
    def retried_trial_number(trial: FrozenTrial) -> Optional[int]:
        number: Optional[int] = trial.system_attrs.get("failed_trial")
        return number

    @staticmethod
    def retry_history(trial: FrozenTrial) -> list[int]:
        return list(trial.system_attrs.get("retry_history", ()))


JournalFileStorage = JournalFileBackend
JournalFileSymlinkLock = JournalFileOpenLock
RetryHeartbeatStaleTrialCallback = RetryFailedTrialCallback

journal: Any = types.ModuleType(f"{__name__}.journal")
vars(journal).update({name: globals()[name] for name in __all__ if name.startswith("Journal")})
journal.__getattr__ = lambda name: __getattr__(name)
sys.modules[journal.__name__] = journal


def __getattr__(name: str) -> Any:
    raise missing_name("optuna.storages", name, USE_SAMPLER)
