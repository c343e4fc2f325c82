"""Runs a function or class of this process in new processes, where a fork will not do."""

import os
import pathlib
import sys
from typing import Any, Callable, Optional

from .. import worker
from .._code import script_support
from .._code.stored_code import SCRIPT, StoredCode


class Export:
    """The code as a script in `folder`, written on first use."""

    def __init__(self, code: Callable[..., Any], folder: str):
        self._code, self._folder = code, pathlib.Path(folder)
        self._place: Optional[str] = None
        # What the script does not reproduce.
        self.warnings: list[str] = []

    def place(self, reason: str = "a trial has several processes") -> str:
        """The script and the name in it. Raises `source.NotMovable` if the code cannot leave this process."""
        if self._place is None:
            stored = StoredCode(*script_support.without_choices(self._code), False, reason)
            for name, content in stored.files(stored.entry).items():
                (self._folder / name).write_bytes(content)
            self._place, self.warnings = f"{self._folder / SCRIPT}:{stored.entry}", stored.warnings()
        return self._place

    def start(self, order: dict[str, Any], files: list[int]) -> int:
        """Starts a trial as a fork would run it: with one thread, in its own process group. Returns its id."""
        environment = {**os.environ, **worker.ONE_THREAD}
        worker.set_variables(environment, order)
        streams = [(os.POSIX_SPAWN_DUP2, file, stream) for file, stream in zip(files, (1, 2))]
        actions: list[Any] = [(os.POSIX_SPAWN_OPEN, 0, os.devnull, os.O_RDONLY, 0), *streams]
        for file in files:
            os.set_inheritable(file, False)
        arguments = [sys.executable, "-u", worker.__file__, self.place()]
        return os.posix_spawn(sys.executable, arguments, environment, file_actions=actions, setpgroup=0)
