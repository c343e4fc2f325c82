"""What a stored study's script needs in a new process: its values, its choices and the caller's settings.

A copy of this file is stored beside the script, so that any release can run the study. It imports only the
standard library.
"""

import functools
import importlib
import json
import os
import pathlib
import pickle
import re
import sys
from typing import Any, Callable

VALUES_FILE = "study_values.pickle"
PROCESS_FILE = "study_process.json"

_UNDECODED = "_wallaby_undecoded"

# The length of the hash that ends the label of an object.
LABEL_DIGITS = 8

# For each hyperparameter, by its path in the configuration: pairs of a recorded value and the user's choice.
ChoiceTable = dict[tuple[str, ...], list[tuple[Any, Any]]]


def choice_key(recorded: Any) -> str:
    """Equal for a value before and after the study has recorded it."""
    if isinstance(recorded, list):
        return f"[{','.join(map(choice_key, recorded))}]"
    return f"{recorded:.14g}" if isinstance(recorded, float) else repr(recorded)


def decode_choice(pairs: list[tuple[Any, Any]], value: Any) -> Any:
    key = choice_key(value)
    return next((_copy(choice) for recorded, choice in pairs if choice_key(recorded) == key), value)


def decode_config(table: ChoiceTable, config: dict[str, Any]) -> dict[str, Any]:
    """Replaces recorded values by the user's choices, in place."""
    for path, pairs in table.items():
        group: Any = config
        for name in path[:-1]:
            group = group.get(name) if isinstance(group, dict) else None
        if isinstance(group, dict) and path[-1] in group:
            group[path[-1]] = decode_choice(pairs, group[path[-1]])
    return config


def _decode_for_trial(table: ChoiceTable, config: dict[str, Any]) -> dict[str, Any]:
    """A trial that runs again keeps its values, also those that a revision has removed."""
    decode_config(table, config)
    for path in table:
        value: Any = config
        for name in path:
            value = value.get(name) if isinstance(value, dict) else None
        if isinstance(value, str) and re.search(rf" #[0-9a-f]{{{LABEL_DIGITS}}}$", value):
            raise LookupError(f"{value} is no longer a choice of {'.'.join(path)}")
    return config


def _copy(value: Any) -> Any:
    if type(value) is dict:
        return {key: _copy(item) for key, item in value.items()}
    return type(value)(map(_copy, value)) if type(value) in (list, tuple) else value


def with_choices(model: Callable[..., Any], table: ChoiceTable) -> Callable[..., Any]:
    """The function or class, but it gets decoded configurations."""
    if isinstance(model, type):
        set_attribute: Any = model.__setattr__

        # A trial's `config` is set before `build` or `reconfigure` is called with the same dict.
        def decoding_setattr(self: Any, name: str, value: Any) -> None:
            is_config = name == "config" and type(value) is dict
            set_attribute(self, name, _decode_for_trial(table, value) if is_config else value)

        members = {"__setattr__": decoding_setattr, "__module__": model.__module__, _UNDECODED: (model, table)}
        return type(model.__name__, (model,), members)

    @functools.wraps(model, updated=())
    def decoding(config: dict[str, Any]) -> Any:
        return model(_decode_for_trial(table, config))

    vars(decoding)[_UNDECODED] = (model, table)
    return decoding


def without_choices(code: Callable[..., Any]) -> tuple[Callable[..., Any], ChoiceTable]:
    """Undoes `with_choices`."""
    model, table = getattr(code, "__dict__", {}).get(_UNDECODED, (code, {}))
    return model, table


def project_folders(folders: list[str], project: str) -> list[str]:
    """For `sys.path`. If modules have changed, the working directory is a copy of `project` with the old ones."""
    inside = [it for it in folders if "WALLABY_STALE" in os.environ and pathlib.Path(it).is_relative_to(project)]
    return [os.path.abspath(os.path.relpath(it, project)) for it in inside] + folders


class Values(pickle.Unpickler):
    """Loads the script's values one after another. They may share objects, and refer to its definitions."""

    def __init__(self, scope: dict[str, Any]):
        self._scope, self._file = scope, pathlib.Path(scope["__file__"]).with_name(VALUES_FILE).open("rb")
        super().__init__(self._file)

    def persistent_load(self, name: str) -> Any:
        return self._scope[name]

    def load_into(self, shared: Any) -> Any:
        """Gives an object that other modules refer to the state that it had in the caller."""
        stored = self.load()
        if stored is shared:
            return shared
        if type(shared) is not type(stored):
            return stored
        if isinstance(shared, list):
            shared[:] = stored
        elif isinstance(shared, dict):
            shared.clear()
            shared.update(stored)
        if hasattr(shared, "__dict__"):
            vars(shared).update(vars(stored))
        return shared

    def close(self) -> None:
        self._file.close()


def restore_process(script: str, entry: str) -> None:
    """In a trial's process, restores the interpreter, environment and library settings of the caller."""
    worker = pathlib.Path(getattr(sys.modules["__main__"], "__file__", None) or "")
    if worker.parts[-2:] != ("wallaby", "worker.py"):
        return
    state = json.loads(pathlib.Path(script).with_name(PROCESS_FILE).read_text(encoding="utf-8"))
    python = state.get("python", sys.executable)
    if "WALLABY_PYTHON" in os.environ or not os.path.exists(python):
        python = sys.executable
    # Studies of earlier releases have recorded the script's folder as their working directory.
    is_misplaced = "directory" in state and os.path.samefile(".", os.path.dirname(script))
    if is_misplaced or python != sys.executable:
        os.chdir(state["directory"] if is_misplaced else ".")
        os.environ["WALLABY_PYTHON"] = python
        os.execv(python, [python, "-u", str(worker), f"{script}:{entry}"])
    # A checkpoint that a fork has pickled refers to the script's classes as those of `__main__`.
    if module := sys.modules.get(pathlib.Path(script).stem):
        vars(sys.modules["__main__"])["__getattr__"] = functools.partial(_definition_in, module)
    sys.argv[1:] = state.get("arguments", [])
    for name, value in state.get("variables", {}).items():
        if value is None:
            os.environ.pop(name, None)
        else:
            os.environ[name] = value
    for name in state.get("imports", []):
        importlib.import_module(name)
    for name, statement in state["settings"]:
        exec(statement, {name: importlib.import_module(name)})


def _definition_in(module: Any, name: str) -> Any:
    if name.startswith("__"):
        raise AttributeError(name)
    return getattr(module, name)
