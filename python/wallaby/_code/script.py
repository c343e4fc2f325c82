"""Writes a script that defines a function or class of this process, with everything that it uses.

Definitions are copied as source and values are pickled. The script is then executed and compared with the live
code. If they differ, cloudpickle is the fallback.
"""

import ast
import contextlib
import dis
import functools
import importlib
import inspect
import io
import os
import pickle
import re
import signal
import sys
import time
import types
import warnings
from collections.abc import Iterator
from typing import Any, Callable, NamedTuple, Optional

from .._host.project_code import is_project_file, nested_code
from .._identity import Identity, closure_of, looked_up_names
from ..source import NotMovable, name_of
from .definitions import class_node, function_node, source_of
from .script_support import ChoiceTable

_LITERAL_LENGTH_MAX = 200
_CHECK_SECONDS_MAX = 20


class TooLarge(NotMovable):
    """The values exceed the `Limit`."""


class Limit(NamedTuple):
    size_bytes: float = float("inf")
    seconds: float = float("inf")


class Script(NamedTuple):
    """`body` reads `values` through `_study_values`, a `runtime.Values`. `future` must come first."""

    future: str
    body: str
    values: bytes


def script_of(
    thing: Callable[..., Any], choices: ChoiceTable, limit: Optional[Limit] = None, may_fork: bool = False
) -> Script:
    """A script that defines `thing` as `_ENTRY`, and `_CHOICES`. With `may_fork` it is checked in a fork."""
    name, limit = name_of(thing), limit or Limit()
    try:
        writer = _Writer(name, limit)
        entry, table = writer.variable_for(thing), writer.variable_for(choices) if choices else "{}"
        script = writer.finish(f"_ENTRY, _CHOICES = {entry}, {table}")
        problem = _in_fork(writer.mismatch) if may_fork else writer.mismatch()
        if problem:
            raise NotMovable(f"{name} cannot be copied to other processes ({problem}): define it in a module")
        return script
    except TooLarge:
        raise
    except NotMovable as error:
        file = _BoundedFile(limit)
        try:
            importlib.import_module("cloudpickle").dump((thing, choices), file, protocol=5)
        except TooLarge:
            raise
        except Exception:
            raise error from None
        return Script("", "_ENTRY, _CHOICES = _study_values.load()\n", file.getvalue())


class _BoundedFile(io.BytesIO):
    def __init__(self, limit: Limit, keeps: bool = True):
        super().__init__()
        self._bytes_left, self._deadline, self._keeps = limit.size_bytes, time.monotonic() + limit.seconds, keeps

    def write(self, content: Any) -> int:
        view = content.raw() if isinstance(content, pickle.PickleBuffer) else memoryview(content)
        self._bytes_left -= view.nbytes
        if self._bytes_left < 0 or time.monotonic() > self._deadline:
            raise TooLarge("the values that it uses are too large to store")
        return super().write(view) if self._keeps else view.nbytes


class _Pickler(pickle.Pickler):
    """Refers to the script's functions and classes by their variables."""

    def __init__(self, file: _BoundedFile, variable_for: Callable[[Any], Any]):
        super().__init__(file, protocol=5)
        self._variable_for = variable_for

    def persistent_id(self, value: Any) -> Any:
        return self._variable_for(value) if callable(value) and _definition_of(value) is not None else None


class _Writer:
    def __init__(self, wanted: str, limit: Limit):
        self._world, self._wanted, self._limit = vars(sys.modules["__main__"]), wanted, limit
        has_future = getattr(self._world.get("annotations"), "__module__", None) == "__future__"
        self._future = "from __future__ import annotations\n" if has_future else ""
        self._imports: set[str] = set()
        self._statements: list[str] = []
        self._variables: dict[str, Any] = {}
        self._unfinished: set[str] = set()
        # Values whose pickles need a definition that in turn uses them.
        self._deferred: list[tuple[str, str]] = []
        self._pickled: list[Any] = []

    def variable_for(self, value: Any, hint: str = "") -> str:
        """Adds a value that need not be a global."""
        name = next((name for name, known in self._variables.items() if known is value), None)
        if name is None:
            own = getattr(value, "__name__", None) if callable(value) else None
            is_global = isinstance(own, str) and self._world.get(own) is value
            name = str(own) if is_global else f"_{len(self._variables)}_{hint}"
            self._add(name, value)
        return name

    def finish(self, last: str) -> Script:
        for name, statement in self._deferred:
            self._pickled.append(self._variables[name])
            self._statements.append(statement)
        file = _BoundedFile(self._limit)
        pickler = _Pickler(file, self.variable_for)
        for value in self._pickled:
            pickler.dump(value)
        return Script(self._future, f"{self._body()}\n\n{last}\n", file.getvalue())

    def _body(self) -> str:
        return "\n\n".join(["\n".join(sorted(self._imports)), *self._statements])

    def mismatch(self) -> str:
        """Executes the script on the live values. Says where it differs from the live code, if anywhere."""
        values = iter(self._pickled)
        live = types.SimpleNamespace(load=lambda: next(values), load_into=lambda _: next(values))
        scope = {"__name__": "__main__", "_study_values": live}
        try:
            exec(compile(self._future + self._body(), "<study>", "exec", dont_inherit=True), scope)
        except Exception as error:
            return f"its source raises {error!r}"
        for name, value in self._variables.items():
            if scope[name] is not value and _shallow_identity(scope[name]) != _shallow_identity(value):
                return f"{_shown(name, value)} differs from its source"
        return ""

    def _add(self, name: str, value: Any) -> None:
        if name in self._variables:
            return
        is_shared = callable(value) and not isinstance(value, types.ModuleType)
        alias = next((other for other, it in self._variables.items() if is_shared and it is value), None)
        self._variables[name] = value
        self._unfinished.add(name)
        if alias and alias not in self._unfinished:
            self._statements.append(f"{name} = {alias}")
        elif isinstance(value, types.ModuleType):
            if value.__name__ == "__main__" or sys.modules.get(value.__name__) is not value:
                raise NotMovable(f"{self._wanted} uses {name}, a module that cannot be imported by its name")
            self._imports.add(f"import {_renamed(value.__name__, name)}")
        elif callable(value) and (definition := _definition_of(value)) is not None:
            self._add_definition(name, value, definition)
        elif _is_importable(value):
            self._imports.add(f"from {value.__module__} import {_renamed(value.__qualname__, name)}")
        elif _is_literal(value):
            self._statements.append(f"{name} = {value!r}")
        else:
            self._add_value(name, value)
        self._unfinished.remove(name)

    def _add_definition(self, name: str, value: Any, definition: Any) -> None:
        is_class, own = isinstance(definition, type), definition.__name__
        is_global = self._world.get(own) is value
        if is_global and own != name:
            self._add(own, value)
            self._statements.append(f"{name} = {own}")
            return
        node = class_node(definition) if is_class else function_node(definition)
        if node is None or is_class and not is_global:
            why = "which is not a global class" if node else "whose source is unavailable"
            advice = "define it with a name, outside of other functions, or in a module that you import"
            raise NotMovable(f"{self._wanted} needs {definition.__qualname__}, {why}: {advice}")
        if not is_global and definition is value and not isinstance(node, ast.Lambda):
            node.decorator_list = []
        text, cells = (
            source_of(node) if is_global else ast.unparse(node),
            {} if is_class else closure_of(definition),
        )
        if not is_global or cells:
            text = self._factory(name, own, text, cells)
        self._add_globals_of(text)
        self._statements.append(text)

    def _factory(self, name: str, own: str, text: str, cells: dict[str, Any]) -> str:
        """Defines a function without binding its own name, with the variables of its closure."""
        if any(re.search(rf"\bnonlocal\b.*\b{variable}\b", text) for variable in cells):
            raise NotMovable(f"{self._wanted} needs {own}, which has nonlocal variables: make them global")
        arguments = [self.variable_for(value, variable) for variable, value in cells.items()]
        body = f"return {text}" if own == "<lambda>" else f"{text}\nreturn {own}"
        # Indenting the text would change multi-line strings.
        factory: Any = ast.parse(f"def _make{name}({', '.join(cells)}): pass").body[0]
        factory.body = ast.parse(body).body
        return f"{ast.unparse(factory)}\n\n{name} = _make{name}({', '.join(arguments)})"

    def _add_globals_of(self, text: str) -> None:
        for code in nested_code(compile(self._future + text, "<study>", "exec", dont_inherit=True)):
            loads = [it.argval for it in dis.get_instructions(code) if it.opname in ("LOAD_GLOBAL", "LOAD_NAME")]
            for name in [*loads, *looked_up_names(code, self._world)]:
                if name in self._world and (not name.startswith("__") or name == "__file__"):
                    self._add(name, self._world[name])
                    self._imports.update(_submodule_imports(name, self._world[name], text))

    def _add_value(self, name: str, value: Any) -> None:
        needed: list[Any] = []

        def note(definition: Any) -> str:
            needed.append(definition)
            return ""

        owner = _project_attribute(value)
        try:
            _Pickler(_BoundedFile(self._limit, keeps=False), note).dump(value)
        except TooLarge:
            raise
        except Exception as error:
            if owner:
                self._imports.add(f"from {owner[0]} import {_renamed(owner[1], name)}")
                return
            raise NotMovable(
                f"{self._wanted} uses {_shown(name, value)}, a {type(value).__name__} that other processes cannot "
                f"load ({error}): create it inside {self._wanted}, or in a module that you import"
            ) from None
        statement = f"{name} = _study_values.load()"
        if owner and (isinstance(value, (dict, list)) or hasattr(value, "__dict__")):
            statement = (
                f"from {owner[0]} import {_renamed(owner[1], name)}\n{name} = _study_values.load_into({name})"
            )
        if self._unfinished.intersection([self.variable_for(definition) for definition in needed]):
            self._deferred.append((name, statement))
        else:
            self._pickled.append(value)
            self._statements.append(statement)


def _definition_of(value: Any) -> Any:
    """The class or undecorated function, if the running script or notebook has defined it."""
    if isinstance(value, type):
        return value if value.__module__ == "__main__" else None
    is_wrapper = not isinstance(value, (types.MethodType, functools.partial))
    function = inspect.unwrap(value) if is_wrapper and "__wrapped__" in getattr(value, "__dict__", ()) else value
    is_own = isinstance(function, types.FunctionType) and function.__globals__ is vars(sys.modules["__main__"])
    return function if is_own else None


def _project_attribute(value: Any) -> Optional[tuple[str, str]]:
    """The project module that also holds `value`, and its name there."""
    for module_name, module in list(sys.modules.items()):
        scope = vars(module) if type(module) is types.ModuleType else {}
        if scope.get("__name__") != "__main__" and is_project_file(scope.get("__file__")):
            for name, attribute in scope.items():
                if attribute is value:
                    return module_name, name
    return None


def _submodule_imports(name: str, module: Any, text: str) -> Iterator[str]:
    """`import xml.dom` binds only `xml`, but what is used below it has to be imported too."""
    for chain in re.findall(rf"\b{name}((?:\.\w+)+)", text) if isinstance(module, types.ModuleType) else ():
        path = module.__name__
        for part in chain.split(".")[1:]:
            path += f".{part}"
            if path in sys.modules:
                yield f"import {path} as _submodule"


def _shallow_identity(value: Any) -> list[str]:
    return list(Identity(value, follows_globals=False).parts.values())


def _in_fork(check: Callable[[], str]) -> str:
    """Keeps the effects of decorators and default arguments out of this process."""
    read_end, write_end = os.pipe()
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        child = os.fork()
    if child == 0:
        try:
            signal.signal(signal.SIGALRM, signal.SIG_DFL)
            signal.alarm(_CHECK_SECONDS_MAX)
            sys.stdout = sys.stderr = io.StringIO()
            os.write(write_end, f"{check()[:500]}\n".encode())
        finally:
            os._exit(0)
    os.close(write_end)
    with open(read_end, encoding="utf-8") as pipe:
        answer = pipe.readline()
    with contextlib.suppress(ChildProcessError):
        os.waitpid(child, 0)
    return answer.strip() if answer else "its source could not be checked"


def _shown(name: str, value: Any) -> str:
    return re.sub(r"^_\d+_", "", name) or name_of(value)


def _renamed(name: str, new: str) -> str:
    return name if name == new else f"{name} as {new}"


def _is_importable(value: Any) -> bool:
    module, name = getattr(value, "__module__", None), getattr(value, "__qualname__", None)
    is_named = isinstance(module, str) and isinstance(name, str) and module != "__main__"
    return is_named and getattr(sys.modules.get(str(module)), str(name), None) is value


def _is_literal(value: Any) -> bool:
    """Containers are pickled, because other values may share them."""
    if type(value) is float:
        return abs(value) < float("inf")
    return type(value) in (type(None), bool, int) or type(value) is str and len(value) <= _LITERAL_LENGTH_MAX
