"""A new process that loads the caller's code with cloudpickle, and forks the trials in the caller's place.

It has none of the caller's threads, and imports the libraries once for all trials. If those imports start threads
again, each trial is a new interpreter: see `worker._fork`.
"""

import contextlib
import json
import os
import pathlib
import signal
import socket
import subprocess
import sys
import time
from typing import Any, Callable

from .. import worker
from .._code.stored_code import listed
from .._host.fork_safety import UnknownThreads
from ..source import NotMovable
from . import pickled

_SCRIPT = "from wallaby._spawn.pickled import load\n\ncode = load(__file__ + '.pickle')\n"
_LOAD_SECONDS_MAX = 600


class ForkServer:
    """Raises `NotMovable` if a new process would not run the same code on the same values."""

    def __init__(self, code: Callable[..., Any], folder: str, variables: dict[str, str], threads: UnknownThreads):
        self._script = pathlib.Path(folder, "pickled_code.py")
        self._variables = {**variables, **worker.ONE_THREAD}
        copy = pickled.Copy(code)
        lost = f"a new process does not repeat {listed(copy.state.lost)}"
        if copy.state.lost and threads.may_restart:
            raise NotMovable(lost)
        copy.dump(f"{self._script}.pickle")
        self._script.write_text(_SCRIPT)
        self._start()
        if copy.state.lost:
            advice = "if trials depend on that, move it into the function or class"
            print(f"trials run in a new process, because {threads}; {lost}; {advice}", file=sys.stderr)

    def _start(self) -> None:
        address, log = self._script.with_suffix(".socket"), self._script.with_suffix(".log")
        address.unlink(missing_ok=True)
        environment = dict(os.environ)
        worker.set_variables(environment, {"variables": {**self._variables, "WALLABY_FORKS": str(address)}})
        command = [sys.executable, *["-O"] * sys.flags.optimize, "-u", worker.__file__, f"{self._script}:code"]
        self._trials: set[int] = set()
        with socket.create_server(str(address), family=socket.AF_UNIX) as listener, log.open("wb") as file:
            listener.settimeout(0.05)
            streams: dict[str, Any] = {"stdin": subprocess.DEVNULL, "stdout": file, "stderr": file}
            self._process = subprocess.Popen(command, env=environment, start_new_session=True, **streams)
            with contextlib.ExitStack() as on_failure:
                on_failure.callback(self._kill)
                deadline = time.monotonic() + _LOAD_SECONDS_MAX
                while self._process.poll() is None and time.monotonic() < deadline:
                    with contextlib.suppress(socket.timeout):
                        self._wire = listener.accept()[0]
                        on_failure.pop_all()
                        return
        if self._process.returncode == pickled.LOAD_FAILED:
            raise NotMovable(log.read_text(errors="replace").splitlines()[-1])
        raise NotMovable(f"a new process did not finish loading the code (exit code {self._process.returncode})")

    def answer(self, order: dict[str, Any], files: list[int]) -> dict[str, Any]:
        """Passes on a request to start a trial, or for its status. Trials of a dead server count as killed."""
        if "ended" in order:
            answer = self._ask(order, files) if order["ended"] in self._trials else {}
            return answer or {"status": int(signal.SIGKILL)}
        order["variables"].update(self._variables)
        if not (answer := self._ask(order, files)):
            self.close()
            self._start()
            answer = self._ask(order, files)
        self._trials.add(answer.get("process", 0))
        for file in files:
            os.close(file)
        return answer

    def _ask(self, order: dict[str, Any], files: list[int]) -> dict[str, Any]:
        """Empty if the server has died."""
        request = f"{json.dumps(order)}\n".encode()
        try:
            self._wire.sendall(request[socket.send_fds(self._wire, [request], files) :])
            return worker.receive(self._wire)[0] or {}
        except OSError:
            return {}

    def close(self) -> None:
        self._wire.close()
        self._kill()

    def _kill(self) -> None:
        self._process.kill()
        self._process.wait()
