"""Installs a trial's hooks when Python starts, then runs the `sitecustomize` that this one hides.

A command may start any version of Python, so this file uses no recent library.
"""

import os
import sys


def _install_hooks(package: str) -> None:
    import importlib.util

    spec = importlib.util.spec_from_file_location("_wallaby_startup", os.path.join(package, "__init__.py"))
    assert spec and spec.loader
    module = sys.modules[spec.name] = importlib.util.module_from_spec(spec)
    spec.loader.exec_module(module)
    module.install()


def _main() -> None:
    folder = os.path.dirname(os.path.abspath(__file__))
    sys.path[:] = [path for path in sys.path if os.path.abspath(path) != folder]
    if hasattr(sys, "addaudithook") and "WALLABY_REPORT" in os.environ:
        _install_hooks(os.path.dirname(folder))
    own = sys.modules.pop("sitecustomize")
    try:
        __import__("sitecustomize")
    except ImportError as error:
        if error.name != "sitecustomize":
            raise
    finally:
        sys.modules.setdefault("sitecustomize", own)


if __name__ == "sitecustomize":
    _main()
