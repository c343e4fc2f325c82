"""Hooks for every Python process of a trial, whether or not it imports `wallaby`.

`path/sitecustomize.py` loads this package on its own, under another name. So it imports nothing from `wallaby`,
and as little else as it can.
"""

import os
import sys

from . import downloads, gpus, loaders, mirror, ranks, steps, unwinding, view
from .imports import warn

#: The folder to put on `PYTHONPATH`.
PATH = os.path.join(os.path.dirname(os.path.abspath(__file__)), "path")

_INSTALLED = "_wallaby_hooks"


def install() -> None:
    """Installs the hooks that the trial's environment variables ask for, once per process."""
    if "WALLABY_REPORT" not in os.environ or hasattr(sys, _INSTALLED):
        return
    setattr(sys, _INSTALLED, True)
    if os.environ.get("WALLABY_NO_HOOKS", "") in ("", "0"):
        ranks.install()
        view.install()
        downloads.install()
        mirror.install()
        loaders.install()
        gpus.install()
        steps.install()
        unwinding.install()
    elif "WALLABY_MIRROR" in os.environ:
        warn("with WALLABY_NO_HOOKS, writes to the links in a private view change the project's files")
