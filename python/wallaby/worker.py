"""Runs a study's Python function or class: `worker.py train.py:Digits`.

A function is called once. A class serves units, which arrive as JSON lines on the socket `WALLABY_SOCKET`
(docs/worker.md). With `WALLABY_FORKS` this process is a fork server: it imports the code once and forks the
processes that train.
"""

import contextlib
import fcntl
import gc
import importlib.machinery
import importlib.util
import itertools
import json
import os
import reprlib
import socket
import stat
import sys
import threading
import traceback
from collections.abc import MutableMapping
from typing import Any, Callable

if not __package__:
    # This file was started, not imported.
    sys.path[0] = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))

from wallaby import _hooks, dynamic, models, programs, source  # noqa: E402
from wallaby._host import fork_safety  # noqa: E402
from wallaby._host.open_writers import OpenWriters  # noqa: E402
from wallaby._models import determinism, generators, inherit  # noqa: E402
from wallaby._trial import hopping_function, shared_state, units, view  # noqa: E402
from wallaby._trial.units import StateLost  # noqa: E402, F401
from wallaby._trial.wire import Wire  # noqa: E402

# More than fits in a socket.
_MUCH = 1 << 20

# The file descriptors of what is printed and of errors.
_PRINTED = (1, 2)

# What a returned dict may hold besides metrics, and arrays.
_DATA = (str, list, tuple, dict, type(None))

ONE_THREAD = {"OMP_NUM_THREADS": "1", "OPENBLAS_NUM_THREADS": "1", "MKL_NUM_THREADS": "1"}

# The variables by which `rank.py` finds the trial's function: its place, or else the socket of the process that
# was forked, with the name and file of its main module.
CODE, CALLER, CALLER_MAIN = "WALLABY_CODE", "WALLABY_FORKED_FROM", "WALLABY_FORKED_MAIN"


def run(code):
    """Serves units with a class, or calls a function."""
    if isinstance(code, type) and issubclass(code, models.TorchModel):
        import torch  # noqa: F401  seeded from the first unit on
    # A rank or a loader process that runs the main module again must not start the study again.
    sys.modules["__main__"].__spec__ = importlib.machinery.ModuleSpec("wallaby._spawn.rank", None)
    _import_generators()
    if "WALLABY_SOCKET" in os.environ:
        _work(code)
    else:
        _call(code)


def _import_generators() -> None:
    """A function that hops has the generators of these libraries seeded and saved."""
    if "WALLABY_HOPS" in os.environ:
        for name in ["numpy", *["torch"] * ("torch" in sys.modules or _may_import_torch())]:
            importlib.import_module(name)


def _may_import_torch() -> bool:
    is_installed = importlib.util.find_spec("torch") is not None
    return is_installed and any("import torch" in text for _, text in source.local_modules().values())


def _call(function):
    generators.seed(int(os.environ["WALLABY_SEED"]))
    if "WALLABY_DONOR" in os.environ:
        if "torch" in sys.modules or _may_import_torch():
            inherit.patch_torch()
    snapshot = shared_state.Snapshot(function)
    is_dynamic = "WALLABY_OBJECTIVES" in os.environ
    result = dynamic.call(function) if is_dynamic else function(json.loads(os.environ["WALLABY_CONFIG"]))
    _hooks.gpus.check()
    if warning := snapshot.warning():
        programs.warn(warning)
    returned = programs.numbers(result if isinstance(result, dict) else {os.environ["WALLABY_METRIC"]: result})
    if isinstance(result, dict):
        # A model's repr would be no use, and differs between runs.
        others = {name: it for name, it in result.items() if str(name) not in returned}
        programs.store({name: it for name, it in others.items() if isinstance(it, _DATA) or hasattr(it, "tolist")})
    multiprocessing = sys.modules.get("multiprocessing")
    for child in multiprocessing.active_children() if multiprocessing else ():
        # Python's exit would wait for it forever.
        timer = threading.Timer(10, child.kill)
        timer.daemon = True
        timer.start()
    if returned:
        programs.send("returned", returned)
    elif result is not None:
        _ignore(function, result)


def _ignore(function, result):
    """A result without a metric fails only a trial that has not reported, which only the study knows."""
    is_plain = isinstance(result, _DATA)
    shown = reprlib.repr(result) if is_plain else f"a value of type {type(result).__name__}"
    error = (
        f"TypeError: {source.name_of(function)} returned {shown}, expected a number: `return accuracy`, or "
        "call `wallaby.report(accuracy=…)`"
    )
    programs.exchange("note", {"unusable_result": error})
    if isinstance(result, (tuple, list)) and programs.numbers(dict(enumerate(result))):
        programs.warn(
            f"the function returns a {type(result).__name__}, which is ignored, so its reports rank the trial; "
            "to rank by the returned value, return the number alone"
        )


# ---- units ----------------------------------------------------------------------------------


def _server(code: Any, wire: Wire) -> Callable[[units.Order], dict[str, Any]]:
    if "WALLABY_HOPS" in os.environ:
        return lambda order: hopping_function.Hop(code, order, wire).run()
    determinism.require()
    return units.Units(code, wire).run


def _work(model):
    """Serves units until the socket closes."""
    if "torch" in sys.modules:
        torch = sys.modules["torch"]
        torch.set_num_threads(int(os.environ.get("OMP_NUM_THREADS", "1")))
    wire = Wire(os.environ["WALLABY_SOCKET"])
    serve = _server(model, wire)
    while order := wire.next_order():
        with units.explaining_companions(order):
            wire.respond(determinism.run(serve, order, wire.again))


# ---- copies of a process that has everything ------------------------------------------------


def receive(wire: socket.socket) -> tuple[Any, list[int]]:
    """The next request and its file descriptors; the request is None once the socket closes."""
    text, files, _, _ = socket.recv_fds(wire, _MUCH, len(_PRINTED))
    while text and not text.endswith(b"\n"):
        more = wire.recv(_MUCH)
        text = text + more if more else b""
    return (json.loads(text) if text else None), files


def ended(order):
    """The wait status of a fork, or None while it runs."""
    process, status = os.waitpid(order["ended"], os.WNOHANG)
    return {"status": status if process else None}


def copy():
    """Forks into a new process group; returns 0 in the child."""
    process = fork_safety.fork()
    try:
        # Both do it: whoever comes first, nobody may see the copy in another group.
        os.setpgid(process, process)
    except OSError:
        pass
    return process


def take_over(order, files):
    """In a fork: redirects stdout and stderr, and sets the trial's environment variables."""
    for file, printed in zip(files, _PRINTED):
        os.dup2(file, printed)
        os.close(file)
    set_variables(os.environ, order)
    _own_read_offsets()


def set_variables(environment: MutableMapping[str, str], order: dict[str, Any]) -> None:
    """Makes `environment` that of the trial, in whose subprocesses this package and its hooks are found."""
    for name in order.get("unset", ()):
        environment.pop(name, None)
    environment.update(order["variables"])
    root = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
    paths = [_hooks.PATH, "" if root.endswith("-packages") else root]
    paths += environment.get("PYTHONPATH", "").split(os.pathsep)
    environment["PYTHONPATH"] = os.pathsep.join(dict.fromkeys(filter(None, paths)))


def _own_read_offsets():
    """Reopens the files that are open for reading, such as an `.npz`: forks would move each other's offset."""
    for descriptor, _, status in list(fork_safety.open_files()) if sys.platform == "linux" else ():
        if stat.S_ISREG(status.st_mode) and fcntl.fcntl(descriptor, fcntl.F_GETFL) & os.O_ACCMODE == os.O_RDONLY:
            with contextlib.suppress(OSError), open(f"/proc/self/fd/{descriptor}", "rb", buffering=0) as file:
                file.seek(os.lseek(descriptor, 0, os.SEEK_CUR))
                os.dup2(file.fileno(), descriptor, os.get_inheritable(descriptor))


def enter_trial():
    """Enters the trial's private working directory, if it has one, and installs its hooks."""
    if "WALLABY_ENTER" in os.environ:
        view.enter(os.environ.pop("WALLABY_ENTER"))
    _hooks.install()


def use_one_thread() -> None:
    """Limits numeric libraries to one thread, since they were loaded with one for every core."""
    os.environ.update(ONE_THREAD)
    if "torch" in sys.modules:
        sys.modules["torch"].set_num_threads(1)
    if "numpy" in sys.modules:
        try:
            import threadpoolctl
        except ImportError:
            return
        threadpoolctl.threadpool_limits(1)


def _fork(place):
    """The fork server: imports the code and forks on request. Returns the code, in each child."""
    try:
        code = source.load(place)
        if isinstance(code, type) and issubclass(code, models.TorchModel):
            import torch  # noqa: F401
        _import_generators()
        if "torch" in sys.modules:
            torch = sys.modules["torch"]
            # The first optimizer imports as much as PyTorch itself.
            torch.optim.SGD([torch.zeros(1, requires_grad=True)], lr=0.1)
    except (Exception, SystemExit):
        # It may need what only a trial is told. If not, each trial says what is wrong.
        code = None
    can_copy = code is not None and not _reads_trial_variables() and fork_safety.why_not_fork() is None
    OpenWriters()
    gc.collect()
    gc.freeze()
    wire = socket.socket(socket.AF_UNIX)
    wire.connect(os.environ.pop("WALLABY_FORKS"))
    while True:
        order, files = receive(wire)
        if order is None:
            os._exit(0)
        if "ended" in order:
            answer = ended(order)
        else:
            process = copy()
            if process == 0:
                wire.close()
                take_over(order, files)
                if can_copy:
                    enter_trial()
                    return code
                os.execv(sys.executable, [sys.executable, "-u", __file__, place])
            for file in files:
                os.close(file)
            answer = {"process": process}
        wire.sendall((json.dumps(answer) + "\n").encode())


def _reads_trial_variables() -> bool:
    """Whether the imports may have looked for variables that only a trial has."""
    return any("WALLABY_" in text for _, text in source.local_modules().values())


def print_error(error):
    """Prints a traceback without this package's leading frames."""
    trace, own = error.__traceback__, os.path.dirname(os.path.abspath(__file__))
    while trace and trace.tb_next and trace.tb_frame.f_code.co_filename.startswith(own):
        trace = trace.tb_next
    # A wrong call of the trial's methods is the caller's error.
    files = [frame.f_code.co_filename for frame, _ in traceback.walk_tb(trace)]
    own_calls = len(list(itertools.takewhile(lambda file: file == dynamic.__file__, reversed(files))))
    traceback.print_exception(type(error), error, trace, limit=len(files) - own_calls or None)


def _main(place):
    enter_trial()
    # A rank may start in another directory.
    path, colon, name = place.rpartition(":")
    os.environ[CODE] = f"{os.path.abspath(path)}{colon}{name}"
    sys.path.insert(1, os.getcwd())
    if "WALLABY_OBJECTIVES" in os.environ:
        dynamic.stand_in_for_optuna()
    run(_fork(place) if "WALLABY_FORKS" in os.environ else source.load(place))


def main(place: str) -> None:
    """Runs the function or class at `place`, and exits with 1 after an exception."""
    try:
        _main(place)
    except Exception as error:
        print_error(error)
        sys.exit(1)


if __name__ == "__main__":
    _place = sys.argv[1]
    sys.argv = [_place.rpartition(":")[0]]
    main(_place)
