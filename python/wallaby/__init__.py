"""Fault-tolerant hyperparameter optimisation.

`run` starts or resumes a study from a script or notebook, and `Loop` is the ask-and-tell interface. Trial code
uses `report`, `checkpoint`, `folder`, `context`, `shards`, `visits`, `TorchModel`, `KerasModel` and
`LightningModel`.
"""

import importlib
from typing import TYPE_CHECKING, Any

from ._study.foreign_names import PACKAGE, no_attribute
from .dynamic import ObjectiveTrial
from .hopping import shards, validation_shards, visits
from .keras_model import KerasModel
from .lightning_model import LightningModel
from .loop import Loop, Trial
from .models import Rows, TorchModel
from .partitions import Shards, Table
from .process import StudyFailed
from .programs import announce_if_importer_reports, checkpoint, context, folder, report
from .study import Best, Study, run

__all__ = [
    "Best",
    "KerasModel",
    "LightningModel",
    "Loop",
    "ObjectiveTrial",
    "Rows",
    "Shards",
    "Study",
    "StudyFailed",
    "Table",
    "TorchModel",
    "Trial",
    "TrialPruned",
    "checkpoint",
    "context",
    "folder",
    "report",
    "run",
    "shards",
    "validation_shards",
    "visits",
]


# A type checker that saw `__getattr__` would accept any name.
if TYPE_CHECKING:
    from . import optuna as optuna
    from . import ray as ray
    from . import spark as spark
    from .optuna import TrialPruned
else:

    def __getattr__(name: str) -> Any:
        """`wallaby.optuna`, `wallaby.ray` and `wallaby.spark` are imported on first use."""
        if name in ("optuna", "ray", "spark"):
            return importlib.import_module(f"{__name__}.{name}")
        if name == "TrialPruned":
            return __getattr__("optuna").TrialPruned
        raise no_attribute(f"module {__name__!r}", PACKAGE, name)


announce_if_importer_reports()
