"""Works beside an installed Optuna, whose plots, integrations and samplers take our objects for its own."""

import contextlib
import importlib
import importlib.util
import sys
from types import ModuleType
from typing import Any, Callable, ClassVar, Optional, TypeVar

_Class = TypeVar("_Class", bound=type)

USE_SAMPLER = "`import optuna` itself, and pass sampler=wallaby.optuna.WallabySampler() to its create_study"

#: The parts of Optuna that are used as they are, each with what to do without it.
ADD_ONS = {
    "artifacts": "or save files yourself and store their paths with trial.set_user_attr",
    "integration": "and `optuna-integration`, or call trial.report and trial.should_prune yourself",
    "search_space": "or read trial.distributions",
    "terminator": "or call study.stop() in a callback",
    "visualization": "and `plotly`, or name the study and run `wallaby ui`",
}


def loaded() -> Optional[ModuleType]:
    """Optuna itself, if it has been imported."""
    module = sys.modules.get("optuna")
    return module if getattr(module, "__name__", "") == "optuna" else None


def installed() -> Optional[Any]:
    """Optuna itself, if it can be imported."""
    if "optuna" not in sys.modules and importlib.util.find_spec("optuna"):
        with contextlib.suppress(ImportError):
            importlib.import_module("optuna")
    return loaded()


def require(purpose: str, alternative: str = "") -> Any:
    if module := installed():
        return module
    raise ImportError(f"{purpose} needs Optuna itself: install `optuna` {alternative}".rstrip())


def replace_by_add_on(module: str) -> None:
    name = module.rpartition(".")[2]
    require(f"optuna.{name}", ADD_ONS[name])
    sys.modules[module] = importlib.import_module(f"optuna.{name}")


def missing_name(module: str, name: str, alternative: str = "see docs/optuna.md") -> AttributeError:
    return AttributeError(f"{module}.{name} is not supported by wallaby.optuna: {alternative}")


class LookAlike:
    """Passes `isinstance` for the Optuna class that `_optuna_class` names, such as "trial.Trial"."""

    _optuna_class: ClassVar[str]

    @property  # type: ignore[misc]
    def __class__(self) -> type:
        found: Any = loaded()
        for name in self._optuna_class.split("."):
            found = getattr(found, name, None)
        return found if isinstance(found, type) else type(self)

    def __reduce__(self) -> tuple[Any, ...]:
        # Pickle rejects its default, in which `__class__` is not the type.
        return _blank, (type(self),), vars(self)


def _blank(kind: type) -> Any:
    return object.__new__(kind)


def shared(module: str) -> Callable[[_Class], _Class]:
    """Replaces a class by that of its name in a module of Optuna, if that is installed."""
    return lambda ours: getattr(getattr(installed(), module, None), ours.__name__, ours)


def bases(name: str) -> tuple[type, ...]:
    """Optuna's class of this name, such as "samplers.BaseSampler", if that is installed."""
    module, _, name = name.partition(".")
    found = getattr(getattr(installed(), module, None), name, None)
    return (found,) if found else ()


def borrowed(module: str, name: str) -> Any:
    """A name that only Optuna has, and that works with our objects."""
    if name.startswith("__") or not (found := bases(f"{module}.{name}")):
        raise missing_name(f"optuna.{module}", name, "install a release of `optuna` that has it")
    return found[0]
