"""The main module of the other ranks of a function's trial.

Lightning starts ranks by running `python -m` with the name of the main module. A trial gives this module's name,
so each rank calls the trial's function, and never the script that called `wallaby.run`. The `spawn` method of
`multiprocessing` runs this module too, as `__mp_main__`, to find the functions of the main module.
"""

import json
import os
import runpy
import socket
import sys
from typing import Any

from wallaby import source, worker


def _place() -> str:
    """Where the trial's function is defined. A fork's exists only in the caller, which writes it out."""
    if worker.CODE in os.environ:
        return os.environ[worker.CODE]
    with socket.socket(socket.AF_UNIX) as wire:
        wire.connect(os.environ[worker.CALLER])
        wire.sendall(b'{"export": true}\n')
        answer = json.loads(wire.makefile().readline())
    if "error" in answer:
        raise source.NotMovable(f"another process of this trial cannot load its function: {answer['error']}")
    return str(answer["place"])


def _main_definitions() -> dict[str, Any]:
    """Those of the caller's script if it is safe to import, or else those that the function uses."""
    if worker.CODE in os.environ:
        return {}
    name, path = json.loads(os.environ[worker.CALLER_MAIN])
    if path and os.path.isfile(path) and not path.endswith("__main__.py"):
        with open(path, "rb") as script:
            is_guarded = b"__main__" in script.read()
        if is_guarded and name:
            return runpy.run_module(name, run_name="__mp_main__")
        if is_guarded:
            return runpy.run_path(path, run_name="__mp_main__")
    try:
        exported = _place().rpartition(":")[0]
        # It imports a helper from its folder.
        sys.path.append(os.path.dirname(exported))
        return runpy.run_path(exported, run_name="__mp_main__")
    except source.NotMovable:
        # The process may need nothing from the main module.
        return {}


if __name__ == "__main__":
    worker.main(_place())
elif __name__ == "__mp_main__":
    globals().update(_main_definitions())
