"""Extracts the source of a function or class, so that other processes can load it."""

import ast
import builtins
import functools
import hashlib
import importlib.util
import inspect
import linecache
import os
import pathlib
import pickle
import re
import symtable
import sys
import sysconfig
import types
from collections.abc import Iterator
from typing import Any, Callable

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
    modules = sorted(local_modules().items())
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
        if name == "__main__" or not isinstance(path, str) or not path.endswith(".py") or "-packages" in path:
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


def script_of(thing: Callable) -> tuple[str, dict[str, bytes]]:
    """A script that defines `thing` under its name, and the files that it reads from its own folder."""
    name = name_of(thing)
    script = _Script(vars(sys.modules["__main__"]), name)
    try:
        script.add(name, thing)
    except NotMovable as error:
        return _cloudpickled(name, thing, error)
    if script.files:
        script.imports.add("import pathlib, pickle")
    parts = ["\n".join(sorted(script.imports, key=lambda line: ("__future__" not in line, line))), *script.parts]
    return "\n\n".join(parts) + "\n", script.files


def _cloudpickled(name: str, thing: Callable, why: NotMovable) -> tuple[str, dict[str, bytes]]:
    """The fallback for closures and lambdas, whose source cannot stand alone."""
    if not importlib.util.find_spec("cloudpickle"):
        raise NotMovable(f"{why}; or `pip install cloudpickle`") from None
    try:
        content = importlib.import_module("cloudpickle").dumps(thing)
    except Exception:
        raise why from None
    read = f'pickle.loads(pathlib.Path(__file__).with_name("{name}.pickle").read_bytes())'
    return f"import pathlib, pickle\n\n{name} = {read}\n", {f"{name}.pickle": content}


def refuse_stale(paths: list[str]) -> None:
    """Fails if one of these files, which have changed since the study started, was imported."""
    files = (getattr(module, "__dict__", {}).get("__file__") for module in list(sys.modules.values()))
    stale = {os.path.realpath(path) for path in paths if path}
    for file in files if stale else ():
        if isinstance(file, str) and os.path.realpath(file) in stale:
            raise ImportError(f"{file} has changed since the study started; the run's code/ has the original")


class _Script:
    def __init__(self, world, wanted):
        self.world, self.wanted = world, wanted
        self.imports, self.parts, self.files, self.known = set(), [], {}, set()
        for name in ("annotations",):
            if getattr(world.get(name), "__module__", None) == "__future__":
                self.imports.add(f"from __future__ import {name}")

    def add(self, name: str, value: Any) -> None:
        if name in self.known:
            return
        self.known.add(name)
        module = getattr(value, "__module__", None)
        if isinstance(value, types.ModuleType):
            self.imports.add(f"import {_renamed(value.__name__, name)}")
        elif isinstance(value, functools.partial):
            self._partial(name, value)
        elif isinstance(value, (type, types.FunctionType)) and module == "__main__":
            self._defined(name, inspect.unwrap(value))
        elif _is_importable(value):
            self.imports.add(f"from {module} import {_renamed(value.__qualname__, name)}")
        elif _is_plain(value):
            self.parts.append(f"{name} = {_written(value)}")
        else:
            self.files[f"{name}.pickle"] = self._pickled(name, value)
            read = f'pickle.loads(pathlib.Path(__file__).with_name("{name}.pickle").read_bytes())'
            self.parts.append(f"{name} = {read}")

    def _defined(self, name, value):
        if "<locals>" in value.__qualname__:
            raise NotMovable(f"{self.wanted} needs {value.__qualname__}: define it outside of other functions")
        text = self._text_of(value)
        for other in _globals_in(text):
            if other in self.world:
                self.add(other, self.world[other])
                self._add_submodules(other, text)
        self.parts.append(text)
        if value.__name__ != name:
            self.parts.append(f"{name} = {value.__name__}")

    def _add_submodules(self, name, text):
        """`import xml.dom` makes the name `xml` only, but what is used below it has to be imported too."""
        module = self.world[name]
        if isinstance(module, types.ModuleType):
            for chain in re.findall(rf"\b{name}((?:\.\w+)+)", text):
                place = module.__name__
                for part in chain.split(".")[1:]:
                    place += f".{part}"
                    if place in sys.modules:
                        self.imports.add(f"import {place}")

    def _partial(self, name, value):
        inner = f"{name}_whole"
        self.add(inner, value.func)
        given = [(f"{name}_{at}", argument, "") for at, argument in enumerate(value.args)]
        given += [(f"{name}_{key}", argument, f"{key}=") for key, argument in value.keywords.items()]
        for place, argument, _ in given:
            self.add(place, argument)
        arguments = "".join(f", {key}{place}" for place, _, key in given)
        self.imports.add("import functools")
        self.parts.append(f"{name} = functools.partial({inner}{arguments})")

    def _pickled(self, name, value):
        try:
            data = pickle.dumps(value, protocol=4)
        except Exception as error:
            raise NotMovable(self._refusal(name, value, str(error))) from None
        if b"__main__" in data:
            raise NotMovable(self._refusal(name, value, "its class is defined in this notebook or script"))
        return data

    def _refusal(self, name, value, why):
        return (
            f"{self.wanted} uses {name}, a {type(value).__name__} that other processes cannot load ({why}): "
            f"create it inside {self.wanted}, or in a module that you import"
        )

    def _text_of(self, thing):
        """The source of a class or function, from its file or notebook cell."""
        codes = [getattr(thing, "__code__", None)]
        if isinstance(thing, type):
            # Classes of a notebook do not know their cell, their methods do.
            methods = [value for value in vars(thing).values() if isinstance(value, types.FunctionType)]
            codes = [method.__code__ for method in methods]
        files = [code.co_filename for code in codes if code]
        # The newest cells last.
        cells = [name for name in linecache.cache if "ipykernel" in name or name.startswith("<ipython")]
        files += [self.world.get("__file__"), *reversed(cells)]
        kinds = (ast.ClassDef, ast.FunctionDef, ast.AsyncFunctionDef)
        for file in filter(None, files):
            lines = linecache.getlines(file)
            text = "".join("\n" if line.lstrip().startswith(("%", "!")) else line for line in lines)
            try:
                nodes = ast.parse(text).body
            except SyntaxError:
                continue
            for node in reversed(nodes):
                if isinstance(node, kinds) and node.name == thing.__name__:
                    first = min([node.lineno, *(decorator.lineno for decorator in node.decorator_list)])
                    return "".join(lines[first - 1 : node.end_lineno]).rstrip()
        raise NotMovable(
            f"{self.wanted} needs {thing.__qualname__}, whose source is unavailable: define it with a name, "
            "outside of other functions, or in a module that you import"
        )


def _renamed(name, new):
    return name if name == new else f"{name} as {new}"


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


def _is_importable(value):
    module, name = getattr(value, "__module__", None), getattr(value, "__qualname__", None)
    if not module or not name or module == "__main__":
        return False
    return getattr(sys.modules.get(module), name, None) is value


def _globals_in(text):
    """The global names that a definition uses, in order."""
    names = []

    def walk(table):
        for symbol in table.get_symbols():
            inner = table.get_type() != "module"
            if symbol.is_referenced() and (symbol.is_global() if inner else not symbol.is_assigned()):
                names.append(symbol.get_name())
        for child in table.get_children():
            walk(child)

    walk(symtable.symtable(text, "script", "exec"))
    return [name for name in dict.fromkeys(names) if not hasattr(builtins, name)]
