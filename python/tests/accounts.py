"""Finds a Python for nodes that run as root, and so run programs under other accounts."""

import os
import subprocess
import sys
from typing import Optional

FIRST_USER = 60_000

_CHECK = "import importlib.metadata, sys; sys.exit(sys.version_info < (3, 9))"


def python_for_other_accounts() -> Optional[str]:
    """An interpreter that those accounts can run. None if there is none, or if this process is not root."""
    if os.geteuid() != 0:
        return None
    account = {"user": FIRST_USER, "group": FIRST_USER, "extra_groups": []}
    for python in (os.path.realpath(sys.executable), "/usr/bin/python3", "/usr/local/bin/python3"):
        try:
            done = subprocess.run([python, "-c", _CHECK], cwd="/", capture_output=True, timeout=120, **account)
        except OSError:
            continue
        if done.returncode == 0:
            return python
    return None
