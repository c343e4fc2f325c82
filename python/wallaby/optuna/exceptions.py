"""Optuna's exceptions: its own classes, if it is installed."""

from ._interop import shared

__all__ = [
    "DuplicatedStudyError",
    "ExperimentalWarning",
    "OptunaError",
    "StorageInternalError",
    "TrialPruned",
    "UpdateFinishedTrialError",
]


@shared("exceptions")
class OptunaError(Exception):
    """The base of these exceptions."""


@shared("exceptions")
class TrialPruned(OptunaError):
    """Ends a trial as pruned."""


@shared("exceptions")
class DuplicatedStudyError(OptunaError):
    """The storage has a study of this name."""


@shared("exceptions")
class StorageInternalError(OptunaError):
    """The study cannot be read or stored."""


@shared("exceptions")
class UpdateFinishedTrialError(OptunaError, RuntimeError):
    """A finished trial cannot change."""


@shared("exceptions")
class ExperimentalWarning(Warning):
    """Never issued; scripts filter it."""
