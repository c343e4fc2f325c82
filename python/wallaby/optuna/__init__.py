"""Optuna's API on Wallaby's samplers and storage: `import wallaby.optuna as optuna`. See docs/optuna.md."""

import contextlib
import importlib
import importlib.util
import sys
from collections.abc import Iterator
from typing import Any

from . import distributions, exceptions, importance, logging, pruners, samplers, storages, study, trial
from ._interop import ADD_ONS, missing_name
from .exceptions import TrialPruned
from .samplers import WallabySampler
from .study import (
    Study,
    copy_study,
    create_study,
    delete_study,
    get_all_study_names,
    get_all_study_summaries,
    load_study,
)
from .trial import Trial, create_trial

__all__ = [
    "Study",
    "Trial",
    "TrialPruned",
    "WallabySampler",
    "copy_study",
    "create_study",
    "create_trial",
    "delete_study",
    "distributions",
    "exceptions",
    "get_all_study_names",
    "get_all_study_summaries",
    "importance",
    "intercept",
    "load_study",
    "logging",
    "pruners",
    "samplers",
    "storages",
    "study",
    "trial",
]

#: The release of Optuna whose API this is.
__version__ = "5.1.0"


@contextlib.contextmanager
def intercept() -> Iterator[list[Study]]:
    """Within it, a library that calls `optuna.create_study` itself gets one of ours. Yields a list of them."""
    module: Any = importlib.import_module("optuna")
    created: list[Study] = []
    original = module.create_study

    def create(**arguments: Any) -> Study:
        created.append(study.create_study(**arguments))
        return created[-1]

    module.create_study = create
    try:
        yield created
    finally:
        module.create_study = original


def __getattr__(name: str) -> Any:
    if name in ADD_ONS:
        return importlib.import_module(f"{__name__}.{name}")
    raise missing_name("optuna", name)


# A script's other imports, such as `from optuna.trial import TrialState`, work without Optuna too.
if "optuna" not in sys.modules and not importlib.util.find_spec("optuna"):
    sys.modules.update(
        {name.removeprefix("wallaby."): it for name, it in list(sys.modules.items()) if name.startswith(__name__)}
    )
