"""Loads the class of a study's best trial as it was when that trial ran, beside any newer code of this process."""

import contextlib
import importlib.machinery
import os
import pathlib
import sys
import types
from collections.abc import Iterator, Sequence
from typing import Any, Optional

from .. import source
from .stored_code import PLACEHOLDER_HEADER, SCRIPT, identity_in


@contextlib.contextmanager
def loaded(originals: pathlib.Path, project: pathlib.Path, place: str, is_newest: bool) -> Iterator[Any]:
    """The class at `place` in `project`. `originals` is the run's copy of the sources of its revision.

    Build and load the model inside the context: there, pickles refer to the classes of that revision.
    """
    copies = {
        project / str(copy.relative_to(originals)).removeprefix("_outside"): copy
        for copy in originals.rglob("*.py")
    }
    stale = [file for file, copy in copies.items() if not file.is_file() or file.read_bytes() != copy.read_bytes()]
    scripts = [file for file, copy in copies.items() if file.name == SCRIPT and identity_in(copy)]
    if len(scripts) != 1:
        root = originals if stale else project
        sys.path.insert(0, str(root))
        found = source.load(os.path.join(root, place))
        source.refuse_stale(list(map(str, stale)))
        yield found
        return
    script = scripts[0]
    _require_intact(script, copies.pop(script))
    # The script also sets the values of its revision in the modules that it imports.
    is_other_code = not is_newest or any(file != script for file in stale)
    with _importing(copies) if is_other_code else contextlib.nullcontext():
        found = source.load(f"{script}:{place.rpartition(':')[2]}")
        module = sys.modules[script.stem]
        # The model would import or read these later, from the project.
        if late := [str(file) for file in stale if str(file) in module._IMPORTED]:
            raise ImportError(f"{late[0]} has changed since the best trial ran; restore it from {originals}")
        main, sys.modules["__main__"] = sys.modules["__main__"], module
        try:
            yield found
        finally:
            sys.modules["__main__"] = main


def _require_intact(script: pathlib.Path, copy: pathlib.Path) -> None:
    if identity_in(script) != identity_in(copy):
        raise ImportError(f"the class of the best trial is no longer in {script}")
    if script.read_text(encoding="utf-8").startswith(PLACEHOLDER_HEADER):
        raise ImportError("the class of the best trial could not be stored, and this process has other code")


@contextlib.contextmanager
def _importing(copies: dict[pathlib.Path, pathlib.Path]) -> Iterator[None]:
    """Imports these files from their copies, and then restores the modules of this process."""
    finder = _CopyFinder(copies)
    current, path = finder.remove_modules(), list(sys.path)
    sys.meta_path.insert(0, finder)
    try:
        yield
    finally:
        sys.meta_path.remove(finder)
        finder.remove_modules()
        sys.modules.update(current)
        sys.path[:] = path


class _CopyLoader(importlib.machinery.SourceFileLoader):
    """The module keeps its own `__file__`, so it finds the data beside it."""

    def __init__(self, name: str, path: str, copy: pathlib.Path):
        super().__init__(name, path)
        self._copy = copy

    def get_code(self, fullname: str) -> types.CodeType:
        return compile(self._copy.read_bytes(), str(self._copy), "exec", dont_inherit=True)


class _CopyFinder:
    def __init__(self, copies: dict[pathlib.Path, pathlib.Path]):
        self._copies = {os.path.realpath(file): copy for file, copy in copies.items()}

    def _copy_of(self, file: Any) -> Optional[pathlib.Path]:
        return self._copies.get(os.path.realpath(file)) if isinstance(file, str) else None

    def find_spec(
        self, name: str, path: Optional[Sequence[str]], target: Optional[types.ModuleType] = None
    ) -> Optional[importlib.machinery.ModuleSpec]:
        spec = importlib.machinery.PathFinder.find_spec(name, path)
        if spec is None or not (copy := self._copy_of(spec.origin)):
            return None
        spec.loader = _CopyLoader(name, str(spec.origin), copy)
        return spec

    def remove_modules(self) -> dict[str, types.ModuleType]:
        """Takes the modules of these files out of `sys.modules`, with the namespace packages that hold them."""
        files = {name: getattr(it, "__dict__", {}).get("__file__") for name, it in list(sys.modules.items())}
        names = {name for name, file in files.items() if name != "__main__" and self._copy_of(file)}
        names |= {name for name in files if any(it.startswith(f"{name}.") for it in names)}
        return {name: sys.modules.pop(name) for name in names}
