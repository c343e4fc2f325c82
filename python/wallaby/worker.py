"""Runs a study's Python function or class: `worker.py train.py:Digits`.

A function is called once. A class serves units, which arrive as JSON lines on the socket `WALLABY_SOCKET`
(docs/worker.md). With `WALLABY_FORKS` this process is a fork server: it imports the code once and forks the
processes that train.
"""

import gc
import itertools
import json
import os
import pathlib
import socket
import sys
import threading
import traceback
import warnings

if not __package__:
    # This file was started, not imported.
    sys.path[0] = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))

from wallaby import dynamic, inherit, models, programs, source, units  # noqa: E402
from wallaby.units import StateLost  # noqa: E402, F401

_PROTOCOL = 1

# More than fits in a socket.
_MUCH = 1 << 20

# The file descriptors of what is printed and of errors.
_PRINTED = (1, 2)

# What a returned dict may hold besides metrics, and arrays.
_DATA = (str, list, tuple, dict, type(None))


def run(code):
    """Serves units with a class, or calls a function."""
    if isinstance(code, type) and issubclass(code, models.TorchModel):
        import torch  # noqa: F401  seeded from the first unit on
    if "WALLABY_SOCKET" in os.environ:
        _work(code)
    else:
        _call(code)


def _call(function):
    units.seed(int(os.environ["WALLABY_SEED"]))
    if "WALLABY_DONOR" in os.environ:
        if "torch" in sys.modules or any("import torch" in text for _, text in source.local_modules().values()):
            inherit.patch_torch()
    is_dynamic = "WALLABY_OBJECTIVES" in os.environ
    result = dynamic.call(function) if is_dynamic else function(json.loads(os.environ["WALLABY_CONFIG"]))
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
        raise TypeError(
            f"{source.name_of(function)} returned {result!r}, expected a number: `return accuracy`, or "
            "call `wallaby.report(accuracy=…)` and return None"
        )


# ---- units ----------------------------------------------------------------------------------


def _work(model):
    """Serves units until the socket closes."""
    wire = socket.socket(socket.AF_UNIX)
    wire.connect(os.environ["WALLABY_SOCKET"])
    if "torch" in sys.modules:
        torch = sys.modules["torch"]
        torch.set_num_threads(int(os.environ.get("OMP_NUM_THREADS", "1")))
        torch.use_deterministic_algorithms(True, warn_only=True)

    def tell(**answer):
        wire.sendall((json.dumps(answer) + "\n").encode())

    tell(protocol=_PROTOCOL)
    served = units.Units(model, lambda done, of: tell(done=done, of=of))
    for line in wire.makefile():
        order = json.loads(line)
        os.environ.update(
            WALLABY_TRIAL=str(order["trial"]),
            WALLABY_SLOT=str(order["slot"]),
            WALLABY_SEED=str(order["trial_seed"]),
        )
        response = served.run(order)
        source.refuse_stale(os.environ.get("WALLABY_STALE", "").split(os.pathsep))
        tell(**{**response, "metrics": {name: repr(float(it)) for name, it in response["metrics"].items()}})


# ---- copies of a process that has everything ------------------------------------------------


def receive(wire):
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
    with warnings.catch_warnings():
        # That threads are not copied.
        warnings.simplefilter("ignore")
        process = os.fork()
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
    os.environ.update(order["variables"])


def use_one_thread():
    """Limits numeric libraries to one thread: their thread pools do not survive a fork, and would hang."""
    os.environ.update({"OMP_NUM_THREADS": "1", "OPENBLAS_NUM_THREADS": "1", "MKL_NUM_THREADS": "1"})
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
        if "torch" in sys.modules:
            torch = sys.modules["torch"]
            # The first optimizer imports as much as PyTorch itself.
            torch.optim.SGD([torch.zeros(1, requires_grad=True)], lr=0.1)
    except (Exception, SystemExit):
        # It may need what only a trial is told. If not, each trial says what is wrong.
        code = None
    can_copy = code is not None and _is_alone() and not has_touched_gpu() and not _reads_trial_variables()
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
                    return code
                os.execv(sys.executable, [sys.executable, "-u", __file__, place])
            for file in files:
                os.close(file)
            answer = {"process": process}
        wire.sendall((json.dumps(answer) + "\n").encode())


def has_touched_gpu() -> bool:
    """Whether a GPU driver is initialised, which breaks it in forks. `torch.cuda.is_available()` is enough."""
    for descriptor in pathlib.Path("/proc/self/fd").glob("*"):
        if os.path.realpath(descriptor).startswith(("/dev/nvidia", "/dev/kfd", "/dev/dxg")):
            return True
    cuda = getattr(sys.modules.get("torch"), "cuda", None)
    if cuda is None or cuda.is_initialized():
        return cuda is not None
    # Only a fork can ask PyTorch whether forks are spoiled.
    probe = copy()
    if probe == 0:
        os._exit(bool(getattr(cuda, "_is_in_bad_fork", bool)()))
    return os.waitpid(probe, 0)[1] != 0 and bool(cuda.is_available())


def _reads_trial_variables() -> bool:
    """Whether the imports may have looked for variables that only a trial has."""
    return any("WALLABY_" in text for _, text in source.local_modules().values())


def _is_alone():
    """Whether this process is single-threaded, native threads included, and so safe to fork."""
    tasks = pathlib.Path("/proc/self/task")
    names = [(task / "comm").read_text().strip() for task in tasks.glob("*")] or threading.enumerate()
    # That of an allocator, which pandas brings along, knows how to be copied.
    return len([name for name in names if name != "jemalloc_bg_thd"]) == 1


def print_error(error):
    """Prints a traceback without this package's leading frames."""
    trace, own = error.__traceback__, os.path.dirname(os.path.abspath(__file__))
    while trace and trace.tb_next and trace.tb_frame.f_code.co_filename.startswith(own):
        trace = trace.tb_next
    # A wrong call of the trial's methods is the caller's error.
    files = [frame.f_code.co_filename for frame, _ in traceback.walk_tb(trace)]
    own_calls = len(list(itertools.takewhile(lambda file: file == dynamic.__file__, reversed(files))))
    traceback.print_exception(type(error), error, trace, limit=len(files) - own_calls or None)


def _main():
    place = sys.argv[1]
    sys.argv = [place.rpartition(":")[0]]
    sys.path.insert(1, os.getcwd())
    if "WALLABY_OBJECTIVES" in os.environ:
        dynamic.stand_in_for_optuna()
    run(_fork(place) if "WALLABY_FORKS" in os.environ else source.load(place))


if __name__ == "__main__":
    try:
        _main()
    except Exception as error:
        print_error(error)
        sys.exit(1)
