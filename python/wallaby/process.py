"""Runs the `wallaby` binary as a subprocess, and serves its requests to fork this process for trials."""

import atexit
import contextlib
import json
import os
import re
import selectors
import shutil
import signal
import socket
import subprocess
import sys
import sysconfig
import threading
from typing import Any, Callable, NoReturn, Optional

from . import source, worker
from ._host import fork_safety
from ._host.open_writers import OpenWriters
from ._host.scratch import ScratchFolder
from ._spawn.export import Export
from ._spawn.fork_server import ForkServer

# What ends the program when this process is gone: then the pipe ends that it reads.
# After SIGTERM to the whole job, it first leaves the trials their default grace period.
_KEEPER = """trap 'left=120' TERM; left=0; read -r _
while [ $left -gt 0 ]; do kill -0 "$0" 2>/dev/null || exit; sleep 0.1; left=$((left - 1)); done
kill -KILL "$0"
"""

_RETRY_ADVICE = (
    "`study.retry()` runs failed trials again; after a fix, use `study.retry(accept_changes=True)`, "
    "or repeat the call with `accept_changes=True` before `study.retry()`"
)

# The place of an error in a generated study file, the error, and the excerpt below it.
_GENERATED_PLACE = re.compile(r"^.*\.study/study\.json(?::\d+)?: (.*)(?:\n *\d* \|.*)*", re.MULTILINE)
_GENERATED_DATA = re.compile(r"\S*(?:\.study|/wallaby-tmp-\w+)/data\.(?:(validation|test)\.)?(?:parquet|npz|csv)")
_DATA_SETTING = re.compile(r'\b(data\.(?:present|missing|leave_out|time)) = (\[[^]]*]|"[^"]*")')

_ARGUMENTS = {
    key: key.partition(".")[2]
    for key in """objective.metric objective.direction budget.trials budget.trainings budget.epochs budget.repeats
        search.sampler search.policy search.space run.slots study.seed data.target data.validation data.test
    """.split()
}

_FORK_WARNING = (
    "warning: trials are forks of this process although {}, because {}; "
    "if one hangs or crashes, move that into the function or class, so that trials can run in a new process"
)

_PRINTED = (1, 2)

# More than fits in a socket.
_MUCH = 1 << 20


class StudyFailed(Exception):
    """A study cannot run, or no trial has a result.

    Attributes:
        study: The `Study` if `run` got that far, else None.
        exit_code: That of the command line, as `wallaby --help` lists them: 3 is an invalid study, 9 no result.
    """

    NO_RESULT = 9

    study: Any = None

    def __init__(self, *args: object, exit_code: int = 2):
        super().__init__(*args)
        # As in a shell, for a process that a signal has ended.
        self.exit_code = exit_code if exit_code >= 0 else 128 - exit_code


def program() -> str:
    """The `wallaby` binary: `$WALLABY_PROGRAM`, the one installed with this package, or the first on `PATH`."""
    own = os.path.join(sysconfig.get_path("scripts"), "wallaby")
    found = os.environ.get("WALLABY_PROGRAM") or (own if os.path.exists(own) else shutil.which("wallaby"))
    if not found:
        raise StudyFailed("the command `wallaby` is not installed: run `pip install .` in its repository")
    return found


def words_of(errors: str) -> str:
    """The binary's stderr without its `wallaby: ` prefixes."""
    text = "\n".join(for_python(line.removeprefix("wallaby: ")) for line in errors.strip().splitlines())
    return _GENERATED_PLACE.sub(_in_arguments, text)


def _in_arguments(found: "re.Match[str]") -> str:
    """An error in the study file that a call has written, without the place in that file."""
    key = re.match(r"[a-z_]+\.[a-z_]+", found[1])
    argument = _ARGUMENTS.get(key[0]) if key else None
    return f"{found[1]} (the argument {argument}=)" if argument else found[1]


def for_python(line: str) -> str:
    """Replaces advice for the command line, which would run the stored copy of the code, by that for Python."""
    line = re.sub(r"; (`wallaby retry .*`|`retry\(\)` of .*) runs failed trials again", f"; {_RETRY_ADVICE}", line)
    line = line.replace("or set objective.direction = ", "or pass direction=")
    line = _GENERATED_DATA.sub(lambda found: found[1] or "data", line)
    line = _DATA_SETTING.sub(r'settings={"\1": \2}', line).replace("and data.test holds", "and test= holds")
    return without_generated_files(line).replace("`--accept-changes`", "`accept_changes=True`")


def without_generated_files(text: str) -> str:
    """Leaves out places in a notebook's temporary files and in the stored copy of the code. Nobody wrote those."""
    file = r"(?:\.study/study_code|/ipykernel_\d+/\d+)\.py"
    text = re.sub(rf" \([^()\n]*{file}, line \d+\)", "", text)
    return re.sub(rf'File "[^"\n]*{file}", line \d+, in', "Your code, in", text)


def why_not_fork() -> Optional[str]:
    """What makes this process unsafe to fork, such as a thread, a pool or a device; None if it is safe."""
    return fork_safety.why_not_fork()


def can_copy() -> bool:
    """Whether trials can get the code and values of this process, in forks or through cloudpickle."""
    obstacle = why_not_fork()
    return obstacle is None or isinstance(obstacle, fork_safety.UnknownThreads)


class Program(subprocess.Popen):
    """The binary, in its own process group so that Ctrl-C reaches it only once. It is killed when this process
    exits; the next call resumes the study."""

    def __init__(self, arguments: list[str], stdout: Any, stderr: Any, variables: dict[str, str]):
        environment = {**os.environ, "WALLABY_PYTHON": sys.executable, **variables}
        command = [program(), *arguments]
        super().__init__(command, stdout=stdout, stderr=stderr, env=environment, start_new_session=True)
        keeper = ["sh", "-c", _KEEPER, str(self.pid)]
        self.keeper = subprocess.Popen(keeper, stdin=subprocess.PIPE, start_new_session=True)
        fork_safety.own_children.update((self.pid, self.keeper.pid))

    def forget(self) -> None:
        """Stops the watchdog that would kill it."""
        self.keeper.kill()
        self.keeper.communicate()
        fork_safety.own_children.difference_update((self.pid, self.keeper.pid))


def follow(
    arguments: list[str],
    take: Callable[[str], None],
    warn: Callable[[str], None],
    code: Optional[Callable] = None,
) -> None:
    """Runs the binary to completion, passing stdout lines to `take` and stderr lines to `warn`. Trials run
    `code` in forks of this process, or in new processes if it is no longer safe to fork."""
    with contextlib.ExitStack() as stack:
        relay = stack.enter_context(_SigtermRelay())
        watch = stack.enter_context(selectors.DefaultSelector())
        variables, copies = {}, None
        if code is not None:
            copies = stack.enter_context(_Copies(code, watch))
            variables["WALLABY_CALLER"] = copies.path
        running = Program(arguments, subprocess.PIPE, subprocess.PIPE, variables)
        stack.callback(_end, running)
        relay.start(running)
        if copies:
            copies.program = running
        said: list[str] = []

        def remark(line: str) -> None:
            said.append(line)
            warn(line)

        for pipe, heard in ((running.stdout, take), (running.stderr, remark)):
            assert pipe is not None
            watch.register(pipe, selectors.EVENT_READ, _Lines(pipe, heard))
        interrupts = 0
        while any(isinstance(key.data, _Lines) for key in watch.get_map().values()):
            try:
                # A signal that another thread receives does not interrupt the wait.
                for key, _ in watch.select(timeout=0.5):
                    if not key.data.go_on():
                        watch.unregister(key.fileobj)
            except KeyboardInterrupt:
                # Once it pauses, twice it leaves at once.
                interrupts += 1
                running.send_signal(signal.SIGINT)
        running.wait()
    if interrupts:
        raise KeyboardInterrupt
    if running.returncode:
        raise StudyFailed(words_of("\n".join(said)), exit_code=running.returncode)


class _SigtermRelay:
    """Lets the binary and its trials finish their grace period before SIGTERM ends this process. A script's own
    handler is left as it is."""

    def __enter__(self) -> "_SigtermRelay":
        self._running: Optional[Program] = None
        self._is_received = False
        return self

    def start(self, running: Program) -> None:
        is_main = threading.current_thread() is threading.main_thread()
        if is_main and signal.getsignal(signal.SIGTERM) == signal.SIG_DFL:
            self._running = running
            signal.signal(signal.SIGTERM, self)

    def __call__(self, *_: object) -> None:
        self._is_received = True
        if self._running:
            self._running.terminate()

    @classmethod
    def remove(cls) -> None:
        if isinstance(signal.getsignal(signal.SIGTERM), cls):
            signal.signal(signal.SIGTERM, signal.SIG_DFL)

    def __exit__(self, *_: object) -> None:
        if self._running:
            self.remove()
        if self._is_received:
            signal.raise_signal(signal.SIGTERM)


def _end(running):
    if running.poll() is None:
        running.kill()
    running.wait()
    running.stdout.close()
    running.stderr.close()
    running.forget()


class _Lines:
    """A pipe, line by line."""

    def __init__(self, pipe, take):
        self.pipe, self.take, self.rest = pipe, take, b""

    def go_on(self) -> bool:
        """Reads what is available; False at end of file."""
        read = os.read(self.pipe.fileno(), _MUCH)
        *lines, self.rest = (self.rest + read).split(b"\n")
        if not read and self.rest:
            lines = [self.rest]
        for line in lines:
            self.take(line.decode(errors="replace"))
        return bool(read)


class _Copies:
    """A fork server inside the calling process, like `worker._fork` but driven by a selector."""

    def __init__(self, code, watch):
        self.code, self.watch, self.program = code, watch, None
        # A path of a socket must be short.
        self.place = ScratchFolder("/tmp")
        self.export = Export(code, self.place.name)
        self.path = os.path.join(self.place.name, "caller")
        main = sys.modules["__main__"]
        origin = [getattr(main.__spec__, "name", None), getattr(main, "__file__", None)]
        self.rank_variables = {worker.CALLER: self.path, worker.CALLER_MAIN: json.dumps(origin)}
        self.obstacle, self.server = why_not_fork(), None
        if isinstance(self.obstacle, fork_safety.UnknownThreads):
            try:
                self.server = ForkServer(code, self.place.name, self.rank_variables, self.obstacle)
            except source.NotMovable as error:
                print(_FORK_WARNING.format(self.obstacle, error), file=sys.stderr)
            self.obstacle = None
        if self.obstacle:
            try:
                self.export.place(self.obstacle)
            except source.NotMovable as error:
                self.place.cleanup()
                raise StudyFailed(f"trials need new processes, because {self.obstacle}; but {error}") from None
            for warning in self.export.warnings:
                print(warning, file=sys.stderr)
        self.listener = socket.socket(socket.AF_UNIX)
        self.listener.bind(self.path)
        self.listener.listen()
        watch.register(self.listener, selectors.EVENT_READ, self)
        self.wires: list[socket.socket] = []
        self.writers = OpenWriters()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for wire in [self.listener, *self.wires]:
            wire.close()
        if self.server:
            self.server.close()
        self.place.cleanup()

    def go_on(self) -> bool:
        """Accepts a connection."""
        wire, _ = self.listener.accept()
        self.wires.append(wire)
        self.watch.register(wire, selectors.EVENT_READ, _Wire(self, wire))
        return True

    def become(self, order, files) -> NoReturn:
        """In the fork: runs the trial and exits, without returning to the caller's code."""
        status = 1
        # The caller's exit handlers are not the trial's.
        atexit._clear()
        try:
            for pipe in (self.program.keeper.stdin, self.program.stdout, self.program.stderr):
                os.close(pipe.fileno())
            for wire in [self.listener, *self.wires]:
                wire.detach()
            worker.take_over(order, files)
            signal.set_wakeup_fd(-1)
            _SigtermRelay.remove()
            sys.stdin = open(os.devnull)
            sys.stdout, sys.stderr = (open(printed, "w", buffering=1, closefd=False) for printed in _PRINTED)
            os.environ.pop(worker.CODE, None)
            os.environ.update(self.rank_variables)
            worker.enter_trial()
            worker.use_one_thread()
            worker.run(self.code)
            status = 0
        except SystemExit as end:
            status = end.code if isinstance(end.code, int) else int(end.code is not None)
            if isinstance(end.code, str):
                print(end.code, file=sys.stderr)
        except BaseException as error:
            worker.print_error(error)
        finally:
            with contextlib.suppress(BaseException):
                atexit._run_exitfuncs()
            with contextlib.suppress(Exception):
                sys.stdout.flush()
                sys.stderr.flush()
                self.writers.flush()
            os._exit(status)


class _Wire:
    """One connection to the fork server."""

    def __init__(self, copies, wire):
        self.copies, self.wire = copies, wire

    def go_on(self) -> bool:
        order, files = worker.receive(self.wire)
        if order is None:
            return False
        if "export" in order:
            self.export()
            return False
        if self.copies.server:
            answer = self.copies.server.answer(order, files)
        else:
            answer = worker.ended(order) if "ended" in order else self.copy(order, files)
        self.wire.sendall((json.dumps(answer) + "\n").encode())
        return True

    def export(self):
        """Tells another process of a trial where to load the code from."""
        try:
            answer = {"place": self.copies.export.place()}
        except source.NotMovable as error:
            answer = {"error": str(error)}
        # The trial may have been pruned meanwhile.
        with contextlib.suppress(OSError):
            self.wire.sendall((json.dumps(answer) + "\n").encode())
        self.copies.wires.remove(self.wire)

    def copy(self, order, files):
        process = self.copies.export.start(order, files) if self.copies.obstacle else worker.copy()
        if process == 0:
            self.copies.become(order, files)
        for file in files:
            os.close(file)
        return {"process": process}


def output_of(arguments: list[str], code: Optional[Callable] = None) -> str:
    """Runs a command and returns its stdout."""
    lines: list[str] = []
    notes: list[str] = []
    follow(arguments, lines.append, notes.append, code)
    for note in notes:
        # `status` is polled while a cluster starts.
        is_stale = "its newest records may be missing" in note and arguments[0] != "status"
        if is_stale or arguments[0] == "predict":
            print(for_python(note), file=sys.stderr)
    return "\n".join(lines)
