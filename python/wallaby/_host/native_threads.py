"""Tells which library started a thread of this process, and whether the thread is idle. Needs Linux and glibc.

The library is read from glibc's descriptor of the thread. A scan of the stack cannot tell it, because the unused
slots of a frame hold stale addresses of any library.
"""

import ctypes
import faulthandler
import functools
import os
import pathlib
import re
import struct
import sys
import tempfile
from typing import NamedTuple, Optional


class _Syscalls(NamedTuple):
    get_robust_list: int
    read: int
    futex_and_epoll: tuple[int, ...]


_ARCHITECTURES = {"x86_64": _Syscalls(274, 0, (202, 232, 281)), "aarch64": _Syscalls(100, 63, (98, 22))}
_SYSCALLS = _ARCHITECTURES.get(os.uname().machine) if sys.platform == "linux" and sys.maxsize > 2**32 else None

_WORD = 8
_DESCRIPTOR_BYTES = 4096

# How the mangled name of a type nested in `std::thread` begins.
_STD_THREAD = b"NSt6thread"


class Mapping(NamedTuple):
    start: int
    end: int
    path: str


def mappings() -> list[Mapping]:
    found = []
    for line in os.fsdecode(pathlib.Path("/proc/self/maps").read_bytes()).splitlines():
        addresses, _, _, _, _, *path = line.split(maxsplit=5)
        start, end = (int(address, 16) for address in addresses.split("-"))
        found.append(Mapping(start, end, "".join(path)))
    return found


def started_by(thread: int, mapped: list[Mapping]) -> str:
    """The file name of the library that holds a thread's entry point; empty if it is not known."""
    offset, robust_list = _start_routine_offset(), _robust_list(thread)
    if offset is None or not robust_list:
        return ""
    routine, argument = _pointer(robust_list + offset), _pointer(robust_list + offset + _WORD)
    # All `std::thread`s share one routine. Its argument is an object of a class that the caller's library defines.
    vtable = _pointer(argument)
    type_name = _memory(_pointer(_pointer(vtable - _WORD) + _WORD), len(_STD_THREAD) + 1)
    address = vtable if type_name.lstrip(b"*").startswith(_STD_THREAD) else routine
    return next((os.path.basename(it.path) for it in mapped if it.start <= address < it.end), "")


def is_idle(thread: int) -> bool:
    """Whether a thread waits to be woken: on a futex, in epoll, or for one word from an eventfd or a self-pipe."""
    try:
        call = pathlib.Path(f"/proc/self/task/{thread}/syscall").read_text().split()
    except OSError:
        return False
    if _SYSCALLS is None or len(call) < 9 or _calls_python(thread):
        return False
    number, size = int(call[0]), int(call[3], 16)
    return number in _SYSCALLS.futex_and_epoll or (number, size) == (_SYSCALLS.read, _WORD)


def _calls_python(thread: int) -> bool:
    """A call of a builtin has no frame, but it has a thread state."""
    if hasattr(sys, "_current_exceptions"):
        descriptors = list(sys._current_exceptions())
    else:
        # Python 3.9 lists thread states only in this dump, which ends with an ellipsis if there are too many.
        with tempfile.TemporaryFile() as file:
            faulthandler.dump_traceback(file)
            file.seek(0)
            dump = file.read()
        if dump.endswith(b"\n...\n"):
            return True
        descriptors = [int(it, 16) for it in re.findall(rb"(?m)^Thread (0x\w+)", dump)]
    robust_list = _robust_list(thread)
    return any(0 <= robust_list - descriptor < _DESCRIPTOR_BYTES for descriptor in descriptors)


def _robust_list(thread: int) -> int:
    """The address of a thread's robust list, which is inside its descriptor; 0 while it starts or exits."""
    head, size = ctypes.c_size_t(), ctypes.c_size_t()
    if _SYSCALLS is not None:
        number = ctypes.c_long(_SYSCALLS.get_robust_list)
        ctypes.CDLL(None).syscall(number, ctypes.c_long(thread), ctypes.byref(head), ctypes.byref(size))
    return head.value


@functools.cache
def _start_routine_offset() -> Optional[int]:
    """The start routine's offset from the robust list. The layout is private, so a probe thread measures it."""
    libc, probe = ctypes.CDLL(None), ctypes.c_size_t()
    libc.pthread_self.restype = ctypes.c_size_t
    to_robust_list: int = _robust_list(0) - libc.pthread_self()
    if not 0 <= to_robust_list < _DESCRIPTOR_BYTES:
        return None
    routine = ctypes.cast(libc.getpid, ctypes.c_void_p)
    if libc.pthread_create(ctypes.byref(probe), None, routine, ctypes.byref(probe)) != 0:
        return None
    descriptor = _memory(probe.value, _DESCRIPTOR_BYTES)
    libc.pthread_join(probe, None)
    to_routine = descriptor.find(struct.pack("PP", routine.value, ctypes.addressof(probe)))
    return to_routine - to_robust_list if to_routine >= 0 else None


def _pointer(address: int) -> int:
    return int.from_bytes(_memory(address, _WORD), sys.byteorder)


def _memory(address: int, size: int) -> bytes:
    """Short or empty where nothing is mapped."""
    try:
        with open("/proc/self/mem", "rb", buffering=0) as memory:
            return os.pread(memory.fileno(), size, address)
    except (OSError, OverflowError):
        return b""
