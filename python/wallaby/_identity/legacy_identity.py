"""How releases 0.3 and 0.4 hashed a function or class. Frozen: it serves only to find their studies.

It treats objects that it does not know as unchanged. `identity` has the current comparison.
"""

import argparse
import ast
import dataclasses
import datetime
import decimal
import dis
import enum
import functools
import hashlib
import importlib.machinery
import importlib.util
import numbers
import os
import pathlib
import pkgutil
import re
import sys
import sysconfig
import types
from collections.abc import Mapping
from typing import Any, Optional

from .._moved import released_name

_BY_REPR = (
    type(None), numbers.Number, str, bytes, bytearray, range, slice, enum.Enum, pathlib.PurePath, re.Pattern,
    datetime.date, datetime.timedelta, decimal.Decimal,
)  # fmt: skip

# Attributes that describe where or when something was defined, or that Python fills in later.
_INCIDENTAL = re.compile(r"__\w+__|_abc_impl")

# Objects of these packages are settings or data, and count by their attributes.
_BY_ATTRIBUTES = ("torch.utils.data", "torchvision.transforms", "scipy.sparse", "sklearn.model_selection")


def is_project_file(path: Any) -> bool:
    """Whether a module's file is the user's, rather than Python's or an installed package's."""
    own = os.path.dirname(os.path.dirname(os.path.abspath(__file__)))
    foreign = tuple(folder + os.sep for folder in (own, sysconfig.get_path("stdlib")))
    return (
        isinstance(path, str) and "-packages" not in path and not path.startswith(foreign) and os.path.isfile(path)
    )


def _is_project_module(name: Optional[str]) -> bool:
    module = sys.modules.get(name or "__main__")
    return name in (None, "__main__") or module is None or is_project_file(getattr(module, "__file__", None))


class Walk:
    """Visits everything that a value refers to. `files` are the project files that it imports lazily."""

    def __init__(self, thing: Any):
        self.hash = hashlib.sha256()
        self.files: set[str] = set()
        self._read: set[str] = set()
        # Holding the objects keeps their ids from being reused.
        self._seen: dict[int, tuple[int, Any]] = {}
        self._todo = [thing]
        while self._todo:
            self._visit(self._todo.pop())

    def _add(self, *parts: Any) -> None:
        self.hash.update(repr(parts).encode(errors="backslashreplace"))

    def _visit(self, value: Any) -> None:
        if isinstance(value, _BY_REPR):
            return self._add(value)
        # Whether equal constants are one object is up to the compiler.
        if not isinstance(value, (tuple, frozenset, types.CodeType)):
            if id(value) in self._seen:
                return self._add(self._seen[id(value)][0])
            self._seen[id(value)] = (len(self._seen), value)
        parts = self._parts(value)
        self._add(type(value).__name__, len(parts))
        self._todo += parts

    def _parts(self, value: Any) -> list[Any]:
        if isinstance(value, (list, tuple)):
            return list(value)
        if isinstance(value, (set, frozenset)):
            return sorted(value, key=repr)
        if isinstance(value, Mapping) and value is not os.environ:
            return list(value.items())
        if isinstance(value, types.CodeType):
            names = [value.co_names, value.co_varnames, value.co_freevars]
            return [value.co_code, value.co_consts, getattr(value, "co_exceptiontable", b""), *names]
        if isinstance(value, types.FunctionType):
            return self._function(value)
        if isinstance(value, types.ModuleType):
            return self._module(value)
        if isinstance(value, type):
            own = [value.__bases__, *_members(value)] if _is_project_module(value.__module__) else []
            return [released_name(value.__module__), value.__qualname__, *own]
        if isinstance(value, functools.partial):
            return [value.func, value.args, value.keywords]
        if isinstance(value, (types.MethodType, staticmethod, classmethod)):
            return [value.__func__, getattr(value, "__self__", None)]
        if isinstance(value, property):
            return [value.fget, value.fset]
        if isinstance(value, functools.cached_property):
            return [value.func]
        return [type(value), *_state(value)]

    def _function(self, function: types.FunctionType) -> list[Any]:
        scope, wrapped = function.__globals__, getattr(function, "__wrapped__", None)
        if not _is_project_module(scope.get("__name__")):
            return [released_name(function.__module__), function.__qualname__, wrapped]
        used = []
        for code in _nested(function.__code__):
            self._imports(code, scope.get("__package__"))
            loads = [it.argval for it in dis.get_instructions(code) if it.opname in ("LOAD_GLOBAL", "LOAD_NAME")]
            used += [(name, scope[name]) for name in loads if name in scope]
            if {"globals", "eval"} & set(loads):
                used += [(name, it) for name, it in sorted(scope.items()) if _is_defined_in(it, scope)]
            self._named_files(code, [scope.get(name) for name in loads if name != "__file__"])
        cells = [cell.cell_contents for cell in function.__closure__ or () if "empty>" not in repr(cell)]
        if scope.get("__name__") != "__main__":
            self._file(scope.get("__file__"))
        return [function.__code__, function.__defaults__, function.__kwdefaults__, wrapped, *cells, *used]

    def _module(self, module: types.ModuleType) -> list[Any]:
        path = vars(module).get("__file__")
        folders = [] if path else vars(module).get("__path__", [])
        if not is_project_file(path) and all("-packages" in folder for folder in folders):
            return [module.__name__]
        self._file(path)
        return [module.__name__, *_members(module)]

    def _file(self, path: Any) -> Optional[types.CodeType]:
        """A new process imports what is on disk, which may be newer than what is in memory."""
        if not is_project_file(path) or path in self._read:
            return None
        self._read.add(path)
        content = pathlib.Path(path).read_bytes()
        try:
            self._add(ast.dump(ast.parse(content)))
            return compile(content, path, "exec")
        except (SyntaxError, ValueError):
            self._add(content)
            return None

    def _imports(self, code: types.CodeType, package: Optional[str]) -> None:
        """Follows the `import` statements inside a function, without running them."""
        steps = [step for step in dis.get_instructions(code) if step.opname != "EXTENDED_ARG"]
        names = [it for it in code.co_consts if isinstance(it, str)] if "import_module" in code.co_names else []
        for level, members, step in zip(steps, steps[1:], steps[2:]):
            if step.opname == "IMPORT_NAME" and (package or not level.argval):
                name = importlib.util.resolve_name("." * level.argval + step.argval, package)
                names += [name, *(f"{name}.{member}" for member in members.argval or ())]
        # `import_module(f"models.{name}")` may be any module of that package.
        for prefix in [name for name in names if name.endswith(".") and name[0] != "."]:
            folders = [os.path.join(folder, *prefix.split(".")) for folder in sys.path]
            names += [module.name for module in pkgutil.iter_modules(folders, prefix)]
        for spec in (spec for name in names for spec in _specs(name)):
            self._follow(spec.origin, spec.parent)

    def _follow(self, path: Optional[str], package: Optional[str]) -> None:
        module = self._file(path)
        for inner in _nested(module) if module else ():
            self.files.add(inner.co_filename)
            self._imports(inner, package)

    def _named_files(self, code: types.CodeType, values: list[Any]) -> None:
        """Scripts that a function may start, and configuration that it may read."""
        writes = "w" in code.co_consts or {"write_text", "to_yaml"} & set(code.co_names)
        kinds = "py|sh" if writes else "py|sh|ya?ml|toml"
        texts = [str(it) for it in (*code.co_consts, *values) if isinstance(it, (str, tuple, pathlib.PurePath))]
        for word in re.findall(r"[\w./-]+", " ".join(text[:4096] for text in texts)):
            if re.search(rf"\.({kinds})$", word) and os.path.abspath(word) != os.path.abspath(code.co_filename):
                self._follow(os.path.abspath(word), None)


def _is_defined_in(value: Any, scope: dict[str, Any]) -> bool:
    return isinstance(value, (type, types.FunctionType)) and value.__module__ == scope.get("__name__")


def _nested(code: types.CodeType) -> list[types.CodeType]:
    return [code, *(each for it in code.co_consts if isinstance(it, types.CodeType) for each in _nested(it))]


def _specs(name: str) -> list[importlib.machinery.ModuleSpec]:
    """Where a module and its parent packages are."""
    found: list[importlib.machinery.ModuleSpec] = []
    folders = sys.path
    for part in name.split("."):
        spec = importlib.machinery.PathFinder.find_spec(part, folders) if part.isidentifier() else None
        if spec is None:
            break
        places = [os.path.join(folder, part) for folder in folders]
        folders = [place for place in places if os.path.isdir(place)]
        spec.name = ".".join(name.split(".")[: len(found) + 1])
        found.append(spec)
    return found


def _members(owner: Any) -> list[Any]:
    is_code = (types.FunctionType, staticmethod, classmethod)
    members = sorted(vars(owner).items())
    return [(name, it) for name, it in members if not _INCIDENTAL.fullmatch(name) or isinstance(it, is_code)]


def _state(value: Any) -> list[Any]:
    """What distinguishes an object from others of its class. Loggers, files and the like have nothing."""
    kind = type(value)
    module = kind.__module__ or ""
    if any(base.__module__ == "torch.nn.modules.module" for base in kind.__mro__):
        # Not its weights, which differ with each unseeded construction.
        return [item for item in vars(value).items() if not item[0].startswith("_") or item[0] == "_modules"]
    if hasattr(kind, "get_params"):
        return [value.get_params()]
    if hasattr(kind, "__array__"):
        return [_array(value), [str(name) for name in getattr(value, "columns", ())]]
    is_record = dataclasses.is_dataclass(value) or isinstance(value, (argparse.Namespace, types.SimpleNamespace))
    if is_record or _is_project_module(module) or module.startswith(_BY_ATTRIBUTES):
        slots = [getattr(value, name, None) for name in getattr(kind, "__slots__", ())]
        return [getattr(value, "__dict__", None), *slots]
    if module == "torch" and kind.__name__ in ("dtype", "device"):
        return [repr(value)]
    names = ("__module__", "__name__", "__wrapped__") if callable(value) else ("_fingerprint", "name_or_path")
    return [getattr(value, name, None) for name in names]


def _array(value: Any) -> Any:
    numpy = importlib.import_module("numpy")
    try:
        if hasattr(value, "detach"):
            value = value.detach().cpu()
            value = value.float() if "bfloat" in str(value.dtype) else value
        array = numpy.asarray(value)
    except (TypeError, ValueError, RuntimeError):
        return repr(value)
    content = repr(array.tolist()).encode() if array.dtype == object else array.tobytes()
    return array.shape, str(array.dtype), hashlib.sha256(content).digest()
