"""The state of the calling process that a fork inherits and a new process does not.

Environment variables and common library settings are captured for `runtime.restore_process`. Any other statement
that may change the state of a module is reported.
"""

import ast
import linecache
import os
import pathlib
import re
import sys
import traceback
import types
from collections.abc import Iterator
from typing import Any, Callable, Optional

from .._host.project_code import is_project_file
from .._identity import Identity

# Calls whose effect is captured, is replaced in each trial, or cannot change a result.
_HARMLESS_CALLS = re.compile(
    r"""
    (wallaby|logging|warnings|time|json|pickle|csv|shutil|subprocess|pathlib|pprint|gc|signal|atexit|random|urllib
      |matplotlib|seaborn|plotly|IPython|tqdm|rich|loguru|dotenv|joblib\.dump|optuna\.(logging|visualization)
      |os\.(environ|chdir|makedirs|mkdir|remove|system|path|listdir)|sys\.(path|argv|exit|stdout|stderr)
      |numpy\.(random|save\w*|set_printoptions|testing)|pandas\.(DataFrame|Series)
      |torch\.(save|set_num_threads|set_printoptions|nn\.init|cuda\.(is_available|empty_cache|synchronize)
        |set_default_dtype|set_float32_matmul_precision|use_deterministic_algorithms)
      |sklearn\.set_config|[\w.]*\.(manual_seed(_all)?|seed_everything|set_seed|set_random_seed)
    )(\..*)?
    """,
    re.VERBOSE,
)

_HARMLESS_ASSIGNMENTS = re.compile(
    r"(os\.environ|sys\.(path|argv|stdout|stderr)|matplotlib|pandas\.options\.display"
    r"|torch\.backends\.(cudnn\.(benchmark|deterministic|allow_tf32)|cuda\.matmul\.allow_tf32))(\..*)?"
)

# The study sets these for each trial.
_TRIAL_VARIABLES = re.compile(r"WALLABY_.*|.*_VISIBLE_DEVICES|.*_NUM_THREADS|PYTHONPATH|SLURM_.*|TMPDIR")
_CREDENTIAL = re.compile(r"KEY|TOKEN(?!IZER)|SECRET|PASS|CREDENTIAL|AUTH", re.IGNORECASE)
_LOGIN = re.compile(r"://[^/]*@")

_VARIABLES_AT_IMPORT = dict(os.environ)


def library_settings() -> list[tuple[str, str]]:
    """Statements that reproduce the settings that differ from a library's defaults, each with its module."""
    found: list[tuple[str, str]] = []
    torch, sklearn, jax = (sys.modules.get(name) for name in ("torch", "sklearn", "jax"))
    if torch and hasattr(torch, "backends"):
        cudnn, warns = torch.backends.cudnn, torch.is_deterministic_algorithms_warn_only_enabled()
        deterministic = torch.are_deterministic_algorithms_enabled()
        settings: list[tuple[str, Callable[[], Any], Any]] = [
            ("set_default_dtype({})", torch.get_default_dtype, torch.float32),
            ("set_float32_matmul_precision({!r})", torch.get_float32_matmul_precision, "highest"),
            (f"use_deterministic_algorithms({{}}, warn_only={warns})", lambda: deterministic, False),
            ("backends.cudnn.benchmark = {}", lambda: cudnn.benchmark, False),
            ("backends.cudnn.deterministic = {}", lambda: cudnn.deterministic, False),
            ("backends.cudnn.allow_tf32 = {}", lambda: cudnn.allow_tf32, True),
        ]
        for statement, read, default in settings:
            try:
                if read() != default:
                    found.append(("torch", "torch." + statement.format(read())))
            except RuntimeError:
                # PyTorch's newer precision API was used. Those assignments are reported.
                continue
    if sklearn and hasattr(sklearn, "_config"):
        defaults = getattr(sklearn._config, "_global_config", {})
        changed = {name: it for name, it in sklearn.get_config().items() if defaults.get(name) != it}
        found += [("sklearn", f"sklearn.set_config(**{changed!r})")] if changed else []
    if getattr(getattr(jax, "config", None), "jax_enable_x64", False):
        found.append(("jax", "jax.config.update('jax_enable_x64', True)"))
    return found


class CallerState:
    """`lost` describes what may have changed this process in a way that a new one does not repeat."""

    def __init__(self, identity: Identity):
        self.settings = library_settings()
        self.lost = sorted(identity.dynamic_lookups)
        trees = _caller_sources()
        imported = {name: origin for tree in trees for name, origin in _imported_names(tree)}
        for tree in trees:
            self.lost += _module_changes(tree, imported, identity.function_names)
        self.lost = list(dict.fromkeys([*self.lost, *_unreproducible_modules(identity)]))
        origins = (it if it in sys.modules else it.rpartition(".")[0] for it in imported.values())
        self.imported_modules = [it for it in dict.fromkeys(origins) if it in sys.modules]
        # An import whose name is never used is there for its effect.
        used = {node.id for tree in trees for node in ast.walk(tree) if isinstance(node, ast.Name)}
        unused = [it for name, it in imported.items() if name not in used and it in sys.modules]
        self._imports = [module for module in unused if module.partition(".")[0] != "wallaby"]

        original = _original_variables()
        changed = {name for name in {*os.environ, *original} if os.environ.get(name) != original.get(name)}
        named = identity.inputs.variables.intersection(os.environ)
        names = sorted(it for it in changed | named if not _TRIAL_VARIABLES.fullmatch(it))
        secret = [name for name in names if _CREDENTIAL.search(name) or _LOGIN.search(os.environ.get(name, ""))]
        self._variables = {name: os.environ.get(name) for name in names if name not in secret}
        # They are never written to disk. The trials of this call inherit them.
        self.credentials = [name for name in secret if name in changed]

    def to_json(self, is_sent: bool) -> dict[str, Any]:
        if is_sent:
            return {"settings": self.settings}
        places = {"python": sys.executable, "directory": os.getcwd(), "arguments": sys.argv[1:]}
        return {"settings": self.settings, "variables": self._variables, "imports": self._imports, **places}


def _original_variables() -> dict[str, str]:
    try:
        entries = pathlib.Path("/proc/self/environ").read_bytes().split(b"\0")
    except OSError:
        return _VARIABLES_AT_IMPORT
    return {name: value for name, _, value in (os.fsdecode(it).partition("=") for it in entries) if name}


def _caller_sources() -> list[ast.Module]:
    """The notebook's cells, and the project files on the call stack."""
    files = (frame.f_code.co_filename for frame, _ in traceback.walk_stack(None))
    texts = ["".join(linecache.getlines(file)) for file in dict.fromkeys(files) if is_project_file(file)]
    trees = []
    for text in [*vars(sys.modules["__main__"]).get("_ih", []), *texts]:
        try:
            trees.append(ast.parse(text))
        except SyntaxError:
            # Such a cell has not run.
            continue
    return trees


def _imported_names(tree: ast.Module) -> Iterator[tuple[str, str]]:
    for node in ast.walk(tree):
        if isinstance(node, ast.Import):
            for alias in node.names:
                yield alias.asname or alias.name, alias.name
                if not alias.asname and "." in alias.name:
                    yield alias.name.partition(".")[0], alias.name.partition(".")[0]
        elif isinstance(node, ast.ImportFrom):
            yield from ((it.asname or it.name, f"{node.module}.{it.name}") for it in node.names)


def _module_changes(node: ast.AST, imported: dict[str, str], in_trials: set[str]) -> Iterator[str]:
    """Assignments to what was imported, and calls of it whose result is discarded."""
    if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)) and node.name in in_trials:
        return
    targets: list[ast.expr] = []
    harmless = _HARMLESS_ASSIGNMENTS
    if isinstance(node, ast.Expr) and isinstance(node.value, ast.Call):
        is_setattr = isinstance(node.value.func, ast.Name) and node.value.func.id == "setattr"
        targets = node.value.args[:1] if is_setattr else [node.value.func]
        harmless = harmless if is_setattr else _HARMLESS_CALLS
    elif isinstance(node, (ast.Assign, ast.AugAssign, ast.AnnAssign)):
        targets = [
            it for it in getattr(node, "targets", None) or [vars(node)["target"]] if type(it) is not ast.Name
        ]
    origins = filter(None, (_origin(target, imported) for target in targets))
    if any(not harmless.fullmatch(origin) for origin in origins):
        text = ast.unparse(node)
        if not re.search(r"""jax_enable_x64|set_option\('display\.""", text):
            yield f"`{text if len(text) <= 80 else text[:79] + '…'}`"
    for child in ast.iter_child_nodes(node):
        yield from _module_changes(child, imported, in_trials)


def _origin(node: ast.expr, imported: dict[str, str]) -> Optional[str]:
    """The dotted name of an expression that starts at an imported name."""
    if isinstance(node, ast.Attribute):
        parent = _origin(node.value, imported)
        return parent and f"{parent}.{node.attr}"
    if isinstance(node, (ast.Subscript, ast.Call)):
        return _origin(node.value if isinstance(node, ast.Subscript) else node.func, imported)
    return imported.get(node.id) if isinstance(node, ast.Name) else None


def _unreproducible_modules(identity: Identity) -> Iterator[str]:
    """Project modules that an import cannot find, and their variables that a function may have reassigned."""
    for name, module in list(sys.modules.items()):
        scope = vars(module) if type(module) is types.ModuleType else {}
        path = scope.get("__file__")
        if name in ("__main__", "__mp_main__") or not isinstance(path, str) or path not in identity.code.digests:
            continue
        finders = (finder for finder in sys.meta_path if hasattr(finder, "find_spec"))
        if not any(finder.find_spec(name.partition(".")[0], None) for finder in finders):
            yield f"the loading of module {name}"
        for names in re.findall(r"^\s+global ([\w, ]+)", "".join(linecache.getlines(path)), re.MULTILINE):
            assigned = (it for it in re.findall(r"\w+", names) if scope.get(it) is not None)
            yield from (f"assignments to {name}.{variable}" for variable in assigned)
