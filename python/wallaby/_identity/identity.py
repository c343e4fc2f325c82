"""What a function or class depends on, hashed name by name: its code, the values it uses, and project files.

Comments, line numbers and unrelated imports do not count. Installed packages count by name only.
"""

import bisect
import collections
import dataclasses
import dis
import functools
import hashlib
import json
import re
import sys
import types
from collections.abc import Iterable
from typing import Any, Optional

from .._host.project_code import (
    ProjectCode,
    import_path,
    is_in_site_packages,
    is_project_file,
    is_project_module,
    nested_code,
)
from .._moved import released_name
from ..source import name_of
from .fingerprint import Fingerprint
from .inputs import Inputs

# Class attributes that say where a class was defined, or that are derived from the others.
_INCIDENTAL = re.compile(
    r"__(module|qualname|dict|weakref|doc|firstlineno|static_attributes|slotnames|signature|annotat\w+"
    r"|pydantic_(?!fields_)\w+|pydantic_fields_\w+_|attrs_\w+)__"
)

# Instructions that depend on the layout of the source, or on the notebook cell that imported a module.
_LAYOUT = ("NOP", "EXTENDED_ARG", "PUSH_NULL")

_LOOKUPS = frozenset({"globals", "eval", "exec"})


def identity(thing: Any) -> str:
    """Changes whenever the code or values of `thing` are seen to change."""
    return Identity(thing).hexdigest()


class Identity(Fingerprint):
    """The dependencies of a callable, by labels such as `global LOGS`.

    Attributes:
        parts: Hashes. If one differs, the callable is another.
        watched: Hashes of what an unchanged script may not reproduce: weights, random state, data files.
        uncompared: What has no hash.
        function_names: The names of the project's functions that were reached.
        function_code: Their bytecode, by file.
        class_files: The files of the project's classes that were reached.
        dynamic_lookups: The uses of `globals()`, `eval` and the module `__main__`, which are among `uncompared`.
    """

    def __init__(self, thing: Any, others: Optional[dict[str, Any]] = None, follows_globals: bool = True):
        super().__init__()
        self.parts: dict[str, str] = {}
        self.watched: dict[str, str] = {}
        self.uncompared: set[str] = set()
        self.function_names: set[str] = set()
        self.function_code: dict[str, list[types.CodeType]] = collections.defaultdict(list)
        self.class_files: set[str] = set()
        self.dynamic_lookups: set[str] = set()
        self.code, self.inputs = ProjectCode(), Inputs()
        self._follows_globals = follows_globals
        self._label = f"{'class' if isinstance(thing, type) else 'function'} {name_of(thing)}"
        self._queue = collections.deque([(self._label, thing), *(others or {}).items()])
        self._queued: dict[tuple[int, str], Any] = {}
        while self._queue:
            self._label, value = self._queue.popleft()
            _extend(self.parts, self._label, self.digest(value))
        for path, digest in sorted(self.code.digests.items()):
            _extend(self.parts, f"file {import_path(path)}", digest.encode())
        if follows_globals:
            for text in self.code.lazy_texts:
                self.inputs.add_text(text)
            script = getattr(sys.modules["__main__"], "__file__", None)
            self.inputs.add_relative_to([*self.code.digests, *filter(None, [script])])
        # Any library may read them. Those of a notebook only name its kernel.
        if "ipykernel" not in sys.modules:
            _extend(self.watched, "command-line arguments", ascii(sys.argv[1:]).encode())
        self.watched.update(self.inputs.stamps)
        self.uncompared.update(self.inputs.uncompared, self.dynamic_lookups)
        self._digests.clear()

    def watch_files(self, paths: Iterable[str]) -> None:
        """Adds files that the code may read without naming them."""
        for path in paths:
            self.inputs.add_text(path)
        self.watched.update(self.inputs.stamps)
        self.uncompared.update(self.inputs.uncompared)

    def hexdigest(self) -> str:
        return hashlib.sha256(json.dumps(self.parts, sort_keys=True).encode()).hexdigest()

    def is_project_class(self, kind: type) -> bool:
        return is_project_module(kind.__module__)

    def on_uncompared(self, kind: str) -> None:
        self.uncompared.add(f"{self._label} ({kind.removeprefix('builtins.')})")

    def on_volatile(self, aspect: str, digest: bytes) -> None:
        _extend(self.watched, f"{aspect} of {self._label}", digest)

    def on_texts(self, texts: Iterable[str]) -> None:
        if self._follows_globals:
            self.inputs.add_texts(texts)

    def code_parts(self, value: Any) -> Optional[list[Any]]:
        if isinstance(value, types.CodeType):
            return _instructions(value)
        if isinstance(value, types.ModuleType):
            return self._module(value)
        if isinstance(value, type):
            return self._class(value)
        if isinstance(value, types.FunctionType):
            return self._function(value)
        if isinstance(value, (types.MethodType, staticmethod, classmethod)):
            return [value.__func__, getattr(value, "__self__", None)]
        if isinstance(value, property):
            return [value.fget, value.fset]
        if isinstance(value, functools.cached_property):
            return [value.func]
        if not callable(value) or self.is_project_class(type(value)):
            return None
        if _is_library_member(value):
            return [f"{released_name(value.__module__)}.{value.__name__}".encode()]
        # The rest of a cached or compiled function is its cache.
        wrapped = getattr(value, "__dict__", {}).get("__wrapped__")
        return [type(value), wrapped] if wrapped and not isinstance(value, functools.partial) else None

    def _enqueue(self, owner: Any, name: str, label: str, value: Any) -> None:
        if (id(owner), name) not in self._queued:
            self._queued[id(owner), name] = owner
            self._queue.append((label, value))

    def _add_global(self, scope: dict[str, Any], name: str) -> None:
        value, module = scope[name], scope.get("__name__")
        # `__file__` and the like say where the code is.
        if self._follows_globals and name not in ("__file__", "__builtins__", "__spec__", "__loader__"):
            kinds = {types.FunctionType: "function", type: "class", types.ModuleType: "module"}
            kind = next((word for base, word in kinds.items() if issubclass(type(value), base)), "global")
            self._enqueue(scope, name, f"{kind} {name if module == '__main__' else f'{module}.{name}'}", value)

    def _function(self, function: types.FunctionType) -> list[Any]:
        scope, cells = function.__globals__, closure_of(function)
        defaults = [function.__defaults__, function.__kwdefaults__]
        if not is_project_module(scope.get("__name__")):
            name = f"{released_name(function.__module__)}.{function.__qualname__}".encode()
            # A library may have built it from the user's arguments.
            return [name] if _is_library_member(function) else [name, defaults, cells, vars(function)]
        self.function_names.add(function.__code__.co_name)
        self.function_code[function.__code__.co_filename].append(function.__code__)
        for variable, value in cells.items():
            self._enqueue(function, variable, f"variable {variable}", value)
        if self._follows_globals:
            for code in nested_code(function.__code__):
                self._add_references(code, scope)
            if scope.get("__name__") != "__main__":
                self.code.add(scope.get("__file__"))
        return [function.__code__, defaults, vars(function)]

    def _add_references(self, code: types.CodeType, scope: dict[str, Any]) -> None:
        loads = [it.argval for it in dis.get_instructions(code) if it.opname in ("LOAD_GLOBAL", "LOAD_NAME")]
        texts = [constant for constant in code.co_consts if isinstance(constant, str)]
        if lookups := _LOOKUPS.intersection(loads):
            loads += looked_up_names(code, scope)
            self.dynamic_lookups.add(f"what {code.co_name} looks up with {min(lookups)}()")
        if self._reaches_main(code, scope, loads):
            main = vars(sys.modules["__main__"])
            self.dynamic_lookups.add(f"what {code.co_name} looks up in the module __main__")
            for name in (*code.co_names, *texts):
                if name in main and not name.startswith("__"):
                    self._add_global(main, name)
        for name in loads:
            if name in scope:
                self._add_global(scope, name)
        if {"environ", "getenv"}.intersection(code.co_names):
            for text in texts + [scope[name] for name in loads if type(scope.get(name)) is str]:
                self.inputs.add_variable(text)
        self.code.add_code(code, scope.get("__package__"))
        self.code.add_named(code, [scope.get(name) for name in loads if name != "__file__"])

    @staticmethod
    def _reaches_main(code: types.CodeType, scope: dict[str, Any], loads: list[str]) -> bool:
        """Whether code gets the script as a module: through an import, `sys.modules` or a global."""
        main = sys.modules["__main__"]
        is_named = "__main__" in code.co_consts or "__name__" in loads and scope.get("__name__") == "__main__"
        is_looked_up = is_named and not {"modules", "import_module", "__import__"}.isdisjoint(code.co_names)
        return is_looked_up or "__main__" in code.co_names or any(scope.get(name) is main for name in loads)

    def _module(self, module: types.ModuleType) -> list[Any]:
        scope = vars(module)
        path = scope.get("__file__")
        # A namespace package has no file, and a module made at run time has no spec either.
        is_own_namespace = not path and not all(map(is_in_site_packages, scope.get("__path__", [])))
        is_made = not path and sys.modules.get(module.__name__) is not module
        if self._follows_globals and (is_project_file(path) or is_own_namespace or is_made):
            self.code.add(path)
            for name in sorted(scope):
                if not name.startswith("__"):
                    self._add_global(scope, name)
        return [released_name(module.__name__).encode()]

    def _class(self, kind: type) -> list[Any]:
        name = f"{released_name(kind.__module__)}.{kind.__name__}".encode()
        is_generated = "<locals>" in kind.__qualname__ or dataclasses.is_dataclass(kind)
        if not self.is_project_class(kind) and (not is_generated or _is_library_member(kind)):
            return [name]
        self.class_files.add(getattr(sys.modules.get(kind.__module__), "__file__", ""))
        members = [(key.encode(), it) for key, it in sorted(vars(kind).items()) if not _INCIDENTAL.fullmatch(key)]
        return [name, type(kind), kind.__bases__, members]


def closure_of(function: types.FunctionType) -> dict[str, Any]:
    """The variables of enclosing functions that have a value."""
    values = {}
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or ()):
        try:
            values[name] = cell.cell_contents
        except ValueError:
            continue
    return values


def looked_up_names(code: types.CodeType, scope: dict[str, Any]) -> list[str]:
    """The globals that code is likely to reach through `globals()` or `eval`: definitions, and those it quotes."""
    if not any(it.opname == "LOAD_GLOBAL" and it.argval in _LOOKUPS for it in dis.get_instructions(code)):
        return []
    texts = [constant for constant in code.co_consts if isinstance(constant, str)]
    return [name for name in sorted(scope) if _is_defined_in(scope[name], scope) or name in texts]


def _extend(hashes: dict[str, str], label: str, digest: bytes) -> None:
    hashes[label] = hashlib.sha256(hashes.get(label, "").encode() + digest).hexdigest()


def _is_library_member(value: Any) -> bool:
    """Whether an installed package defines `value` under its name."""
    module, name = getattr(value, "__module__", None), getattr(value, "__name__", None)
    if not isinstance(module, str) or not isinstance(name, str) or is_project_module(module):
        return False
    is_plain_function = isinstance(value, types.FunctionType) and "<" not in value.__qualname__
    if is_plain_function and not hasattr(value, "__wrapped__"):
        return True
    return getattr(sys.modules[module], name, None) is value


def _is_defined_in(value: Any, scope: dict[str, Any]) -> bool:
    return isinstance(value, (type, types.FunctionType)) and value.__module__ == scope.get("__name__")


def _instructions(code: types.CodeType) -> list[Any]:
    """The bytecode, with jump targets as instruction numbers, and its signature."""
    bytecode = dis.Bytecode(code)
    steps = [step for step in bytecode if step.opname not in _LAYOUT]
    number = functools.partial(bisect.bisect_left, [step.offset for step in steps])
    listing, constants = [], []
    for step in steps:
        argument = step.argval
        if step.opcode in dis.hasconst:
            # `dis` does not resolve the constant of every instruction.
            constants.append(code.co_consts[step.arg or 0])
            argument = None
        elif step.opcode in dis.hasjrel or step.opcode in dis.hasjabs:
            argument = number(argument)
        listing.append((step.opname.replace("LOAD_METHOD", "LOAD_ATTR"), argument))
    entries = getattr(bytecode, "exception_entries", ())
    handlers = [(number(entry.start), number(entry.end), number(entry.target)) for entry in entries]
    signature = (code.co_varnames, code.co_argcount, code.co_kwonlyargcount, code.co_flags & 0x0C)
    return [ascii((listing, handlers, signature)).encode(), *constants]
