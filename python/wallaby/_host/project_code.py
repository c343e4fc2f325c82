"""Finds the user's source files that code imports or names, without running it, and hashes them."""

import ast
import dis
import functools
import hashlib
import importlib.machinery
import importlib.util
import os
import pathlib
import pkgutil
import re
import sys
import sysconfig
import types
from typing import Any, Optional

_NOT_PROJECT = (
    os.path.dirname(os.path.dirname(os.path.abspath(__file__))) + os.sep,
    sysconfig.get_path("stdlib") + os.sep,
)


def is_project_file(path: Any) -> bool:
    """Whether a file is the user's, rather than Python's or an installed package's."""
    is_foreign = not isinstance(path, str) or is_in_site_packages(path) or path.startswith(_NOT_PROJECT)
    return not is_foreign and os.path.isfile(path) and not _is_installed(path)


def is_in_site_packages(path: str) -> bool:
    return not {"site-packages", "dist-packages"}.isdisjoint(path.split(os.sep))


@functools.cache
def _is_installed(path: str) -> bool:
    """`pip install --target` puts packages anywhere, and records their files."""
    return any(path[len(root) + 1 :] in _recorded_files(root) for root in sys.path if path.startswith(f"{root}/"))


@functools.cache
def _recorded_files(folder: str) -> set[str]:
    records = [it for it in pathlib.Path(folder).glob("*.dist-info/RECORD") if not _is_from_folder(it.parent)]
    return {line.partition(",")[0] for record in records for line in record.read_text("utf-8").splitlines()}


def _is_from_folder(metadata: pathlib.Path) -> bool:
    """A package that was installed from a local folder (PEP 610) is the user's own."""
    origin = metadata / "direct_url.json"
    return origin.is_file() and b'"dir_info"' in origin.read_bytes()


def is_project_module(name: Optional[str]) -> bool:
    module = sys.modules.get(name or "__main__")
    return name in (None, "__main__") or module is None or is_project_file(getattr(module, "__file__", None))


def source_digest(path: str) -> str:
    """A hash of a file. In Python, comments and formatting do not count."""
    content = pathlib.Path(path).read_bytes()
    try:
        content = ast.dump(ast.parse(content)).encode() if path.endswith(".py") else content
    except (SyntaxError, ValueError):
        pass
    return hashlib.sha256(content).hexdigest()


def import_path(path: str) -> str:
    """A file's path below its entry of `sys.path`, or else its name: the same wherever the project is."""
    roots = [root for root in map(os.path.abspath, sys.path) if pathlib.Path(path).is_relative_to(root)]
    return os.path.relpath(path, max(roots, key=len)) if roots else os.path.basename(path)


def nested_code(code: types.CodeType) -> list[types.CodeType]:
    return [code, *(each for it in code.co_consts if isinstance(it, types.CodeType) for each in nested_code(it))]


class ProjectCode:
    """A growing set of project files."""

    def __init__(self) -> None:
        self.digests: dict[str, str] = {}
        # The files that a trial reads from disk even in a fork, unless they are imported already.
        self.lazy_files: set[str] = set()
        # The strings in those.
        self.lazy_texts: list[str] = []

    def add(self, path: Any) -> None:
        """A new process imports what is on disk, which may be newer than what is in memory."""
        if is_project_file(path) and path not in self.digests:
            self.digests[path] = source_digest(path)

    def add_code(self, code: types.CodeType, package: Optional[str]) -> None:
        """Follows the `import` statements of code that a trial may run."""
        steps = [step for step in dis.get_instructions(code) if step.opname != "EXTENDED_ARG"]
        names = [it for it in code.co_consts if isinstance(it, str)] if "import_module" in code.co_names else []
        for level, members, step in zip(steps, steps[1:], steps[2:]):
            if step.opname == "IMPORT_NAME" and (package or not level.argval):
                name = importlib.util.resolve_name("." * level.argval + step.argval, package)
                names += [name, *(f"{name}.{member}" for member in members.argval or ())]
        # `import_module(f"models.{name}")` may be any module of that package.
        for prefix in [name for name in names if name.endswith(".") and name[0] != "."]:
            folders = [os.path.join(folder, *prefix.split(".")) for folder in sys.path]
            names += [module.name for module in pkgutil.iter_modules(folders, prefix)]
        for spec in (spec for name in names for spec in _specs(name)):
            self.follow(spec.origin, spec.parent)

    def add_named(self, code: types.CodeType, values: list[Any]) -> None:
        """Adds scripts that a function may start, and configuration that it may read."""
        writes = "w" in code.co_consts or {"write_text", "to_yaml"} & set(code.co_names)
        kinds = "py|sh" if writes else "py|sh|ya?ml|toml"
        values = [each for it in (*code.co_consts, *values) for each in (it if type(it) is tuple else [it])]
        texts = [str(it)[:4096] for it in values if isinstance(it, (str, pathlib.PurePath))]
        for word in re.findall(r"[\w./-]+", " ".join(texts)):
            if re.search(rf"\.({kinds})$", word) and os.path.abspath(word) != os.path.abspath(code.co_filename):
                self.follow(os.path.abspath(word), None)

    def follow(self, path: Optional[str], package: Optional[str]) -> None:
        """Adds a file and everything that it imports."""
        if path is None or path in self.lazy_files or not is_project_file(path):
            return
        self.add(path)
        self.lazy_files.add(path)
        try:
            module = compile(pathlib.Path(path).read_bytes(), path, "exec", dont_inherit=True)
        except (SyntaxError, ValueError):
            return
        for code in nested_code(module):
            self.lazy_texts += (it for it in code.co_consts if isinstance(it, str))
            self.add_code(code, package)


def _specs(name: str) -> list[importlib.machinery.ModuleSpec]:
    """Where a module and its parent packages are."""
    found: list[importlib.machinery.ModuleSpec] = []
    folders = sys.path
    for part in name.split("."):
        spec = importlib.machinery.PathFinder.find_spec(part, folders) if part.isidentifier() else None
        if spec is None:
            break
        places = [os.path.join(folder, part) for folder in folders]
        folders = [place for place in places if os.path.isdir(place)]
        spec.name = ".".join(name.split(".")[: len(found) + 1])
        found.append(spec)
    return found
