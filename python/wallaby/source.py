"""Loads a study's function or class from its script, and finds the project's modules."""

import functools
import hashlib
import importlib.util
import inspect
import os
import pathlib
import sys
import sysconfig
import types
from collections.abc import Iterator
from typing import Any, Callable

from ._host.project_code import is_project_file

# Longer ones are files.
_TEXT_MAX = 200

_PLAIN = (bool, int, float, str, bytes, type(None))


class NotMovable(TypeError):
    """A value that cannot be serialised for another process."""


def name_of(thing: Callable) -> str:
    """An identifier for a callable."""
    thing = thing.func if isinstance(thing, functools.partial) else thing
    name = getattr(thing, "__name__", type(thing).__name__)
    return name if name.isidentifier() else "objective"


def load(place: str) -> Any:
    """Imports `train.py:Digits`: the script as the module `train`, and from it `Digits`."""
    path, _, name = place.rpartition(":")
    if not path:
        sys.exit(f"{place}: expected a file and a name in it, such as train.py:{name}")
    path = os.path.abspath(path)
    if not os.path.exists(path):
        sys.exit(f"{path}: no such file")
    sys.path.insert(0, os.path.dirname(path))
    module = pathlib.Path(path).stem
    spec = importlib.util.spec_from_file_location(module, path)
    assert spec and spec.loader
    script = sys.modules[module] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(script)
    found = getattr(script, name, None)
    if not callable(found):
        own = [it for it, value in vars(script).items() if getattr(value, "__module__", "") == module]
        sys.exit(f"{path} has no {name}, it defines {', '.join(own) or 'nothing'}")
    return found


# ---- what it consists of --------------------------------------------------------------------


def format_2_identity(thing: Callable) -> str:
    """How 304e11b named studies. Frozen: it misses some changes, and serves only to find those studies."""
    whole = hashlib.sha256()
    modules = sorted(it for it in local_modules().items() if "-packages" not in it[0])
    # Also what was set there since.
    values = (
        f"{name} = {_written(value)}"
        for _, (module, _) in modules
        for name, value in sorted(vars(module).items())
        if not name.startswith("__") and _is_plain(value)
    )
    for part in [*_parts(thing, set()), *(text for _, (_, text) in modules), *values]:
        whole.update(part.encode() if isinstance(part, str) else part)
        whole.update(b"\0")
    return whole.hexdigest()


def local_modules() -> dict[str, tuple[types.ModuleType, str]]:
    """The imported project modules and their source, by path."""
    own = os.path.dirname(os.path.abspath(__file__))
    paths = sysconfig.get_paths()
    foreign = (own, paths["stdlib"], paths["platstdlib"], sys.prefix, sys.base_prefix)
    found = {}
    for name, module in list(sys.modules.items()):
        path = getattr(module, "__file__", None)
        if name == "__main__" or not isinstance(path, str) or not path.endswith(".py"):
            continue
        if "-packages" in path and not is_project_file(path):
            continue
        if not os.path.abspath(path).startswith(foreign) and os.path.exists(path):
            with open(path, encoding="utf-8", errors="replace") as file:
                found[os.path.abspath(path)] = (module, file.read())
    return found


def _parts(value: Any, seen: set[int]) -> Iterator[Any]:
    if id(value) in seen:
        return
    seen.add(id(value))
    if isinstance(value, functools.partial):
        yield from _parts([value.func, value.args, value.keywords], seen)
    elif isinstance(value, types.MethodType):
        yield from _parts([value.__func__, value.__self__], seen)
    elif isinstance(value, types.FunctionType) and value.__module__ in ("__main__", None):
        inner = inspect.unwrap(value)
        if inner is not value:
            yield from _parts(inner, seen)
        yield from _code_parts(value.__code__)
        cells = [cell.cell_contents for cell in value.__closure__ or () if _is_filled(cell)]
        yield from _parts([value.__defaults__, value.__kwdefaults__, cells], seen)
        for name in _names_in(value.__code__):
            if name in value.__globals__:
                yield name
                yield from _parts(value.__globals__[name], seen)
    elif isinstance(value, type) and value.__module__ == "__main__":
        yield from map(str, value.__mro__)
        for name, inner in vars(value).items():
            if name not in ("__dict__", "__weakref__", "__doc__"):
                yield name
                yield from _parts(inner, seen)
        yield from (part for base in value.__bases__ for part in _parts(base, seen))
    elif isinstance(value, (list, tuple)):
        yield from (part for inner in value for part in _parts(inner, seen))
    elif isinstance(value, (set, frozenset)):
        yield from sorted(map(repr, value))
    elif isinstance(value, dict):
        yield from (part for pair in value.items() for inner in pair for part in _parts(inner, seen))
    elif isinstance(value, (types.ModuleType, types.FunctionType, type)):
        yield getattr(value, "__name__", "")
    elif type(value) in _PLAIN:
        yield repr(value)
    else:
        yield type(value).__name__
        yield _bytes_of(value)


def _is_filled(cell):
    try:
        return cell.cell_contents is not cell
    except ValueError:
        return False


def _code_parts(code):
    yield code.co_code
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from _code_parts(constant)
        else:
            yield repr(sorted(map(repr, constant))) if isinstance(constant, frozenset) else repr(constant)


def _names_in(code):
    yield from code.co_names
    for constant in code.co_consts:
        if isinstance(constant, types.CodeType):
            yield from _names_in(constant)


def _bytes_of(value):
    """The content of bytes or an array. Empty for other objects, which have no stable serialisation."""
    if isinstance(value, (bytes, bytearray, memoryview)):
        return bytes(value)
    if not hasattr(value, "__array__"):
        return b""
    import numpy as np

    try:
        array = np.asarray(value)
        return repr(array.tolist()).encode() if array.dtype == object else array.tobytes()
    except Exception:
        return b""


# ---- how other processes get it -------------------------------------------------------------


def refuse_stale(paths: list[str]) -> None:
    """Fails if one of these files, which have changed since the study started, was imported."""
    files = (getattr(module, "__dict__", {}).get("__file__") for module in list(sys.modules.values()))
    stale = {os.path.realpath(path) for path in paths if path}
    for file in files if stale else ():
        if isinstance(file, str) and os.path.realpath(file) in stale:
            raise ImportError(f"{file} has changed since the study started; the run's code/ has the original")


def _is_plain(value):
    if type(value) in (list, tuple, set):
        return len(value) <= _TEXT_MAX and all(map(_is_plain, value))
    if type(value) is dict:
        return len(value) <= _TEXT_MAX and all(map(_is_plain, value)) and all(map(_is_plain, value.values()))
    # `inf` and `nan` are no words of Python.
    return type(value) in _PLAIN and (not isinstance(value, float) or abs(value) < float("inf"))


def _written(value):
    """A deterministic `repr` of a plain value."""
    return "{" + ", ".join(sorted(map(repr, value))) + "}" if type(value) is set and value else repr(value)
