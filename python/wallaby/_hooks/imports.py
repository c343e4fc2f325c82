"""Wraps a library's function once its module has been imported, without importing it."""

from __future__ import annotations

import importlib.util
import os
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec
    from typing import Any, Callable


def patch(function: str, wrap: Callable[[Any], Any], importer: str, loss: str) -> None:
    """Replaces `function` by `wrap(function)`. The module `importer` is known to import the function's module.

    If this version of the library has no such function, the trial gets a warning that ends with `loss`.
    """
    module, _, name = function.rpartition(".")

    def replace(found: Any) -> None:
        if hasattr(found, name):
            setattr(found, name, wrap(getattr(found, name)))

    def check(_: Any) -> None:
        if not hasattr(sys.modules.get(module), name):
            warn(f"the installed version has no {function}, so {loss}")

    after_import(module, replace)
    after_import(importer, check)


def warn(warning: str) -> None:
    """Adds a warning to the trial, or prints it if this process has outlived the trial."""
    import json
    import socket

    try:
        with socket.socket(socket.AF_UNIX) as channel:
            channel.connect(os.environ["WALLABY_REPORT"])
            channel.sendall(json.dumps({"note": {"warning": warning}}).encode() + b"\n")
            channel.recv(16)
    except (KeyError, OSError):
        print(f"wallaby: {warning}", file=sys.stderr)


def after_import(name: str, call: Callable[[Any], None]) -> None:
    """Calls `call` with the module `name`: now if it is loaded, or else right after its import."""
    if name in sys.modules:
        call(sys.modules[name])
    else:
        sys.meta_path.insert(0, _Finder(name, call))


class _Finder:
    def __init__(self, name: str, call: Callable[[Any], None]):
        self._name, self._call = name, call
        self._is_finding = False

    def find_spec(self, name: str, path: Any = None, target: Any = None) -> ModuleSpec | None:
        if name != self._name or self._is_finding:
            return None
        self._is_finding = True
        try:
            spec = importlib.util.find_spec(name)
        finally:
            self._is_finding = False
        # Other loaders may serve many modules.
        if spec is None or getattr(spec.loader, "name", None) != name:
            return spec
        loader: Any = spec.loader
        execute = loader.exec_module

        def execute_and_call(module: Any) -> None:
            execute(module)
            self._call(module)

        loader.exec_module = execute_and_call
        return spec
