"""Stamps what code may read from outside the process: the files and environment variables that it names."""

import glob
import hashlib
import itertools
import os
import pathlib
import re
import stat
import tempfile
from collections.abc import Iterable, Iterator

from .._host.project_code import is_in_site_packages

# Larger files are stamped by size and modification time.
_HASHED_BYTES_MAX = 16 << 20
_HASHED_BYTES_TOTAL = 256 << 20
_FILES_PER_FOLDER_MAX = 5000
_PATHS_MAX = 200
_LOOKUPS_MAX = 20_000
_SAMPLE_PER_LIST = 32


class Inputs:
    """`stamps` has a hash for each input by its label, and `uncompared` the labels of those without one."""

    def __init__(self) -> None:
        self.stamps: dict[str, str] = {}
        self.uncompared: set[str] = set()
        self.variables: set[str] = set()
        self._checked: set[str] = set()
        self._paths: set[str] = set()
        self._hashed_bytes = 0

    def add_variable(self, name: str) -> None:
        if re.fullmatch(r"[A-Za-z_]\w*", name) and not name.startswith("WALLABY_"):
            self.variables.add(name)
            self.stamps[f"environment variable {name}"] = _hash(ascii(os.environ.get(name)).encode())

    def add_texts(self, texts: Iterable[str]) -> None:
        """Looks up the first strings of a list, and if any is a path, stamps the rest under one label."""
        remaining = iter(texts)
        sample = list(itertools.islice(remaining, _SAMPLE_PER_LIST))
        for text in sample:
            self.add_text(text)
        if not self._paths.isdisjoint(sample) and (rest := list(remaining)):
            self._add_group(f"files listed after {sample[-1]}", rest)

    def _add_group(self, label: str, names: Iterable[str]) -> None:
        """Stamps files and folders together. Other strings are ignored."""
        paths = (path for path in map(os.path.expanduser, names) if os.path.exists(path) and _may_be_data(path))
        try:
            self._add(label, (file for it in paths for file in (_files_in(it) if os.path.isdir(it) else [it])))
        except OSError:
            self.uncompared.add(label)

    def add_relative_to(self, modules: Iterable[str]) -> None:
        """Looks up the strings so far beside these files too, as `Path(__file__).parent / "a.json"` does."""
        names: dict[str, list[str]] = {}
        for text in sorted(self._checked):
            # `f"{HERE}/a.json"`, `"%s/a.json" % HERE`
            name = os.path.normpath(re.sub(r"^(%s|\{\w*\})?/", "", text))
            names.setdefault(name.partition("/")[0], []).append(name)
        here = pathlib.Path.cwd()
        folders = {here}
        for module in (pathlib.Path(os.path.abspath(path)) for path in modules):
            folders.update([module.parent], (it for it in module.parents if it.is_relative_to(here)))
        stamped = set(map(os.path.relpath, self._paths))
        for folder in sorted(folders):
            try:
                entries = names.keys() & {os.pardir, *os.listdir(folder)}
            except OSError:
                self.uncompared.add(f"files in {folder}")
                continue
            for name in (name for entry in sorted(entries) for name in names[entry]):
                path = os.path.relpath(folder / name)
                # A string such as "models" or ".." may also be the name of a package.
                is_package = os.path.isfile(os.path.join(path, "__init__.py")) or name.endswith(os.pardir)
                if not is_package and path not in stamped:
                    self._add_path(path)

    def add_text(self, text: str) -> None:
        """Stamps the file, folder or glob pattern that `text` names, if there is one."""
        if not 0 < len(text) < 1024 or text in self._checked or not text.isprintable():
            return
        if len(self._checked) >= _LOOKUPS_MAX:
            self.uncompared.add(f"files named after the first {_LOOKUPS_MAX:,} strings")
            return
        self._checked.add(text)
        if url := re.match(r"([a-z][\w+]*://)(?:[^/\s]*@)?([^\s/?#]+)", text):
            self.uncompared.add(f"data at {url[1]}{url[2]}")
            return
        self._add_path(text)

    def _add_path(self, text: str) -> None:
        if text in self._paths:
            return
        path = os.path.expanduser(text)
        try:
            if os.path.isfile(path) and _may_be_data(path):
                self._add(f"file {text}", [path])
            elif os.path.isdir(path) and _may_be_data(path):
                self._add(f"folder {text}", _files_in(path))
            elif re.fullmatch(r"[\w./-]*\*[\w./*-]*\.\w+", path):
                self._add(f"files {text}", glob.iglob(path))
            else:
                return
            self._paths.add(text)
        except OSError:
            self.uncompared.add(f"file {text}")

    def _add(self, label: str, paths: Iterable[str]) -> None:
        if len(self.stamps) >= _PATHS_MAX:
            self.uncompared.add(f"files beyond the first {_PATHS_MAX}")
            return
        files = sorted(itertools.islice(paths, _FILES_PER_FOLDER_MAX + 1))
        if len(files) > _FILES_PER_FOLDER_MAX:
            self.uncompared.add(label)
        else:
            self.stamps[label] = _hash(ascii([(file, self._stamp(file, len(files))) for file in files]).encode())

    def _stamp(self, path: str, siblings: int) -> str:
        status = os.stat(path)
        is_small = status.st_size * siblings <= _HASHED_BYTES_MAX and self._hashed_bytes < _HASHED_BYTES_TOTAL
        if not is_small or not stat.S_ISREG(status.st_mode):
            return f"{status.st_size} {status.st_mtime_ns}"
        self._hashed_bytes += status.st_size
        with open(path, "rb") as file:
            return _hash(file.read())


def _may_be_data(path: str) -> bool:
    """Excludes strings such as "/" and ".", and system files."""
    path = os.path.join(os.path.abspath(path), "")
    contains_everything = any(f"{it}/".startswith(path) for it in (os.getcwd(), tempfile.gettempdir()))
    return (
        not contains_everything
        and not is_in_site_packages(path)
        and not path.startswith(("/dev/", "/proc/", "/sys/"))
    )


def _files_in(folder: str) -> Iterator[str]:
    for parent, folders, names in os.walk(folder):
        folders[:] = [name for name in folders if name != "__pycache__"]
        yield from (os.path.join(parent, name) for name in names)


def _hash(content: bytes) -> str:
    return hashlib.sha256(content).hexdigest()
