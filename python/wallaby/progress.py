"""A progress line that updates in place, in a notebook or a terminal."""

import json
import sys
import time
from collections.abc import Sequence
from typing import Any, Optional

from .process import for_python

# Of more failures only the number is shown.
_FAILURES_MAX = 3


class Progress:
    def __init__(self, name: str, notes: Sequence[str] = ()):
        self.name, self.text = name, ""
        self.began: Optional[tuple[float, float]] = None
        self.best: Optional[dict[str, Any]] = None
        self.failed, self.done = 0, 0.0
        # What is said before the study begins: if it does not, the error has all of it.
        self.held: Optional[list[str]] = []
        self.notes = list(notes)
        self.cell = _cell(name)

    def take(self, line: str) -> None:
        """Handles one line of `wallaby run --json`."""
        event = json.loads(line) if line.startswith('{"') else {}
        kind, self.name = event.get("event"), event.get("run", self.name)
        self.release()
        if kind == "trial_ended" and event["end"] == "failed":
            self.failed += 1
            if self.failed <= _FAILURES_MAX:
                self._say(f"trial {event['trial']} failed: {event['detail']}")
        # A return value counts only once its trial has ended.
        self.best = event.get("best") or self.best
        if kind == "epoch_finished":
            self._renew(event["done"])
        elif kind == "trial_ended" and self.began:
            self._renew(self.done)
        elif kind == "study_ended":
            self._renew(1.0)
        elif kind == "run_finished" and event["phase"] == "ended" and not self.began:
            self.text = ", ".join([f"{self.name}: already finished", *self._results()])
            self._show(self.text)
        elif kind == "run_finished" and (advice := (event.get("best") or {}).get("next_step")):
            self._say(f"next: {advice}")

    def release(self) -> None:
        """Prints the notes and the lines that were held back until the study began."""
        notes, held, self.notes, self.held = self.notes, self.held or [], [], None
        for note in notes:
            self._say(note)
        for remark in held:
            self.warn(remark)

    def warn(self, line: str) -> None:
        """Handles one line of stderr. Trial failures are skipped: `take` has printed them."""
        if self.held is not None:
            self.held.append(line)
        elif " failed: " not in line and "no trial of" not in line:
            self._say(for_python(line.removeprefix("wallaby: ")))

    def _results(self) -> list[str]:
        best = [f"best {self.best['objective']:.4g} by trial {self.best['trial']}"] if self.best else []
        return best + [f"{self.failed} failed"] * bool(self.failed)

    def _renew(self, done):
        now = time.monotonic()
        self.began, self.done = self.began or (now, done), done
        parts = [f"{self.name}: {100 * done:.0f} %", *self._results()]
        since, first = self.began
        if done > first:
            left = (now - since) / (done - first) * (1 - done)
            parts.append(f"{_duration(left)} left" if done < 1 else f"took {_duration(now - since)}")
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

    def _say(self, text):
        """Prints a line that is not overwritten."""
        is_terminal = not self.cell and sys.stderr.isatty()
        print(f"\r\x1b[K{text}" if is_terminal else text, file=sys.stderr, flush=True)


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
