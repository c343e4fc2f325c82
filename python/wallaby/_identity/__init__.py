"""Guesses whether a function or class is still the one that a study has run.

Stored studies hold these hashes, so what goes into them is frozen. Other code imports only the names here.
"""

from .identity import Identity, closure_of, looked_up_names
from .loaded_modules import LoadedModules

__all__ = ["Identity", "LoadedModules", "closure_of", "looked_up_names"]
