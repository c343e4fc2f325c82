"""The API for trial code: reporting metrics, the checkpoint folder and the trial's context."""

import json
import os
import pathlib
import socket
import sys
import tempfile
import types
from typing import Any, NamedTuple, Optional

from ._hooks import ranks

#: The running unit of a function with `[data]`.
hop: Any = None


class Context(NamedTuple):
    """The running trial. Outside a study, all numbers are 0."""

    trial: int
    slot: int
    #: Below 2**31, which every library accepts.
    seed: int
    #: Epochs that were complete when this process started.
    epoch: int
    gpus: int


def context() -> Context:
    """The trial's number, slot and seed, the epoch to resume after, and the number of its GPUs."""
    if "WALLABY_FORKS" in os.environ:
        raise LookupError("only a trial has a context")
    return Context(*(int(os.environ.get(f"WALLABY_{name.upper()}", 0)) % 2**31 for name in Context._fields))


def report(*values: Any, **metrics: Any) -> None:
    """Records one epoch: `report(accuracy=0.9)` or `report({"val loss": 0.2})`.

    Returns once the files in `folder()` may change again. A paused trial waits here, and a pruned one gets
    `SystemExit`. In distributed training only rank 0 reports. Outside a study it prints the metrics as JSON.
    """
    if len(values) > 1 or not all(isinstance(value, dict) for value in values):
        raise TypeError("report takes named metrics and no step number, such as report(accuracy=0.9)")
    found = numbers({**(values[0] if values else {}), **metrics})
    if not found:
        raise TypeError(f"{metrics or values} has no scalar metric, expected one such as accuracy=0.9")
    if "WALLABY_FORKS" in os.environ:
        raise LookupError("only a trial can report")
    # From here on, a checkpoint that is loaded is the trial's own.
    os.environ.pop("WALLABY_DONOR", None)
    if hop:
        hop.report(found)
    elif _rank() == 0 and not send("report", found):
        print(json.dumps(found), flush=True)


def checkpoint() -> None:
    """Stores `folder()` without a report, so that a trial with `model.resumes` continues from it.

    Call it when a save is complete, in distributed training after a barrier. Outside a study it does nothing.
    """
    if "WALLABY_FORKS" in os.environ:
        raise LookupError("only a trial has a folder")
    exchange("checkpoint", {})


def send(kind: str, metrics: dict[str, float]) -> bool:
    """Sends metrics and waits for their acknowledgement; False outside a trial."""
    # As strings, because JSON has no NaN.
    return exchange(kind, {name: repr(value) for name, value in metrics.items()}) is not None


def warn(warning: str) -> None:
    """Adds a warning to the trial. The study shows each text once."""
    exchange("note", {"warning": warning})


def store(attributes: dict[Any, Any]) -> None:
    """Keeps values that are no metrics with the trial."""
    for name, value in attributes.items():
        try:
            text = json.dumps(value, default=lambda it: it.tolist() if hasattr(it, "tolist") else repr(it))
        except (TypeError, ValueError):
            text = json.dumps(repr(value))
        # The study warns of a value that is too large; it need not get all of it.
        plain = json.loads(text, parse_constant=str) if len(text) < _ATTRIBUTE_MAX else text[:_ATTRIBUTE_MAX]
        exchange("attributes", {str(name): plain})


_ATTRIBUTE_MAX = 1 << 17


def exchange(kind: str, content: dict[str, Any]) -> Optional[bytes]:
    """Sends a message and returns the answer; None outside a trial."""
    path = os.environ.get("WALLABY_REPORT")
    if not path:
        return None
    # Every rank asks for the same hyperparameters, but only the results of rank 0 count.
    if kind not in ("suggest", "announce") and _rank() != 0:
        return b"ok\n"
    with socket.socket(socket.AF_UNIX) as channel:
        channel.settimeout(None)
        channel.connect(path)
        try:
            channel.sendall((json.dumps({kind: content}) + "\n").encode())
            with channel.makefile("rb") as lines:
                if answer := lines.readline():
                    return answer
        except ConnectionError:
            pass
    # The trial is over, and this process has handled or ignored its SIGTERM.
    raise SystemExit(143)


def announce_if_importer_reports() -> None:
    """Tells the study not to count prints as epochs, if the module that imports this package uses `report`."""
    frame: Optional[types.FrameType] = sys._getframe()
    while frame and frame.f_globals.get("__name__", "").partition(".")[0] in _IMPORTING:
        frame = frame.f_back
    if frame and _mentions(frame.f_code, "report"):
        send("announce", {})


_IMPORTING = ("wallaby", "importlib", "_frozen_importlib", "_frozen_importlib_external")


def _mentions(code: types.CodeType, name: str) -> bool:
    inner = (constant for constant in code.co_consts if isinstance(constant, types.CodeType))
    return name in code.co_names or any(_mentions(each, name) for each in inner)


# By process id. A rank stays what it was after `destroy_process_group`.
_RANKS: dict[int, int] = {}


def _rank() -> int:
    _RANKS[os.getpid()] = ranks.rank() or _RANKS.get(os.getpid(), 0)
    return _RANKS[os.getpid()]


def numbers(metrics: dict[Any, Any]) -> dict[str, float]:
    """The scalar values of a dictionary."""
    return {str(name): found for name, value in metrics.items() if (found := number(value)) is not None}


def number(value: Any) -> Optional[float]:
    """None for anything but a scalar."""
    try:
        return None if isinstance(value, str) else float(value.detach() if hasattr(value, "detach") else value)
    except (TypeError, ValueError, RuntimeError):
        return None


def folder() -> pathlib.Path:
    """The trial's checkpoint folder. It is stored with each report, and restored if `model.resumes` is set."""
    if "WALLABY_FORKS" in os.environ:
        raise LookupError("only a trial has a folder")
    if "WALLABY_FOLDER" not in os.environ:
        os.environ["WALLABY_FOLDER"] = tempfile.mkdtemp()
    return pathlib.Path(os.environ["WALLABY_FOLDER"])
