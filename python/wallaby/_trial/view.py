"""Takes a fork into its trial's private view of the project, and into its own temporary folder."""

import ctypes
import os
import pathlib
import posix
import sys
import tempfile


def enter(namespaces: str) -> None:
    """`namespaces` is the folder in /proc of a process that has the view mounted. It is empty for a mirror."""
    tempfile.tempdir = None
    directory = posix.getcwd()
    if namespaces:
        _join(namespaces)
    else:
        _move_paths()
        directory = _moved(directory)
    os.chdir(directory)


def _join(namespaces: str) -> None:
    libc = ctypes.CDLL(None, use_errno=True)
    with open(f"{namespaces}/user", "rb") as users, open(f"{namespaces}/mnt", "rb") as mounts:
        is_same = os.path.samestat(os.fstat(users.fileno()), os.stat("/proc/self/ns/user"))
        for file in [mounts] if is_same else [users, mounts]:
            if libc.setns(file.fileno(), 0):
                cause = os.strerror(ctypes.get_errno())
                fix = 'set code.working_directory = "shared"'
                raise OSError(f"cannot enter the view of the project: {cause}; {fix}")


def _moved(path: str) -> str:
    project, mirror = os.environ["WALLABY_PROJECT"], os.environ["WALLABY_MIRROR"]
    is_inside = path == project or path.startswith(project + os.sep)
    return mirror + path[len(project) :] if is_inside and not path.startswith(mirror) else path


def _move_paths() -> None:
    """A mirror has another path than the project, so `__file__` and what was derived from it must follow."""
    for module in list(sys.modules.values()):
        names = object.__getattribute__(module, "__dict__") if isinstance(module, type(sys)) else {}
        file = names.get("__file__")
        is_own = isinstance(file, str) and _moved(file) != file and "-packages" not in file
        if is_own or names.get("__name__") == "__main__":
            for name, value in list(names.items()):
                if type(value) in (str, pathlib.PosixPath):
                    names[name] = type(value)(_moved(str(value)))
