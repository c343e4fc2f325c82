"""Copies a function or class to a new process with cloudpickle, and checks there that it has arrived unchanged.

The script's definitions stay members of `__main__`, so the script can load what a trial pickles. The binary embeds
this package without its dependencies, so cloudpickle is imported only on use.
"""

import dis
import functools
import importlib
import linecache
import logging
import marshal
import os
import pickle
import signal
import sys
import traceback
import types
import warnings
from typing import IO, Any, Callable, Optional

from .. import source, worker
from .._code.caller_state import CallerState
from .._code.script_support import with_choices, without_choices
from .._code.stored_code import listed
from .._host.project_code import is_project_module, nested_code
from .._identity import Identity, LoadedModules

#: The exit code of a fork server whose last line of output says why it has no faithful copy.
LOAD_FAILED = 3

# The copy needs this much disk space, and as much memory again.
_BYTES_MAX = 10**9

_BY_VALUE = (bool, int, float, str, bytes, tuple, type(None), type, types.FunctionType, types.ModuleType)
_CACHED = type(functools.cache(len))

# Each trial has its own, also if the code reaches them through `from random import shuffle`.
_PER_PROCESS = [
    ("random", "_inst"), ("numpy.random.mtrand", "_rand"), ("torch", "default_generator"),
    ("os", "environ"), ("sys", "stdout"), ("sys", "stderr"),
]  # fmt: skip


class Copy:
    """A function or class of this process, with the state of the process that it may depend on."""

    def __init__(self, code: Callable[..., Any]):
        self._code = without_choices(code)
        identity = _identity(*self._code)
        self.state = CallerState(identity)
        self._lazy_modules = LoadedModules(identity).lazy
        self._hashes = _hashes(identity, self._lazy_modules)

    def dump(self, path: str) -> None:
        """Raises `NotMovable` if pickling fails."""
        for frame, _ in traceback.walk_stack(sys._getframe()):
            name = frame.f_globals.get("__name__")
            if frame.f_code.co_name == "<module>" and name != "__main__" and name in sys.modules:
                raise source.NotMovable(f"importing {name} starts the study")
        # Trials seed these libraries only if they are loaded.
        imports = [*self.state.imported_modules, *filter(sys.modules.__contains__, ("numpy", "torch"))]
        main_file = getattr(sys.modules["__main__"], "__file__", None)
        cells = {name: it for name, it in linecache.cache.items() if len(it) == 4 and it[1] is None}
        process = (list(map(os.path.abspath, sys.path)), sys.argv, main_file, imports, self.state.settings, cells)
        try:
            with open(path, "wb") as file:
                pickle.dump(process, file)
                pickler = _pickler(_LimitedFile(file))
                pickler.dump((self._code, self._lazy_modules, self._hashes))
                pickler.dump((_loggers(), warnings.filters, signal.getsignal(signal.SIGTERM) or signal.SIG_DFL))
                pickler.dump(dict(pickler.definitions))
        except Exception as error:
            raise source.NotMovable(f"{source.name_of(self._code[0])} cannot be pickled ({error})") from None


def load(path: str) -> Callable[..., Any]:
    """Makes this process a copy of the one that wrote `path`, and returns the function or class."""
    is_server = "WALLABY_FORKS" in os.environ
    try:
        (model, choices), lazy_modules, expected = _restore(path)
        found = _hashes(_identity(model, choices), lazy_modules) if is_server else expected
        if changed := [label for label in expected if found.get(label) != expected[label]]:
            print(f"\n{listed(changed)} would differ in a new process", flush=True)
            os._exit(LOAD_FAILED)
    except BaseException as error:
        if not is_server:
            raise
        print(f"\na new process cannot load the code ({error!r})", flush=True)
        os._exit(LOAD_FAILED)
    if is_server:
        # After SIGTERM to the whole job, the server still reports how its trials end.
        server, handler = os.getpid(), signal.signal(signal.SIGTERM, lambda *_: None)
        os.register_at_fork(
            after_in_child=lambda: os.getppid() == server and signal.signal(signal.SIGTERM, handler)
        )
    return with_choices(model, choices) if choices else model


def _restore(path: str) -> tuple[Any, list[types.ModuleType], dict[str, str]]:
    # Other ranks get the code from the caller, like those of its forks.
    del os.environ[worker.CODE]
    main = sys.modules["__main__"] = types.ModuleType("__main__")
    with open(path, "rb") as file:
        sys.path[:], sys.argv, main_file, imports, settings, cells = pickle.load(file)
        linecache.cache.update(cells)
        vars(main).update({"__file__": main_file} if main_file else {})
        for name in imports:
            importlib.import_module(name)
        for name, statement in settings:
            exec(statement, {name: importlib.import_module(name)})
        unpickler = _Unpickler(file)
        code, lazy_modules, hashes = unpickler.load()
        loggers, filters, on_sigterm = unpickler.load()
        vars(main).update(unpickler.load())
    for logger, level, propagates, handlers in loggers:
        logger.setLevel(level)
        logger.propagate, logger.handlers = propagates, logger.handlers or handlers
    warnings.resetwarnings()
    warnings.filters[:] = filters  # type: ignore[index]
    signal.signal(signal.SIGTERM, on_sigterm)
    worker.use_one_thread()
    return code, lazy_modules, hashes


def _identity(model: Callable[..., Any], choices: dict[Any, Any]) -> Identity:
    return Identity(model, {"the space": list(choices.values())})


def _hashes(identity: Identity, lazy_modules: list[types.ModuleType]) -> dict[str, str]:
    """Of all code and values that a trial can reach. Both processes see the same files."""
    found = {}
    for each in (Identity(lazy_modules), identity):
        found.update({label: it for label, it in each.watched.items() if label not in each.inputs.stamps})
        found.update(each.parts)
    return found


def _loggers() -> list[tuple[logging.Logger, int, bool, list[logging.Handler]]]:
    """With the handlers that write to a file or a standard stream."""
    loggers = [it for it in logging.root.manager.loggerDict.values() if isinstance(it, logging.Logger)]
    return [(it, it.level, it.propagate, list(filter(_target, it.handlers))) for it in (logging.root, *loggers)]


def _target(handler: logging.Handler) -> Optional[str]:
    if type(handler) is logging.StreamHandler:
        return "stdout" if handler.stream is sys.stdout else "stderr" if handler.stream is sys.stderr else None
    return handler.baseFilename if isinstance(handler, logging.FileHandler) else None


def _handler(target: str) -> logging.Handler:
    if not os.path.isabs(target):
        return logging.StreamHandler(getattr(sys, target))
    # Within a trial's view of the project, it would open a private copy.
    return logging.FileHandler(target, delay=not os.access(target, os.W_OK))


def _cached(function: Callable[..., Any], parameters: dict[str, Any]) -> Any:
    return functools.lru_cache(**parameters)(function)


class _LimitedFile:
    def __init__(self, file: IO[bytes]):
        self._file = file

    def write(self, content: Any) -> int:
        view = pickle.PickleBuffer(content).raw()
        if self._file.tell() + view.nbytes > _BYTES_MAX:
            raise ValueError(f"it uses more than {_BYTES_MAX / 1e9:g} GB of values")
        return self._file.write(view)


def _pickler(file: _LimitedFile) -> Any:
    import cloudpickle

    main = sys.modules["__main__"]
    modules = [module for module, _ in source.local_modules().values() if module is not main]
    # A copy of an object of a project module would no longer be the one that the module's functions use.
    shared = {
        id(value): (module.__name__, name)
        for module in modules
        for name, value in vars(module).items()
        if not name.startswith("__") and not issubclass(type(value), _BY_VALUE)
    }
    shared.update({id(vars(module)): (module.__name__, "__dict__") for module in modules})
    shared.update(
        {id(getattr(sys.modules[it], name)): (it, name) for it, name in _PER_PROCESS if it in sys.modules}
    )
    shared[id(vars(main))] = ("__main__", "__dict__")

    class Pickler(cloudpickle.CloudPickler):  # type: ignore[misc]
        definitions: dict[str, Any] = {}

        def persistent_id(self, value: Any) -> Any:
            return shared.get(id(value))

        def reducer_override(self, value: Any) -> Any:
            _require_unshared(value)
            if isinstance(value, types.CodeType):
                # cloudpickle may drop the file name, which tracebacks and `torch.jit.script` need.
                return marshal.loads, (marshal.dumps(value),)
            if isinstance(value, logging.Handler) and (target := _target(value)):
                return _handler, (target,), {it: vars(value)[it] for it in ("level", "formatter", "filters")}
            if isinstance(value, (type, types.FunctionType, _CACHED)):
                name = getattr(value, "__name__", "")
                if vars(main).get(name) is value:
                    self.definitions[name] = value
            if isinstance(value, _CACHED) and value.__module__ == "__main__":
                return _cached, (value.__wrapped__, value.cache_parameters())
            return super().reducer_override(value)

    pickler = Pickler(file, protocol=5)
    # Otherwise a function would get a private dictionary of globals.
    pickler.globals_ref.update({id(vars(module)): vars(module) for module in (main, *modules)})
    return pickler


def _require_unshared(value: Any) -> None:
    """Pickling these succeeds, but what a trial assigns would no longer reach those who read it."""
    if type(value).__name__ == "memmap" and value.mode in ("r+", "w+"):
        raise ValueError(f"it writes to {value.filename} through a memory map")
    if isinstance(value, types.FunctionType) and value.__closure__ and is_project_module(value.__module__):
        for step in (step for code in nested_code(value.__code__) for step in dis.get_instructions(code)):
            if step.opname == "STORE_DEREF" and step.argval in value.__code__.co_freevars:
                raise ValueError(f"{value.__name__} assigns the nonlocal variable {step.argval}")


class _Unpickler(pickle.Unpickler):
    def persistent_load(self, place: tuple[str, str]) -> Any:
        return getattr(importlib.import_module(place[0]), place[1])
