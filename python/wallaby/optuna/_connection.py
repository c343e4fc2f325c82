"""The socket to the `wallaby` process that holds a study. See src/service/ask_tell.rs."""

import contextlib
import fcntl
import json
import os
import pathlib
import signal
import socket
import subprocess
import sys
import tempfile
import threading
import time
import weakref
from collections.abc import Iterator
from typing import IO, Any, Optional

from .._host import fork_safety
from ..process import program, words_of
from ._interop import USE_SAMPLER

_ADDRESS = "run.socket"

# Another process may hold the run folder for this many seconds without serving it.
_LOCK_WAIT = 60.0

# A server that has published its address accepts at once, if it is on this machine.
_JOIN_WAIT = 2.0

_ELSEWHERE = f"another machine, container or user has the study open. To share one with them, {USE_SAMPLER}"

_open: "weakref.WeakSet[Connection]" = weakref.WeakSet()


class Connection:
    """Raises ConnectionError if the study cannot be opened, or its process has gone."""

    def __init__(self, folder: Optional[pathlib.Path], create: Optional[tuple[str, Any]], waits: bool = False):
        """`create` has the study file and the first event, for a study that may not exist yet. A worker with a
        running trial `waits` for as long as the folder is in use."""
        self._requests = self._answered = 0
        self._received = bytearray()
        began, unreachable, has_warned = time.monotonic(), None, False
        while not (folder and self._join(folder)):
            failure = self._launch(folder, create)
            if failure is None:
                break
            if not folder or "in use" not in failure:
                raise ConnectionError(failure)
            unreachable = (unreachable or time.monotonic()) if (folder / _ADDRESS).exists() else None
            is_elsewhere = unreachable and time.monotonic() - unreachable > _JOIN_WAIT
            if not has_warned and (is_elsewhere or time.monotonic() - began > _LOCK_WAIT):
                failure = _ELSEWHERE if is_elsewhere else failure
                if not waits:
                    raise ConnectionError(failure)
                _warn(f"{folder}: waiting to record a running trial: {failure}")
                has_warned = True
            time.sleep(1 if has_warned else 0.05)
        _open.add(self)

    def _connect(self, address: str, server: "Optional[_Server]") -> None:
        self._socket = socket.socket(socket.AF_UNIX)
        self._close = weakref.finalize(self, _close, self._socket, server)
        self._socket.settimeout(None)
        self._socket.connect(address)

    def _join(self, folder: pathlib.Path) -> bool:
        try:
            address = (folder / _ADDRESS).read_text()
            if os.stat(address).st_uid != os.geteuid():
                return False
        except OSError:
            return False
        try:
            self._connect(address, None)
            # A server that is exiting still accepts connections.
            self.request({"since": sys.maxsize, "action": {"sync": {}}})
        except OSError:
            self.close()
            return False
        return True

    def _launch(self, folder: Optional[pathlib.Path], create: Any) -> Optional[str]:
        """Returns why it failed."""
        server = _Server({"folder": folder and str(folder), "create": create})
        if not server.address:
            if server.process.wait() in (-signal.SIGKILL, -signal.SIGTERM):
                raise ConnectionResetError(server.finish())
            return server.finish() or f"wallaby exited with status {server.process.returncode}"
        _warn(server.take_errors())
        self._connect(server.address, server)
        return None

    @property
    def is_open(self) -> bool:
        return self._close.alive

    def request(self, request: dict[str, Any]) -> dict[str, Any]:
        # An interrupted request may be half sent, and its response half lost. The newline ends the one, and the
        # response to an empty request ends the other.
        lead = "" if self._answered == self._requests else "\n{}\n"
        self._requests += 1
        self._socket.sendall(f"{lead}{json.dumps({'id': self._requests, **request})}\n".encode())
        while True:
            end = self._received.find(b"\n")
            while end < 0:
                chunk = self._socket.recv(1 << 20)
                if not chunk:
                    raise ConnectionResetError("the process that holds the study has ended")
                self._received += chunk
                end = self._received.find(b"\n", len(self._received) - len(chunk))
            line, self._received = self._received[:end], self._received[end + 1 :]
            with contextlib.suppress(ValueError):
                response: dict[str, Any] = json.loads(line)
                if response["id"] == self._requests:
                    self._answered = self._requests
                    return response

    def close(self) -> None:
        """If it is the last, this waits until the study's results are written."""
        self._close()


class Worker:
    """A locked file tells the study's next process that this one still runs its trials."""

    def __init__(self) -> None:
        self.key = os.urandom(8).hex()
        self._files: list[IO[bytes]] = []
        self._lock = threading.Lock()

    @contextlib.contextmanager
    def alive(self, folder: pathlib.Path) -> Iterator[None]:
        path = folder / f"run.worker-{self.key}"
        with self._lock:
            if self._files:
                self._files.append(self._files[0])
            else:
                self._files.append(path.open("wb"))
                fcntl.flock(self._files[0], fcntl.LOCK_EX)
        try:
            yield
        finally:
            with self._lock:
                file = self._files.pop()
                if not self._files and not file.closed:
                    file.close()
                    path.unlink(missing_ok=True)

    def forget(self) -> None:
        """In a forked child, which must not keep the lock."""
        for file in self._files:
            file.close()


class _Server:
    """It outlives this process while others use the study."""

    def __init__(self, launch: dict[str, Any]):
        self._errors: IO[bytes] = tempfile.TemporaryFile()
        self._relayed = 0
        pipe, command = subprocess.PIPE, [program(), "--ask-and-tell"]
        self.process = subprocess.Popen(
            command, stdin=pipe, stdout=pipe, stderr=self._errors, start_new_session=True
        )
        fork_safety.own_children.add(self.process.pid)
        assert self.process.stdin and self.process.stdout
        with contextlib.suppress(BrokenPipeError), self.process.stdin as request:
            request.write(json.dumps(launch).encode())
        with self.process.stdout as response:
            self.address = response.readline().decode().strip()

    def take_errors(self) -> str:
        new = os.pread(self._errors.fileno(), 1 << 16, self._relayed)
        self._relayed += len(new)
        return words_of(new.decode(errors="replace"))

    def finish(self) -> str:
        with contextlib.suppress(subprocess.TimeoutExpired):
            self.process.wait(0.05)
            fork_safety.own_children.discard(self.process.pid)
        # One that still serves others is no leak to warn of.
        self.process.returncode = self.process.returncode or 0
        with self._errors:
            return self.take_errors()


def _warn(text: str) -> None:
    if text:
        print(text, file=sys.stderr)


def _close(channel: socket.socket, server: Optional[_Server]) -> None:
    with channel, contextlib.suppress(OSError):
        channel.shutdown(socket.SHUT_WR)
        while channel.recv(1 << 16):
            pass
    if server:
        _warn(server.finish())


def _forget_in_child() -> None:
    """A forked child must not keep its parent's trials alive, nor end its connections."""
    for connection in list(_open):
        connection._close.detach()
        connection._socket.close()


os.register_at_fork(after_in_child=_forget_in_child)
