"""Turns the arguments of `run` into a study file, the files that it needs, and what identifies the study."""

import copy
import hashlib
import json
import numbers
import os
import pathlib
import re
from collections.abc import Iterator
from typing import Any, Callable, Optional, Union

from .. import process, source
from .._code.stored_code import SCRIPT, StoredCode
from .._host.project_code import import_path, source_digest
from .._host.scratch import ScratchFolder
from ..process import output_of
from .choices import Choices, plain, range_notes
from .in_memory import file_of
from .manifest import ANY_EPOCHS, DEFAULT_LENGTH, EDITION, EPOCH_MODE, LENGTH, document_parts, has_epochs
from .prior_results import table_of

Space = dict[str, Any]
Model = Union[Callable[..., Any], str, list[str]]

# Keys of [model] that say what runs. A hyperparameter of such a name is stored in backticks.
_RESERVED = ("command", "function", "class", "worker", "family", "folder")


class Plan:
    """A study file, and the files that it needs. `Start` writes them."""

    def __init__(
        self, name: str, space: Space, keys: dict[str, Any], is_code: bool = True, is_python: bool = True
    ):
        """Only Python code can be given choices that are not JSON."""
        self.name = name
        self.files: dict[str, bytes] = {}
        self.code: Optional[StoredCode] = None
        # The project files that identify the study, each with its `source_digest`.
        self.sources: dict[str, str] = {}
        self.choices = Choices()
        # With the choices of earlier revisions.
        self.result_choices = Choices()
        self.document: dict[str, Any] = {}
        # What the user should know about how the call was read.
        self.notes = range_notes(space) + range_notes(keys.get("search.space"))
        # What identifies the study besides its document: by label, and in the order that its title hashes.
        self._parts: dict[str, str] = {}
        self._marks: list[Any] = []
        self._code_marks: list[Any] = []
        # Where code is, which is the same code elsewhere.
        self._places: dict[str, str] = {}
        self._has_edition = keys.get(EDITION) is not None
        encode = self.choices.encode_space if is_python else plain
        for key, value in keys.items():
            if value is not None and key != EDITION:
                is_space = key == "search.space" and isinstance(value, dict)
                section, _, key = key.partition(".")
                self._table(section)[key] = encode(value) if is_space else value
        for parameter, values in encode(space).items():
            if is_code and parameter in _RESERVED:
                parameter = f"`{parameter}`"
            if isinstance(values, (dict, list)):
                self._table("search").setdefault("space", {})[parameter] = values
            else:
                self._table("model")[parameter] = values
        self._table("study")["name"] = name
        self.result_choices.table = {path: list(pairs) for path, pairs in self.choices.table.items()}

    def _table(self, section: str) -> Any:
        return self.document.setdefault(section, {})

    def _mark_undeclared_length(self) -> None:
        """A number of epochs may grow, but a study without one cannot be given one, nor the reverse."""
        epochs = self.document.get("budget", {}).get("epochs")
        if epochs is None or epochs == ANY_EPOCHS:
            self._parts[LENGTH] = epochs or DEFAULT_LENGTH
            self._marks.append(self._parts[LENGTH])

    def set_script(self, function: str, text: str) -> None:
        """Sets a fixed script that defines the study's function."""
        self.files[SCRIPT] = text.encode()
        self._places["function"] = f"{SCRIPT}:{function}"

    def set_model(self, model: Model, is_sent: bool = False) -> None:
        """`is_sent` is true if the code is submitted to a cluster."""
        if callable(model):
            self._set_callable(model, is_sent)
        elif isinstance(model, str) and not model.isidentifier():
            self._set_command(model)
        elif isinstance(model, (str, list, tuple)):
            self._table("model")["family"] = model
        else:
            raise TypeError(
                f"model is an instance of {type(model).__name__}, expected a function, a class, a command or a "
                'family such as "trees"; to tune an estimator, pass a function of config that fits it and '
                "returns its score"
            )

    def _set_command(self, command: str) -> None:
        self._table("model")["command"] = command
        self._places["folder"] = os.getcwd()
        self._mark_undeclared_length()
        self._set_sources(self._sources_of_command())

    def with_sources(self, paths: list[str]) -> "Plan":
        """The plan of this command, if it depended on `paths`."""
        other = copy.copy(self)
        other._parts = dict(self._parts)
        other._set_sources(paths)
        return other

    def _set_sources(self, paths: list[str]) -> None:
        self.sources = {path: source_digest(path) for path in paths}
        self._parts.update({f"file {path}": it for path, it in self.sources.items()}, **{"the model": "command"})
        self._code_marks = [(path, hashlib.sha256(pathlib.Path(path).read_bytes()).hexdigest()) for path in paths]

    def _sources_of_command(self) -> list[str]:
        # Only the model counts here; a cluster may have resources that this machine lacks.
        document = {**self.document, "resources": {}, "model": {**self.document["model"], **self._places}}
        document["search"] = {**document.get("search", {}), "known": []}
        with ScratchFolder() as folder:
            file = pathlib.Path(folder, "study.json")
            file.write_text(json.dumps(document, default=plain))
            return list(json.loads(output_of(["check", str(file), "--json"]))["code"])

    def _set_callable(self, model: Callable[..., Any], is_sent: bool) -> None:
        cpus = self.document.get("resources", {}).get("cpus", 1)
        code = self.code = StoredCode(model, self.choices.table, is_sent, _fork_obstacle(is_sent, cpus))
        self.sources = code.identity.code.digests
        try:
            code.identity.watch_files(map(str, self._included_files()))
        except (ValueError, TypeError, AttributeError):
            # The binary explains an invalid pattern, and may accept one that `pathlib` does not.
            code.identity.uncompared.add("the files of code.include")
        self._parts.update(code.identity.parts, **{"the model": code.kind})
        # A cluster study has another script than a local one, and so another folder.
        self._code_marks = [code.identity.hexdigest(), is_sent]
        self._marks.append(code.kind)
        if code.kind == "function":
            self._marks.append(has_epochs(self.document))
            self._parts[EPOCH_MODE] = str(has_epochs(self.document))
            self._mark_undeclared_length()
        self._places[code.kind] = f"{SCRIPT}:{code.entry}"
        if is_sent:
            self._add_project_files(code)
        else:
            self._places["folder"] = os.getcwd()

    def _add_project_files(self, code: StoredCode) -> None:
        for module, text in source.local_modules().values():
            place = module.__name__.replace(".", "/") + ("/__init__" if hasattr(module, "__path__") else "")
            self.files[f"{place}.py"] = text.encode()
        for path in code.identity.code.lazy_files:
            self.files[import_path(path)] = pathlib.Path(path).read_bytes()
        for file in self._included_files():
            self.files[str(file)] = file.read_bytes()

    def _included_files(self) -> Iterator[pathlib.Path]:
        for pattern in _listed(self.document.get("code", {}).get("include", [])):
            found = pathlib.Path().glob(pattern.lstrip("/") if "/" in pattern.rstrip("/") else f"**/{pattern}")
            for file in (each for path in found for each in (path, *path.rglob("*"))):
                if file.is_file() and not any(it.suffix == ".study" for it in file.parents):
                    yield file

    def set_data(self, data: Any, target: Union[str, int, list[str], None]) -> None:
        if data is not None:
            self._table("data")["path"] = self._path_of(data)
        if target is None and isinstance(data, tuple):
            target = "y"
        if target is not None:
            self._table("data")["target"] = target

    def set_holdouts(self) -> None:
        """Writes validation and test sets that are in memory beside the study file."""
        section = self.document.get("data", {})
        for key in filter(section.__contains__, ("validation", "test")):
            value = section[key]
            if isinstance(value, (os.PathLike, list)):
                section[key] = list(map(os.fspath, value)) if isinstance(value, list) else os.fspath(value)
            elif not isinstance(value, (str, numbers.Real)):
                name, content = file_of(value, key)
                section[key] = name.replace("data.", f"data.{key}.")
                self.files[section[key]] = content
                self._parts[f"data.{key}"] = hashlib.sha256(content).hexdigest()

    def set_prior_results(self) -> None:
        """Writes the entries of `search.known` that are DataFrames or Optuna studies beside the study file."""
        search = self.document.get("search", {})
        if "known" not in search or isinstance(search["known"], str):
            return
        sources = search["known"] if isinstance(search["known"], (list, tuple)) else [search["known"]]
        search["known"] = []
        for index, prior in enumerate(sources):
            if (table := table_of(prior)) is not None:
                prior = f"data.known-{index}.csv"
                self.files[prior] = table
                self._parts[f"search.known[{index}]"] = hashlib.sha256(table).hexdigest()
            search["known"].append(os.fspath(getattr(prior, "path", prior)))

    def _path_of(self, data: Any) -> str:
        """The path of the data. In-memory data is written beside the study file."""
        if isinstance(data, (str, os.PathLike)):
            path = os.fspath(data)
            if re.match(r"\w+://", path):
                return path
            self._parts["data"] = _stamp(path)
            self._marks.append(self._parts["data"])
            return os.path.abspath(path)
        name, content = file_of(data)
        self.files[name] = content
        self._parts["data"] = hashlib.sha256(content).hexdigest()
        return name

    def parts(self) -> dict[str, str]:
        """Hashes of everything that makes this another study, by label."""
        parts = document_parts(self.document)
        return {**parts, **{label: parts.get(label, "") + digest for label, digest in self._parts.items()}}

    def watched(self) -> dict[str, str]:
        """Hashes of what may change the results, but also differs between runs of an unchanged script."""
        if not self.code:
            return {}
        statements = [*self.code.state.lost, *(f"`{text}`" for _, text in self.code.state.settings)]
        return {**self.code.identity.watched, **dict.fromkeys(statements, "")}

    def title(self, attempt: int = 0) -> str:
        """The name for a new study; `attempt` gives alternatives."""
        return self._title(self.document, self._code_marks + [attempt] * bool(attempt) + self._marks)

    def stored_titles(self) -> list[str]:
        """The names that this study may have, the likeliest first. A stored name may depend on an edition."""
        marks = self._code_marks + self._marks
        with_edition = self._title({**self.document, EDITION: 2027}, marks)
        without_edition = self._title(self.document, [mark for mark in marks if mark != DEFAULT_LENGTH])
        stored = [with_edition, without_edition] if self._has_edition else [without_edition, with_edition]
        return [*stored, self.title()]

    def _title(self, document: dict[str, Any], marks: list[Any]) -> str:
        """Stored studies are found by this formula, so it never changes."""
        same = [{**document, "budget": {}, "run": None}, marks]
        whole = hashlib.sha256(json.dumps(same, sort_keys=True, default=plain).encode())
        for name, content in sorted(self.files.items()):
            if name.startswith("data.") and name != "data.pickle":
                whole.update(hashlib.sha256(content).digest())
        return f"{self.name}-{whole.hexdigest()[:8]}"

    def places_in(self, study_folder: pathlib.Path) -> dict[str, str]:
        """The keys of [model] that say where the code is."""
        if "folder" not in self._places:
            return self._places
        return {key: str(study_folder.resolve() / place) for key, place in self._places.items()}

    def study_file(self, study_folder: pathlib.Path, places: dict[str, str]) -> bytes:
        document = {**self.document, "model": {**self.document.get("model", {}), **places}}
        for section, key in [("search", "known"), ("data", "validation"), ("data", "test")]:
            if key in document.get(section, {}) and str(document[section][key]) not in self.files:
                document[section] = {**document[section], key: _from_caller(document[section][key], study_folder)}
        return (json.dumps(document, indent=2, default=plain) + "\n").encode()


def _from_caller(value: Any, given: pathlib.Path) -> Any:
    """Makes patterns absolute, and paths that exist in the working directory, and not beside the study file."""
    if isinstance(value, list):
        return [_from_caller(item, given) for item in value]
    if not isinstance(value, (str, os.PathLike)) or re.match(r"\w+://", os.fspath(value)):
        return value
    is_pattern = re.search(r"[*?\[{]", os.fspath(value))
    if (is_pattern or os.path.exists(value)) and not (given / value).exists():
        return os.path.abspath(value)
    return value


def _listed(value: Union[str, list[str]]) -> list[str]:
    return [value] if isinstance(value, str) else value


def _stamp(path: Union[str, pathlib.Path]) -> str:
    """A fingerprint of a file or folder, from names, sizes and modification times."""
    path = pathlib.Path(path)
    files = sorted(path.rglob("*")) if path.is_dir() else [path]
    stats = ((str(file), file.stat()) for file in files if file.is_file())
    told = [(name, stat.st_size, stat.st_mtime_ns) for name, stat in stats]
    return hashlib.sha256(repr(told).encode()).hexdigest()


def _fork_obstacle(is_sent: bool, cpus: Any) -> Optional[str]:
    if is_sent:
        return "they run on a cluster"
    if cpus != 1:
        return "a fork has one thread, and resources.cpus is not 1"
    return process.why_not_fork()
