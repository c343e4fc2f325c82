"""Optuna's exceptions."""

from ..dynamic import TrialPruned

__all__ = [
    "DuplicatedStudyError",
    "ExperimentalWarning",
    "OptunaError",
    "StorageInternalError",
    "TrialPruned",
    "UpdateFinishedTrialError",
]


class OptunaError(Exception):
    """The base of the errors of a study's storage."""


class DuplicatedStudyError(OptunaError):
    """The storage has a study of this name."""


class StorageInternalError(OptunaError):
    """The study cannot be read or stored."""


class UpdateFinishedTrialError(OptunaError, RuntimeError):
    """A finished trial cannot change."""


class ExperimentalWarning(Warning):
    """Never issued; scripts filter it."""
