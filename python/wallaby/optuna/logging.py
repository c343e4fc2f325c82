"""The log of finished trials, on standard error."""

import logging
import sys
from logging import CRITICAL, DEBUG, ERROR, FATAL, INFO, WARN, WARNING

from ._interop import loaded

__all__ = [
    "CRITICAL",
    "DEBUG",
    "ERROR",
    "FATAL",
    "INFO",
    "WARN",
    "WARNING",
    "disable_default_handler",
    "disable_propagation",
    "enable_default_handler",
    "enable_propagation",
    "get_logger",
    "get_verbosity",
    "set_verbosity",
]


class _Stderr(logging.Handler):
    """Looks the stream up each time: notebooks and tests replace it."""

    def emit(self, record: logging.LogRecord) -> None:
        print(self.format(record), file=sys.stderr, flush=True)


_handler = _Stderr()
_handler.setFormatter(logging.Formatter("[{levelname[0]} {asctime}] {message}", style="{"))
logger = logging.getLogger("wallaby.optuna")
logger.setLevel(INFO)
logger.addHandler(_handler)
logger.propagate = False
# Scripts also silence Optuna by the name of its logger.
logger.addFilter(lambda record: record.levelno >= logging.getLogger("optuna").level)


def get_logger(name: str) -> logging.Logger:
    """The logger of this name; that of the studies for "optuna"."""
    return logger if name == "optuna" else logging.getLogger(name)


def get_verbosity() -> int:
    return logger.level


def set_verbosity(verbosity: int) -> None:
    logger.setLevel(verbosity)
    if optuna := loaded():
        optuna.logging.set_verbosity(verbosity)


def enable_default_handler() -> None:
    logger.addHandler(_handler)


def disable_default_handler() -> None:
    logger.removeHandler(_handler)


def enable_propagation() -> None:
    logger.propagate = True


def disable_propagation() -> None:
    logger.propagate = False
