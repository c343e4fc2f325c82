"""The earlier names of moved modules. Pickles, stored scripts and hashes contain them."""

import importlib
import sys
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any, Optional

_SAME_NAME = """
    _cluster.frames _code.caller_state _code.definitions _code.recorded_class _code.script _code.stored_code
    _host.fork_safety _host.open_writers _host.project_code _host.scratch _identity.array_content
    _identity.fingerprint _identity.identity _identity.inputs _identity.loaded_modules
    _models.determinism _models.inherit _models.keras_batches _models.keras_losses _models.skew _study.catalog
    _study.choices _study.foreign_names _study.manifest _study.plan _study.prior_results _study.scoring
    _trial.output_checks _trial.shared_state _trial.units
""".split()
_MOVED = {
    **{f"wallaby.{name.partition('.')[2]}": f"wallaby.{name}" for name in _SAME_NAME},
    "wallaby.runtime": "wallaby._code.script_support",
    "wallaby.new_process": "wallaby._spawn.export",
    "wallaby.start": "wallaby._study.start_or_resume",
    "wallaby.launch": "wallaby._cluster.bootstrap",
}
_RELEASED = {new: old for old, new in _MOVED.items()}


def released_name(module: str) -> str:
    """The name of a module in a hash."""
    return _RELEASED.get(module, module)


class _Importer:
    """Imports a module by its earlier name."""

    def find_spec(self: Any, name: str, path: Any = None, target: Any = None) -> Optional[ModuleSpec]:
        return ModuleSpec(name, self) if name in _MOVED else None

    def create_module(self, spec: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        sys.modules[module.__name__] = importlib.import_module(_MOVED[module.__name__])


sys.meta_path.append(_Importer())
