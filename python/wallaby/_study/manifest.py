"""What a `.study` folder records about the call that its study belongs to, and how two calls differ."""

import dataclasses
import hashlib
import json
import numbers
import os
import pathlib
from typing import Any, Optional

from .choices import plain

# A top-level key of a study file that has no effect. Stored study files, manifests and titles may have it.
EDITION = "edition"

# The value of `budget.epochs` that declares no length.
ANY_EPOCHS = "any"

# The label of a length that is "any", or that the call leaves to the default.
LENGTH = "budget.epochs"
# Its value for the default. Stored manifests and titles have this text.
DEFAULT_LENGTH = "the edition's default"

# The label of whether a function has several epochs.
EPOCH_MODE = "epochs (with 1 a trial is ranked by its last report, with more each report is an epoch)"

# The labels of what a revision may change.
_CODE = ("function ", "class ", "global ", "variable ", "module ", "file ", "the code")
_KEYS = ("space.", "model.", "resources.", "code.", "search.constraints", "objective.pattern", "objective.file")

# The keys of [model] that are no hyperparameters, and those that only say where the code is.
_MODEL_KEYS = {"command": "model.command", "family": "the model", "resumes": "model.resumes"}
PLACE_KEYS = ("function", "class", "folder")


@dataclasses.dataclass
class Manifest:
    # Hashes by label. Calls with the same parts have the same study.
    parts: dict[str, str]
    # Hashes whose change is reported, but does not start a new study.
    watched: dict[str, str] = dataclasses.field(default_factory=dict)
    # See `Entry.has_one_epoch_by_default`. A later call may state `epochs=1`.
    has_one_epoch_by_default: bool = False
    # From `Choices.literals`, of all revisions.
    choices: list[Any] = dataclasses.field(default_factory=list)
    # From `Choices.modules`, of all revisions.
    choice_modules: dict[str, str] = dataclasses.field(default_factory=dict)
    # A revision was requested, and it is not known whether the study has recorded it.
    is_revising: bool = False

    @staticmethod
    def path(study_folder: pathlib.Path, is_cluster: bool) -> pathlib.Path:
        return study_folder / (".cluster-manifest.json" if is_cluster else ".manifest.json")

    @classmethod
    def read(cls, study_folder: pathlib.Path, is_cluster: bool) -> Optional["Manifest"]:
        try:
            fields = json.loads(cls.path(study_folder, is_cluster).read_text(encoding="utf-8"))
        except FileNotFoundError:
            return None
        fields["parts"].pop(EDITION, None)
        return cls(**{field.name: fields[field.name] for field in dataclasses.fields(cls) if field.name in fields})

    def write(self, study_folder: pathlib.Path, is_cluster: bool) -> None:
        write_atomically(
            self.path(study_folder, is_cluster), json.dumps(dataclasses.asdict(self), indent=2).encode()
        )


def write_atomically(path: pathlib.Path, content: bytes, mode: int = 0o666) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    unfinished = path.with_name(f".{path.name}.{os.getpid()}")
    with open(os.open(unfinished, os.O_WRONLY | os.O_CREAT | os.O_TRUNC, mode), "wb") as file:
        file.write(content)
    unfinished.replace(path)


def has_epochs(document: dict[str, Any]) -> bool:
    """Whether a study file itself allows more than one epoch. Only the binary knows the default."""
    epochs = document.get("budget", {}).get("epochs", 1)
    return epochs == ANY_EPOCHS or isinstance(epochs, numbers.Real) and float(epochs) > 1


def document_parts(document: dict[str, Any]) -> dict[str, str]:
    """Hashes the keys of a study file, except for budgets and the places of code."""
    values: dict[str, Any] = {}
    for section, table in document.items():
        for key, value in table.items() if section not in (EDITION, "budget", "run") else ():
            if (section, key) == ("search", "space") and isinstance(value, dict):
                values.update({f"space.{name}": domain for name, domain in value.items()})
            elif section == "model" and key not in PLACE_KEYS:
                values[_MODEL_KEYS.get(key, f"space.{key}")] = value
            elif section != "model":
                values["seed" if (section, key) == ("study", "seed") else f"{section}.{key}"] = value
    texts = {label: json.dumps(value, sort_keys=True, default=plain) for label, value in values.items()}
    return {label: hashlib.sha256(text.encode()).hexdigest() for label, text in texts.items()}


def differences(old: dict[str, str], new: dict[str, str]) -> list[str]:
    """Changed labels first, then added and removed ones."""
    changed = [label for label in new if label in old and old[label] != new[label]]
    return changed + sorted(old.keys() ^ new.keys())


def is_revisable(label: str) -> bool:
    return label.startswith(_CODE + _KEYS)
