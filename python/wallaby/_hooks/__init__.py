"""Hooks for every Python process of a trial, whether or not it imports `wallaby`.

`path/sitecustomize.py` loads this package on its own, under another name. So it imports nothing from `wallaby`,
and as little else as it can.
"""

import os
import sys

from . import ranks, writes

#: The folder to put on `PYTHONPATH`.
PATH = os.path.join(os.path.dirname(os.path.abspath(__file__)), "path")

_INSTALLED = "_wallaby_hooks"


def install() -> None:
    """Installs the hooks that the trial's environment variables ask for, once per process."""
    if "WALLABY_REPORT" in os.environ and not hasattr(sys, _INSTALLED):
        setattr(sys, _INSTALLED, True)
        ranks.install()
        writes.install()
