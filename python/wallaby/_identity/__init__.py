"""Guesses whether a function or class is still the one that a study has run.

Stored studies hold these hashes, so what goes into them is frozen. Other code imports only the names here.
"""

from typing import Any

from .identity import Identity, closure_of, looked_up_names
from .loaded_modules import LoadedModules

__all__ = ["Identity", "LoadedModules", "closure_of", "legacy_digest", "looked_up_names"]


def legacy_digest(code: Any) -> str:
    """The hash of studies from before `Identity`."""
    from .legacy_identity import Walk

    return Walk(code).hash.hexdigest()
