"""Wallaby finds good settings for models: it trains many configurations and keeps the best.

`run` starts a study from a script or a notebook. `report`, `folder` and `TorchModel` are for the code
that a study runs.
"""

from .loop import Loop, Trial
from .models import Rows, TorchModel
from .process import StudyFailed
from .programs import announce_if_importer_reports, context, folder, report
from .study import Best, Study, run

__all__ = [
    "Best",
    "Loop",
    "Rows",
    "Study",
    "StudyFailed",
    "TorchModel",
    "Trial",
    "context",
    "folder",
    "report",
    "run",
]

announce_if_importer_reports()
