"""Decides from this process's state whether a fork of it can run a trial.

A fork has none of its parent's other threads, and shares its child processes, connections and devices. Whatever
is not listed here as safe makes the process unsafe.
"""

import contextlib
import ctypes
import os
import pathlib
import re
import stat
import sys
import threading
import time
import traceback
import warnings
from collections.abc import Iterator
from typing import Optional

# Packages whose threads serve only the parent: notebook kernels, debuggers, test runners and progress bars.
_SAFE_PACKAGES = (
    "ipykernel", "IPython", "google.colab", "spyder_kernels", "debugpy", "pydevd", "_pydevd_bundle",
    "_pydev_bundle", "execnet", "tqdm",
)  # fmt: skip

# The allocator's thread, and those behind a kernel's sockets.
_SAFE_THREAD_NAMES = ("jemalloc_bg_thd", "ZMQbg/")

_SAFE_DEVICES = re.compile(r"/dev/(null|zero|full|u?random|tty\w*|console|ptmx|pts/\w+)( \(deleted\))?")

# A resource tracker is made to be shared with forks.
_SAFE_CHILDREN = re.compile(rb"resource_tracker import main")

# Libraries whose idle threads are anonymous, and are started again in a fork.
_RESTARTING_POOLS = re.compile(r"lib(arrow|torch_cpu|omp|iomp5)[.-]")

# How long a pool's threads may take to exit or to fall asleep.
_SETTLE_SECONDS = 0.5

_OMP_PAUSE_SOFT = 1
_TCP_ESTABLISHED, _TCP_LISTEN = "01", "0A"

_SELF = pathlib.Path("/proc/self")

#: The processes that this package has started. No trial uses them.
own_children: set[int] = set()


class UnknownThreads(str):
    """The answer of `why_not_fork` if the only obstacle is idle threads of which nothing is known.

    A fork may work. It probably does if `may_restart`: a library is loaded whose pools restart in a fork.
    """

    may_restart = False


def why_not_fork() -> Optional[str]:
    """What makes this process unsafe to fork, as a clause; None if it is known to be safe.

    Idle OpenMP and BLAS pools are shut down on the way. They restart when they are next used.
    """
    if sys.platform != "linux":
        return "only Linux shows the native threads of a process"
    try:
        return (
            _python_thread() or _device() or _child() or _connection() or _numba() or _cuda() or _native_thread()
        )
    except OSError as error:
        return f"the state of this process cannot be read ({error})"


def fork() -> int:
    """`os.fork` without the warnings about threads."""
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        return os.fork()


def _python_thread() -> Optional[str]:
    """A pool that has just been closed may not have waited for its threads, so they get some time to exit."""
    deadline = time.monotonic() + _SETTLE_SECONDS
    while (running := _running_python_thread()) and time.monotonic() < deadline:
        time.sleep(0.01)
    return running


def _running_python_thread() -> Optional[str]:
    names = {thread.ident: thread.name for thread in threading.enumerate()}
    for ident, frame in sys._current_frames().items():
        if ident == threading.get_ident():
            continue
        modules = [str(each.f_globals.get("__name__")) for each, _ in traceback.walk_stack(frame)]
        owner = next((name for name in reversed(modules) if name != "threading"), "threading")
        if not any(f"{owner}.".startswith(f"{package}.") for package in _SAFE_PACKAGES):
            return f"the thread {names.get(ident, ident)!r} of {owner} is running"
    return None


def open_files() -> Iterator[tuple[int, str, os.stat_result]]:
    """The descriptor, target and status of each open file but the standard streams."""
    for name in os.listdir(_SELF / "fd"):
        with contextlib.suppress(OSError):
            if int(name) > 2:
                yield int(name), os.readlink(_SELF / "fd" / name), os.fstat(int(name))


def _device() -> Optional[str]:
    for _, target, status in open_files():
        if stat.S_ISCHR(status.st_mode) and not _SAFE_DEVICES.fullmatch(target):
            return f"the device {target} is open"
    return None


def _child() -> Optional[str]:
    for task in (_SELF / "task").iterdir():
        for child in _read(task / "children").split():
            # Empty once it has exited.
            command = _read(pathlib.Path("/proc", child.decode(), "cmdline"))
            if command and int(child) not in own_children and not _SAFE_CHILDREN.search(command):
                words = command.replace(b"\0", b" ").decode(errors="replace").strip()
                return f"the child process {int(child)} is running ({words[:100]})"
    return None


def _connection() -> Optional[str]:
    """Forks would interleave their requests on it. Accepted connections, like a kernel's, are not theirs."""
    inodes = {str(status.st_ino) for _, _, status in open_files() if stat.S_ISSOCK(status.st_mode)}
    if not inodes:
        return None
    lines = (_read(_SELF / "net/tcp") + _read(_SELF / "net/tcp6")).decode().splitlines()
    sockets = [fields for fields in map(str.split, lines) if fields[9] in inodes]
    listening = {_port(fields[1]) for fields in sockets if fields[3] == _TCP_LISTEN}
    for _, local, remote, state, *_ in sockets:
        if state == _TCP_ESTABLISHED and not {_port(local), _port(remote)} & listening:
            return f"a connection to port {_port(remote)} is open"
    return None


def _port(address: str) -> int:
    return int(address.rpartition(":")[2], 16)


def _native_thread() -> Optional[str]:
    """Linux does not say which library has started a thread, so any that outlives `_stop_pools` is an obstacle."""
    if not _native_threads():
        return None
    paths = {os.fsdecode(line.split(maxsplit=5)[-1]) for line in _read(_SELF / "maps").splitlines()}
    libraries = {path: os.path.basename(path) for path in paths}
    _stop_pools(libraries)
    deadline = time.monotonic() + _SETTLE_SECONDS
    while not all(map(_is_asleep, _native_threads())) and time.monotonic() < deadline:
        time.sleep(0.01)
    threads = _native_threads()
    # Threads of `_thread.start_new_thread` were judged with the Python threads, but their ids are not known.
    if len(threads) <= len(sys._current_frames().keys() - {thread.ident for thread in threading.enumerate()}):
        return None
    for thread in threads:
        # The runtimes of JAX and Polars name their threads, and hang in a fork.
        if _name(thread) not in (_name(_SELF), "openmp_worker", "") or not _is_asleep(thread):
            return f"the native thread {_name(thread)!r} is running"
    for path, name in libraries.items():
        if _openmp_would_hang(path, name):
            return f"the OpenMP runtime {name} cannot restart its threads in a fork"
    found = UnknownThreads("a native thread of an unknown library is running")
    found.may_restart = any(map(_RESTARTING_POOLS.match, libraries.values()))
    return found


def _native_threads() -> list[pathlib.Path]:
    """The threads that neither Python nor their name accounts for."""
    python = {threading.get_native_id(), *(thread.native_id for thread in threading.enumerate())}
    tasks = (task for task in (_SELF / "task").iterdir() if int(task.name) not in python)
    return [task for task in tasks if not _name(task).startswith(_SAFE_THREAD_NAMES)]


def _name(task: pathlib.Path) -> str:
    return _read(task / "comm").decode(errors="replace").strip()


def _is_asleep(task: pathlib.Path) -> bool:
    return _read(task / "stat").rpartition(b")")[2].startswith(b" S")


def _openmp_would_hang(path: str, name: str) -> bool:
    if name.startswith("libgomp"):
        # Before GCC 9, its pool cannot be shut down.
        return not hasattr(ctypes.CDLL(path), "omp_pause_resource_all")
    # Importing scikit-learn turns off the fork handler of LLVM's and Intel's runtimes.
    if re.match(r"lib(omp|iomp5)[.-]", name) and os.getenv("KMP_INIT_AT_FORK", "1").lower() not in ("true", "1"):
        count_threads = getattr(ctypes.CDLL(path), "__kmpc_global_num_threads", None)
        return count_threads is None or count_threads(None) > 1
    return False


def _stop_pools(libraries: dict[str, str]) -> None:
    """GNU OpenMP would wait forever for its threads in a fork. OpenBLAS stops its own before each fork."""
    for path in (path for path, name in libraries.items() if name.startswith("libgomp")):
        with contextlib.suppress(OSError, AttributeError):
            ctypes.CDLL(path).omp_pause_resource_all(_OMP_PAUSE_SOFT)
    probe = fork()
    if probe == 0:
        os._exit(0)
    os.waitpid(probe, 0)


def _numba() -> Optional[str]:
    """Numba kills a fork that uses its parent's OpenMP layer, even if the pool was shut down."""
    # It raises ValueError until it has chosen a layer.
    with contextlib.suppress(KeyError, AttributeError, ValueError):
        if sys.modules["numba"].threading_layer() == "omp":
            return "Numba's OpenMP threading layer is initialised"
    return None


def _cuda() -> Optional[str]:
    """PyTorch refuses CUDA in a fork once the parent has asked for it, even if no device is open any more."""
    cuda = getattr(sys.modules.get("torch"), "cuda", None)
    if cuda is None:
        return None
    if not cuda.is_initialized():
        probe = fork()
        if probe == 0:
            os._exit(bool(getattr(cuda, "_is_in_bad_fork", bool)()))
        if os.waitpid(probe, 0)[1] == 0 or not cuda.is_available():
            return None
    return "CUDA is initialised"


def _read(path: pathlib.Path) -> bytes:
    """Empty if the thread or process has ended, or the kernel lacks the file."""
    try:
        return path.read_bytes()
    except (FileNotFoundError, ProcessLookupError, PermissionError):
        return b""
