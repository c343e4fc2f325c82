"""Calls a function once a module has been imported, without importing it."""

from __future__ import annotations

import importlib.util
import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from importlib.machinery import ModuleSpec
    from typing import Any, Callable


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
