"""A progress line that updates in place, in a notebook or a terminal."""

import json
import os
import re
import sys
import time
from collections.abc import Sequence
from typing import Any, Callable, Optional

from .process import StudyFailed, for_python, without_generated_files

# Of more different errors only the number is shown.
_ERRORS_MAX = 3

_PACKAGE = os.path.dirname(__file__) + os.sep
_TRACEBACK = "Traceback (most recent call last):"

# How the lines start that say what happens, and warn of nothing.
_ORDINARY = ("new study ", "resuming ", "extending ", "this call differs ", "to continue that one", "accepting ")


class Progress:
    def __init__(self, name: str, notes: Sequence[str] = (), log_of: Optional[Callable[[int], str]] = None):
        """`log_of` gives the output of a trial."""
        self.name, self.text, self._log_of = name, "", log_of
        self.began: Optional[float] = None
        self.best: Optional[dict[str, Any]] = None
        self.failed, self.done, self._seconds_left = 0, 0.0, None
        self._range: Optional[list[float]] = None
        self._errors: set[str] = set()
        self._has_warned = False
        # What is said before the study begins, and after a study without a result: the error has all of it.
        self.held: Optional[list[str]] = []
        self.notes = list(notes)
        self.cell = _cell(name)

    def take(self, line: str) -> None:
        """Handles one line of `wallaby run --json`."""
        event = json.loads(line) if line.startswith('{"') else {}
        kind, self.name = event.get("event"), event.get("run", self.name)
        self.release()
        self.inform(event.get("request"))
        if kind == "trial_ended" and event["end"] == "failed":
            self._show_failure(event["trial"], event["detail"])
        if event.get("warning") and not self._has_warned:
            self._has_warned = True
            self._say(for_python(f"warning: {event['warning']}"))
        # A return value counts only once its trial has ended.
        self.best = event.get("best") or self.best
        if kind == "epoch_finished":
            self._seconds_left, self._range = event.get("seconds_left"), event.get("seconds_left_range")
            self._renew(event["done"])
        elif kind == "trial_ended" and self.began:
            self._renew(self.done)
        elif kind == "study_ended":
            self._renew(1.0)
        elif kind == "run_finished" and event["phase"] == "ended":
            self._conclude(event)

    def _conclude(self, event: dict[str, Any]) -> None:
        if not self.began:
            self.text = ", ".join([f"{self.name}: already finished", *self._results()])
            self._show(self.text)
        if event.get("best"):
            lines = event.get("summary", "").splitlines()
            lines = [it for it in lines if not (self._has_warned and it.startswith("note: "))]
            self.inform("\n".join(map(for_python, lines)))
        else:
            self.held = []

    def _show_failure(self, trial: int, error: str) -> None:
        """Says each error once, and the first one with its traceback."""
        self.failed += 1
        if error not in self._errors and len(self._errors) < _ERRORS_MAX:
            frames = "" if self._errors else self._traceback(trial, error)
            self._errors.add(error)
            self._say(without_generated_files(f"{frames}trial {trial} failed: {error}"))

    def _traceback(self, trial: int, error: str) -> str:
        """The frames that lead to this error in the trial's log, if it has them."""
        try:
            log = self._log_of(trial) if self._log_of else ""
        except StudyFailed:
            return ""
        last = re.match(r"((?:\n .*)+)\n(.+)", log.rpartition(_TRACEBACK)[2]) if _TRACEBACK in log else None
        has_own_frame = last and any(
            not it.startswith(_PACKAGE) for it in re.findall('File "(.*)", line', last[1])
        )
        return f"{_TRACEBACK}{last[1]}\n" if last and has_own_frame and last[2].strip()[:40] in error else ""

    def release(self) -> None:
        """Prints the notes and the lines that were held back until the study began."""
        notes, held, self.notes, self.held = self.notes, self.held or [], [], None
        for note in notes:
            self._say(note)
        for remark in held:
            self.warn(remark)

    def warn(self, line: str) -> None:
        """Handles one line of stderr. Trial failures are skipped: `take` has printed them."""
        is_shown_error = any(f" × {error} [" in line for error in self._errors)
        if self.held is not None:
            self.held.append(line)
        elif " failed: " not in line and "no trial of" not in line and not is_shown_error:
            self._say(for_python(line.removeprefix("wallaby: ")))

    def fail(self, error: StudyFailed) -> None:
        """Ends the progress line. An error for a study without a result gets advice for a call that has raised."""
        self.end()
        if error.exit_code == StudyFailed.NO_RESULT and self.failed:
            skipped = re.compile(r"(new study|\d+ trials? failed;) " + r"|  \d+ × " * (len(self._errors) == 1))
            lines = [line for line in str(error).splitlines() if not skipped.match(line)]
            error.args = ("\n".join([*lines, "fix the cause, and repeat the call"]),)

    def _results(self) -> list[str]:
        best = [f"best {self.best['objective']:.4g} by trial {self.best['trial']}"] if self.best else []
        return best + [f"{self.failed} failed"] * bool(self.failed)

    def _renew(self, done):
        now = time.monotonic()
        self.began, self.done = self.began or now, done
        parts = [f"{self.name}: {100 * done:.0f} %", *self._results()]
        if done == 1:
            parts.append(f"took {_duration(now - self.began)}")
        elif self._seconds_left is not None:
            spread = f" ({' to '.join(map(_duration, self._range))})" if self._range else ""
            parts.append(f"{_duration(self._seconds_left)} left{spread}")
        self.text = ", ".join(parts)
        self._show(self.text)

    def end(self, words: str = "") -> None:
        """Ends the progress line, or replaces it with a final message."""
        if words:
            self._say(words)
        elif self.text and not self.cell and sys.stderr.isatty():
            print(file=sys.stderr)

    def _show(self, text):
        if self.cell:
            self.cell.update({"text/plain": text}, raw=True)
        elif sys.stderr.isatty():
            print(f"\r\x1b[K{text}", end="", file=sys.stderr, flush=True)

    def inform(self, text: Optional[str]) -> None:
        """Prints lines that warn of nothing."""
        if text:
            self._say(text.rstrip("\n"), is_ordinary=True)

    def _say(self, text, is_ordinary=False):
        """Prints a line that is not overwritten. A notebook shows standard error in red."""
        is_terminal = not self.cell and sys.stderr.isatty()
        stream = sys.stdout if self.cell and (is_ordinary or text.startswith(_ORDINARY)) else sys.stderr
        text = _with_cell_names(text)
        print(f"\r\x1b[K{text}" if is_terminal else text, file=stream, flush=True)


def _with_cell_names(text: str) -> str:
    """Replaces the files that IPython makes up for its cells by the cells' numbers."""
    shell = sys.modules["IPython"].get_ipython() if "IPython" in sys.modules else None
    cells = getattr(getattr(shell, "compile", None), "_filename_map", {})
    for file, number in cells.items():
        text = text.replace(f'File "{file}"', f"Cell In[{number}]").replace(file, f"Cell In[{number}]")
    return text


def _cell(name):
    """A display handle in a notebook; None elsewhere."""
    if "IPython" not in sys.modules:
        return None
    from IPython import get_ipython
    from IPython.display import display

    shell = get_ipython()
    if shell is None or not hasattr(shell, "kernel"):
        return None
    return display({"text/plain": f"{name}: starting"}, raw=True, display_id=True)


def _duration(seconds):
    minutes, seconds = divmod(round(seconds), 60)
    hours, minutes = divmod(minutes, 60)
    return f"{hours} h {minutes} min" if hours else f"{minutes} min {seconds} s" if minutes else f"{seconds} s"
