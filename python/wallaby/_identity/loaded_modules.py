"""Compares the project modules in this process with their files, which may have been edited since the import.

Forked trials run what is in memory, and every other process imports what is on disk.
"""

import ast
import contextlib
import importlib.machinery
import os
import pathlib
import sys
import time
import types
from collections.abc import Sequence
from typing import Any, Optional

from .._host.project_code import ProjectCode, import_path, is_in_site_packages, is_project_file, nested_code
from .identity import Identity

# The content of each project file at each of its imports; None where that is unknown.
_imported_sources: dict[str, list[Optional[bytes]]] = {}


class LoadedModules:
    """The state of the loaded modules that `identity` depends on.

    Attributes:
        lazy: Those that the code imports in a function body. `identity` has only hashed their files.
        edited: The files that may have changed since their first import. A reload does not clear this: it may have
            failed, and other modules keep the values that they took from the old version.
        outdated: Those of them whose old code is known to be in use.
        lazy_digest: A hash of the members of `lazy`, if a file was edited.
    """

    def __init__(self, identity: Identity):
        modules = _project_modules()
        self.lazy = [modules[path] for path in sorted(identity.code.lazy_files) if path in modules]
        edited = set(filter(_may_be_edited, modules))
        if edited:
            used = ProjectCode()
            for path in modules.keys() & {*identity.code.digests, *identity.class_files}:
                used.follow(path, modules[path].__package__)
            edited.intersection_update(used.digests)
        members = Identity(self.lazy) if edited and self.lazy else None
        self.lazy_digest = members.hexdigest() if members else None

        def is_outdated(path: str) -> bool:
            last = _imported_sources.get(path, [None])[-1]
            if last is not None and _differs(path, last) and not _was_autoreloaded(path, modules[path]):
                return True
            return any(_lacks_function(path, it.function_code[path]) for it in (identity, members) if it)

        self.edited = sorted(map(import_path, edited))
        self.outdated = sorted(map(import_path, filter(is_outdated, edited)))


def _project_modules() -> dict[str, types.ModuleType]:
    """By path, without the running script."""
    found = {}
    for module in list(sys.modules.values()):
        # Any attribute access would load a lazy module.
        is_module = issubclass(type(module), types.ModuleType) and module is not sys.modules.get("__main__")
        path = object.__getattribute__(module, "__dict__").get("__file__") if is_module else None
        if isinstance(path, str) and path.endswith(".py") and is_project_file(path):
            found[path] = module
    return found


def _may_be_edited(path: str) -> bool:
    if path in _imported_sources:
        return any(source is None or _differs(path, source) for source in _imported_sources[path])
    try:
        return os.stat(path).st_ctime > _PROCESS_START
    except OSError:
        return True


def _differs(path: str, imported: bytes) -> bool:
    """Comments and formatting do not count."""
    try:
        current = pathlib.Path(path).read_bytes()
        return imported != current and ast.dump(ast.parse(imported)) != ast.dump(ast.parse(current))
    except (OSError, SyntaxError, ValueError):
        return True


def _was_autoreloaded(path: str, module: types.ModuleType) -> bool:
    """IPython's `%autoreload` may patch a module without importing it again."""
    try:
        reloader = sys.modules["IPython"].get_ipython().magics_manager.registry["AutoreloadMagics"]._reloader
        return path not in reloader.failed and reloader.modules_mtimes[module.__name__] == os.path.getmtime(path)
    except (AttributeError, KeyError, OSError):
        return False


def _lacks_function(path: str, functions: list[types.CodeType]) -> bool:
    """Finds functions that have outlived a reload, or were edited before Wallaby was imported."""
    try:
        on_disk = nested_code(compile(pathlib.Path(path).read_bytes(), path, "exec", dont_inherit=True))
    except (OSError, SyntaxError, ValueError):
        return True
    return any(
        _digest(code) not in (_digest(other) for other in on_disk if other.co_name == code.co_name)
        for code in functions
        if code not in on_disk
    )


def _digest(code: types.CodeType) -> str:
    """Line numbers do not count."""
    return Identity(code, follows_globals=False).hexdigest()


def _process_start() -> float:
    """As a Unix time, rounded up. Without `/proc`, the current time."""
    try:
        ticks = int(pathlib.Path("/proc/self/stat").read_bytes().rpartition(b")")[2].split()[19])
        return time.time() - time.clock_gettime(time.CLOCK_BOOTTIME) + (ticks + 1) / os.sysconf("SC_CLK_TCK")
    except OSError:
        return time.time()


def _record(path: str, is_loaded: bool) -> None:
    is_unknown = is_loaded and path not in _imported_sources and _may_be_edited(path)
    source = pathlib.Path(path).read_bytes()
    _imported_sources.setdefault(path, [None] if is_unknown else []).append(source)


class _ImportRecorder:
    """A finder that finds nothing. Python does not keep the source from which it loaded a module."""

    @staticmethod
    def find_spec(name: str, path: Optional[Sequence[str]] = None, target: Any = None) -> None:
        is_lookup_only = name in sys.modules and target is None
        # This must never fail an import.
        with contextlib.suppress(Exception):
            if not is_lookup_only and (path is None or not all(map(is_in_site_packages, path))):
                spec = importlib.machinery.PathFinder.find_spec(name, path)
                # Only another finder knows the file of an editable install.
                file = getattr(spec, "origin", None) or getattr(target, "__file__", "")
                if file.endswith(".py") and is_project_file(file):
                    _record(file, is_loaded=target is not None)


_PROCESS_START = _process_start()
with contextlib.suppress(OSError, ValueError):
    for _path in _project_modules():
        _record(_path, is_loaded=True)
sys.meta_path.insert(0, _ImportRecorder())
