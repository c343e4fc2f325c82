"""Turns the arguments of `run` into a study file, and writes it with the code and data that it needs."""

import hashlib
import importlib
import io
import json
import os
import pathlib
import re
import sys
import tempfile
from typing import Any, Callable, Optional, Union

from . import source
from .identity import Walk
from .process import can_copy, output_of

Space = dict[str, Any]
Model = Union[Callable[..., Any], str, list[str]]

# The script with the code of a study. A name that hides no other module.
_SCRIPT = "study_code.py"

# Keys of [model] that say what runs. A hyperparameter of such a name is stored in backticks.
_RESERVED = ("command", "function", "class", "worker", "family", "folder")

# What stands there if only the process that has started the study has the code. The binary recognises
# stored runs by the first line, so that never changes: see src/run/code/python_host.rs.
_ELSEWHERE = '''"""The code of this study lives in the script or notebook that has started it."""


def {name}(*_):
    raise RuntimeError("make the same call of wallaby.run again: only that process has the code of this study")
'''


class Plan:
    """A study file, and the files that it needs."""

    def __init__(self, name: str, space: Space, keys: dict[str, Any], is_code: bool = True):
        self.name = name
        self.files: dict[str, bytes] = {}
        # What runs in copies of this process.
        self.copied: Optional[Callable[..., Any]] = None
        # Of what the study file does not say, and what makes it another study.
        self.marks: list[Any] = []
        # The same of the code, and how format 2 identified it.
        self.code_marks: list[Any] = []
        self.format_2_marks: list[Any] = []
        # Where code is, which is the same code elsewhere.
        self.places: dict[str, Any] = {}
        self.document: dict[str, Any] = {}
        for key, value in keys.items():
            if value is not None:
                section, _, key = key.partition(".")
                self._table(section)[key] = value
        for parameter, values in space.items():
            values = plain(values)
            if is_code and parameter in _RESERVED:
                parameter = f"`{parameter}`"
            if isinstance(values, (dict, list)):
                self._table("search").setdefault("space", {})[parameter] = values
            else:
                self._table("model")[parameter] = values

    def _table(self, section: str) -> Any:
        return self.document.setdefault(section, {})

    def set_code(self, kind: str, name: str, text: str) -> None:
        """Sets the script that defines the study's function or class."""
        self.files[_SCRIPT] = text.encode()
        self.places[kind] = f"{_SCRIPT}:{name}"

    def set_model(self, model: Model, is_sent: bool = False) -> None:
        """`is_sent` is true if the code is submitted to a cluster."""
        if callable(model):
            self._set_callable(model, is_sent)
        elif isinstance(model, str) and not model.isidentifier():
            self._table("model")["command"] = model
            self.places["folder"] = os.getcwd()
            self.code_marks = self._sources_of_command()
            self.format_2_marks = [_stamp(word) for word in model.split() if os.path.isfile(word)]
        else:
            self._table("model")["family"] = model

    def _sources_of_command(self) -> list[Any]:
        # Only the model counts here; a cluster may have resources that this machine lacks.
        document = {**self.document, "resources": {}, "model": {**self.document["model"], **self.places}}
        document["search"] = {**document.get("search", {}), "known": []}
        with tempfile.TemporaryDirectory() as folder:
            file = pathlib.Path(folder, "study.json")
            file.write_text(json.dumps(document, default=plain))
            paths = json.loads(output_of(["check", str(file), "--json"]))["code"]
        return [(path, hashlib.sha256(pathlib.Path(path).read_bytes()).hexdigest()) for path in paths]

    def _set_callable(self, model: Callable[..., Any], is_sent: bool) -> None:
        kind, name = ("class" if isinstance(model, type) else "function"), source.name_of(model)
        walk = Walk(model)
        self.code_marks, self.format_2_marks = [walk.hash.hexdigest()], [source.format_2_identity(model)]
        self.marks.append(kind)
        # Naming these files makes the study track them.
        imported = f"\n_IMPORTED = {sorted(walk.files)}\n"
        # A fork is limited to one thread.
        wants_threads = self.document.get("resources", {}).get("cpus", 1) != 1
        if kind == "function":
            # What one epoch is, is another thing if there are several.
            self.marks.append(self.document.get("budget", {}).get("epochs", 1) > 1)
        if not is_sent and not wants_threads and can_copy():
            self.copied = model
        try:
            # Functions of this process need no script: nobody asks them for anything later.
            if self.copied and kind == "function":
                return self.set_code(kind, name, _ELSEWHERE.format(name=name) + imported)
            text, files = source.script_of(model)
        except source.NotMovable:
            if not self.copied:
                raise
            return self.set_code(kind, name, _ELSEWHERE.format(name=name) + imported)
        if not is_sent:
            places = [os.path.abspath(place) for place in sys.path]
            text = f"import sys\n\nsys.path += [it for it in {places} if it not in sys.path]\n\n{text}"
            self.places["folder"] = os.getcwd()
        else:
            for module, code in source.local_modules().values():
                place = module.__name__.replace(".", "/") + ("/__init__" if hasattr(module, "__path__") else "")
                self.files[f"{place}.py"] = code.encode()
            for file in map(pathlib.Path, walk.files):
                roots = [os.path.abspath(it) for it in sys.path if file.is_relative_to(os.path.abspath(it))]
                self.files[os.path.relpath(file, max(roots, key=len))] = file.read_bytes()
            for pattern in _listed(self.document.get("code", {}).get("include", [])):
                found = pathlib.Path().glob(pattern if "/" in pattern.rstrip("/") else f"**/{pattern}")
                for file in (each for path in found for each in (path, *path.rglob("*"))):
                    if file.is_file() and not any(it.suffix == ".study" for it in file.parents):
                        self.files[str(file)] = file.read_bytes()
        self.files |= files
        self.set_code(kind, name, text)

    def set_data(self, data: Any, target: Union[str, int, list[str], None]) -> None:
        if data is not None:
            self._table("data")["path"] = self._path_of(data)
        if target is None and isinstance(data, tuple):
            target = "y"
        if target is not None:
            self._table("data")["target"] = target

    def _path_of(self, data: Any) -> str:
        """The path of the data. In-memory data is written beside the study file."""
        if isinstance(data, (str, os.PathLike)):
            path = os.fspath(data)
            if re.match(r"\w+://", path):
                return path
            self.marks.append(_stamp(path))
            return os.path.abspath(path)
        name, content = file_of(data)
        self.files[name] = content
        return name

    def _title(self, code_marks: list[Any]) -> str:
        """The study's name. Stored studies are found by it, so its formula never changes."""
        budget = self.document.get("budget", {})
        others = {key: value for key, value in budget.items() if key not in ("trials", "epochs")}
        same = [{**self.document, "budget": others, "run": None}, code_marks + self.marks]
        whole = hashlib.sha256(json.dumps(same, sort_keys=True, default=plain).encode())
        for name, content in sorted(self.files.items()):
            if name.startswith("data.") and name != "data.pickle":
                whole.update(hashlib.sha256(content).digest())
        return f"{self.name}-{whole.hexdigest()[:8]}"

    def _stored_title(self, folder: pathlib.Path) -> str:
        """A study of format 2 belongs to the first code that asks for it; after that, changes are noticed."""
        title, old = self._title(self.code_marks), self._title(self.format_2_marks)
        claim = folder / f"{old}.study" / ".identity"
        if title == old or not claim.parent.is_dir():
            return title
        if not claim.exists():
            claim.write_text(title)
            warning = "is from an older release, which missed some code changes; another name= starts afresh"
            print(f"{old} {warning}", file=sys.stderr)
        return old if claim.read_text() == title else title

    def prepare(self, folder: pathlib.Path, cluster: Optional[str] = None) -> tuple[pathlib.Path, list[str]]:
        """Writes the study's files; returns its path and the arguments that start, resume or extend it."""
        self._table("study")["name"] = self.name
        title = self._stored_title(folder)
        given = folder / f"{title}.study"
        given.mkdir(parents=True, exist_ok=True)
        for name, content in self.files.items():
            (given / name).parent.mkdir(parents=True, exist_ok=True)
            (given / name).write_bytes(content)
        for key, place in self.places.items():
            inside = key != "folder" and "folder" in self.places
            self._table("model")[key] = str(given.resolve() / place) if inside else place
        document = dict(self.document)
        for section, key in [("search", "known"), ("data", "validation"), ("data", "test")]:
            if key in document.get(section, {}):
                document[section] = {**document[section], key: _from_caller(document[section][key], given)}
        file = given / "study.json"
        file.write_text(json.dumps(document, indent=2, default=plain) + "\n")
        if cluster:
            submit = ["submit", str(file), "--ensure", "--name", title, "--cluster", cluster]
            return pathlib.Path(title), submit
        return folder / title, ["run", str(file), "--ensure", "--run", str(folder / title)]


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


def plain(value: Any) -> Any:
    """Converts NumPy values, ranges and tuples to JSON types."""
    if hasattr(value, "tolist"):
        return value.tolist()
    if isinstance(value, (list, tuple, range)):
        return [plain(inner) for inner in value]
    if isinstance(value, dict):
        return {key: plain(inner) for key, inner in value.items()}
    if value is None or isinstance(value, (bool, int, float, str)):
        return value
    raise TypeError(f"{value!r} is a {type(value).__name__}, expected a number, a string or a list of them")


def _stamp(path: Union[str, pathlib.Path]) -> str:
    """A fingerprint of a file or folder, from names, sizes and modification times."""
    path = pathlib.Path(path)
    files = sorted(path.rglob("*")) if path.is_dir() else [path]
    stats = ((str(file), file.stat()) for file in files if file.is_file())
    told = [(name, stat.st_size, stat.st_mtime_ns) for name, stat in stats]
    return hashlib.sha256(repr(told).encode()).hexdigest()


def file_of(data: Any) -> tuple[str, bytes]:
    """Serialises in-memory data; returns a file name and its content."""
    file = io.BytesIO()
    if isinstance(data, tuple) or type(data).__module__ == "numpy":
        import numpy as np

        arrays = dict(zip("xy", map(np.asarray, data))) if isinstance(data, tuple) else {"x": data}
        np.savez(file, **arrays)
        return "data.npz", file.getvalue()
    if (engine := type(data).__module__.partition(".")[0]) in ("ray", "pyspark"):
        cluster = f"cluster=wallaby.{engine.removeprefix('py')}.cluster(…)"
        raise TypeError(f"data is a distributed table: train on it with {cluster}, or pass a pandas DataFrame")
    if hasattr(data, "write_parquet"):
        data.write_parquet(file)
        return "data.parquet", file.getvalue()
    if not hasattr(data, "to_parquet"):
        raise TypeError(f"data is a {type(data).__name__}, expected a path, a DataFrame or arrays")
    data = data.rename(columns=str)
    try:
        importlib.import_module("pyarrow")
    except ImportError:
        return "data.csv", data.to_csv(index=False).encode()
    return "data.parquet", data.to_parquet(index=False)
