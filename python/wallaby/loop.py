"""The ask-and-tell interface, for code that keeps its own training loop."""

import contextlib
import json
import os
import select
import signal
import socket
import subprocess
import sys
import tempfile
import time
import weakref
from collections.abc import Iterator
from typing import Any, Optional, Union

from . import programs
from ._host.paths import local_path
from ._host.scratch import ScratchFolder
from ._study.plan import Plan
from ._study.start_or_resume import Start
from .process import Program, StudyFailed, words_of
from .study import Study

# How often it is looked whether the study still goes on.
_LOOK = 0.5

# Between two looks whether it has heard.
_SOON = 0.01

# A trial prints a line this often while it waits for its result, so that it does not count as stalled.
_SIGN_OF_LIFE: float = 3600

# The loops of this process, by where their runs are.
_LOOPS: "weakref.WeakValueDictionary[str, Loop]" = weakref.WeakValueDictionary()


class Loop:
    """An ask-and-tell study: you evaluate each trial in your own process.

        loop = wallaby.Loop({"rate": dict(low=1e-4, high=1.0, scale="log")}, "error", "minimize", trials=30)
        for trial in loop:
            trial.tell(train(**trial.config))
        print(loop.study.best)

    Up to `slots` trials may be open at a time. Creating the same loop again resumes the study, also after an
    exception or a `break`. The other arguments are those of `run`.
    """

    def __init__(
        self,
        space: dict[str, Any],
        metric: str,
        direction: Optional[str] = None,
        trials: int = 100,
        slots: int = 1,
        name: str = "loop",
        settings: Optional[dict[str, Any]] = None,
        folder: Union[str, os.PathLike] = "runs",
        accept_changes: bool = False,
    ):
        keys = {
            "objective.metric": metric,
            "objective.direction": direction,
            "budget.trials": trials,
            "budget.epochs": 1,
            "budget.stall": "24h",
            "run.slots": slots,
            "search.concurrency": slots,
            # Each proposal knows all results that there can be.
            "search.lag": slots - 1,
        }
        plan = Plan(name, space, {**keys, **(settings or {})})
        plan.set_script("pass_on", "from wallaby.loop import pass_on\n")
        self.metric, self.slots, self.trials = metric, slots, trials
        place = os.path.abspath(folder)
        earlier = _LOOPS.get(place + name)
        if earlier is not None:
            earlier.close()
        start = Start(plan, local_path("folder", folder))
        start.prepare(accept_changes)
        self.study = Study(start.path)
        self.study._attach(start)
        self._notes, self._relayed = start.notes, 0
        self._open: list[Trial] = []
        # A path of a socket must be short.
        self._place = ScratchFolder("/tmp")
        self._errors = tempfile.TemporaryFile("w+")
        path = os.path.join(self._place.name, "loop")
        self._socket = socket.socket(socket.AF_UNIX)
        self._socket.bind(path)
        self._socket.listen()
        self._socket.settimeout(_LOOK)
        arguments = [*start.arguments, "--json"]
        self._program = Program(arguments, subprocess.DEVNULL, self._errors, {"WALLABY_LOOP": path})
        # Before the socket closes: trials would take its end for an answer.
        self._finalize = weakref.finalize(self, _end, self._program)
        _LOOPS[place + name] = self
        if start.is_revision:
            self._await_revision(start)

    def _await_revision(self, start: Start) -> None:
        """The revision is recorded once a trial has started, or the study has ended without an error."""
        while not select.select([self._socket], [], [], _SOON)[0] and self._program.poll() is None:
            pass
        if self._program.returncode:
            start.abort()
            self._ended()
        start.confirm()

    def _relay(self) -> None:
        """Prints the new lines of the binary. The caller knows which trials have failed."""
        lines = self._said().split("\n")[:-1]
        new, self._relayed = lines[self._relayed :], len(lines)
        for line in [*self._notes, *(words_of(line) for line in new if " failed: " not in line)]:
            print(line, file=sys.stderr)
        self._notes = []

    def ask(self) -> "Optional[Trial]":
        """The next trial, or None when the budget is used up. RuntimeError if `slots` trials are open."""
        if not self._finalize.alive:
            return None
        self._open = [trial for trial in self._open if trial.is_open]
        if len(self._open) >= self.slots:
            raise RuntimeError(
                f"{len(self._open)} trials are awaiting results: call tell() on one, or raise slots"
            )
        while True:
            try:
                wire, _ = self._socket.accept()
            except socket.timeout:
                if self._program.poll() is not None:
                    return self._ended()
                if self._open and self._is_handed_out():
                    return None
                continue
            wire.settimeout(None)
            self._relay()
            config = self.study._choices().decode(json.loads(wire.makefile().readline()))
            trial = Trial(config, self.metric, wire)
            self._open.append(trial)
            return trial

    def _is_handed_out(self):
        """Whether the open trials are the only ones left."""
        rows = json.loads(self.study._ask("trials", "--json"))
        return len(rows) >= self.trials and sum(row["end"] == "unfinished" for row in rows) <= len(self._open)

    def _ended(self):
        said, code = self._said(), self._program.returncode
        if not code:
            self._relay()
        self._tidy()
        if code:
            raise StudyFailed(words_of(said), exit_code=code)
        return None

    def _said(self):
        # Seeking would move the position at which the binary writes.
        file = self._errors.fileno()
        return os.pread(file, os.fstat(file).st_size, 0).decode(errors="replace")

    def _tidy(self):
        self._finalize()
        self._socket.close()
        self._errors.close()
        self._place.cleanup()

    def __iter__(self) -> "Iterator[Trial]":
        while trial := self.ask():
            yield trial

    def __enter__(self) -> "Loop":
        return self

    def __exit__(self, *_: Any) -> None:
        self.close()

    def close(self) -> None:
        """Pauses the study. When it resumes, the open trials are handed out again."""
        if not self._finalize.alive:
            return
        self._program.send_signal(signal.SIGINT)
        while self._program.poll() is None and "pausing" not in self._said():
            time.sleep(_SOON)
        # Also those that nobody has asked for yet.
        self._socket.close()
        for trial in self._open:
            trial.leave()
        self._program.wait()
        self._tidy()


def _end(program):
    with contextlib.suppress(OSError):
        program.kill()
    program.wait()
    program.forget()


class Trial:
    """A trial of a `Loop`: `config` has its hyperparameters, and `is_open` is true until it has a result."""

    def __init__(self, config: dict[str, Any], metric: str, wire: socket.socket):
        self.config, self.is_open = config, True
        self._metric, self._wire = metric, wire

    def tell(self, value: Optional[float] = None, **metrics: float) -> None:
        """Reports the result: the objective as `value`, and any other metrics by name."""
        if value is not None:
            metrics[self._metric] = value
        self._answer({"metrics": {name: repr(float(number)) for name, number in metrics.items()}})

    def fail(self, why: str = "it failed") -> None:
        """Marks the trial as failed, with `why` as its error message."""
        self._answer({"failed": why})

    def leave(self) -> None:
        """Abandons the trial without a result, so that it is handed out again."""
        self.is_open = False
        self._wire.close()

    def _answer(self, answer):
        if not self.is_open:
            raise RuntimeError("this trial is already closed")
        self.is_open = False
        try:
            self._wire.sendall((json.dumps(answer) + "\n").encode())
        except ConnectionError:
            raise RuntimeError(
                f"{self} was interrupted while it was open, so {answer} is not recorded; the loop hands the "
                "trial out again unless it has failed or the study has stopped"
            ) from None
        finally:
            self._wire.close()

    def __repr__(self) -> str:
        return f"Trial({self.config})"


def pass_on(config: dict[str, Any]) -> dict[str, float]:
    """Runs in the trial's process: sends the configuration to the loop and returns the loop's result."""
    try:
        with socket.socket(socket.AF_UNIX) as wire:
            wire.connect(os.environ["WALLABY_LOOP"])
            wire.sendall((json.dumps(config) + "\n").encode())
            while not select.select([wire], [], [], _SIGN_OF_LIFE)[0]:
                print("waiting for tell()", flush=True)
            answer = wire.makefile().readline()
    except OSError:
        answer = ""
    if not answer:
        # Nobody wants the result now. An error would be one of the trial.
        os.kill(os.getpid(), signal.SIGKILL)
    told = json.loads(answer)
    if "failed" in told:
        raise RuntimeError(told["failed"])
    metrics = {name: float(number) for name, number in told["metrics"].items()}
    if metrics and programs.send("returned", metrics):
        # Shutting the interpreter down would take longer than the rest of the trial.
        os._exit(0)
    return metrics
