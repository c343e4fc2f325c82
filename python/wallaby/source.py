"""Loads a study's function or class from its script, and finds the project's modules."""

import functools
import importlib.util
import os
import pathlib
import sys
import sysconfig
import types
from typing import Any, Callable

from ._host.project_code import is_project_file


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


# ---- how other processes get it -------------------------------------------------------------


def refuse_stale(paths: list[str]) -> None:
    """Fails if one of these files, which have changed since the study started, was imported."""
    files = (getattr(module, "__dict__", {}).get("__file__") for module in list(sys.modules.values()))
    stale = {os.path.realpath(path) for path in paths if path}
    for file in files if stale else ():
        if isinstance(file, str) and os.path.realpath(file) in stale:
            raise ImportError(f"{file} has changed since the study started; the run's code/ has the original")
