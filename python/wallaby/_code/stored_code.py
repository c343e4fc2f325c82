"""The files that let other processes run a study's function or class, or the placeholder that says they cannot."""

import json
import os
import pathlib
import re
import sys
import sysconfig
from typing import Any, Callable, Optional

from .._host.fork_safety import UnknownThreads
from .._host.project_code import is_in_site_packages
from .._identity import Identity, LoadedModules
from ..source import NotMovable, name_of
from . import script_support
from .caller_state import CallerState
from .script import Limit, script_of

# The script with the code of a study. A name that hides no other module.
SCRIPT = "study_code.py"

# The binary recognises a placeholder by this first line, so it never changes: see src/run/code/python_host.rs.
PLACEHOLDER_HEADER = '"""The code of this study lives in the script or notebook that has started it."""'

_PLACEHOLDER_BODY = """

def {name}(*_):
    raise RuntimeError("make the same call of wallaby.run again: only that process has the code of this study")
"""

# Forks do not need the script, so storing a function must stay cheap.
_OPTIONAL_LIMIT = Limit(size_bytes=100e6, seconds=10)


class StoredCode:
    """A function or class of this process, and where its trials run.

    Attributes:
        forked: What trials call if this process starts them; None if they load the script.
        entry: The name that the script gives it.
        not_stored: Why `files` returned a placeholder, if it did.
    """

    def __init__(
        self,
        model: Callable[..., Any],
        choices: script_support.ChoiceTable,
        is_sent: bool,
        why_not_fork: Optional[str],
    ):
        self.model, self._choices, self._is_sent = model, choices, is_sent
        self.identity, self._modules = _identify(model, choices)
        self.state = CallerState(self.identity)
        self._why_not_fork = why_not_fork
        self.forked: Optional[Callable[..., Any]] = None
        if why_not_fork is None or isinstance(why_not_fork, UnknownThreads):
            self.forked = script_support.with_choices(model, choices) if choices else model
        self.kind = "class" if isinstance(model, type) else "function"
        self.entry = name_of(model)
        # The script needs that name for something else, such as the function of a `functools.partial`.
        if vars(sys.modules["__main__"]).get(self.entry, model) is not model:
            self.entry += "_entry"
        self.not_stored: Optional[str] = None

    def warnings(self) -> list[str]:
        return self._edit_warning() + self._lost_state_warning()

    def _edit_warning(self) -> list[str]:
        is_forked_class = self.forked is not None and self.kind == "class"
        if files := listed(self._modules.outdated):
            effect = "trials run the old code" if self.forked else "trials run the new code, unlike this process"
            if is_forked_class:
                effect += ", and commands such as `wallaby predict` and `resume` the new"
            return [f"edited since this process imported it: {files}; {effect}; restart Python to use the edit"]
        if is_forked_class and (files := listed(self._modules.edited)):
            return [
                f"{files} changed while this process was running; if it still has old values, restart Python, "
                "because commands such as `wallaby predict` and `resume` import the new ones"
            ]
        return []

    def _lost_state_warning(self) -> list[str]:
        if not self.state.lost or self.forked and self.kind == "function":
            return []
        subject = f"trials run in new processes ({self._why_not_fork})"
        if self.forked:
            subject = "commands such as `wallaby predict` and `resume` run the class in new processes"
        return [
            f"{subject}, which do not repeat {listed(self.state.lost)}; "
            f"if {name_of(self.model)} depends on that, move it into the {self.kind}"
        ]

    def process_file(self) -> dict[str, bytes]:
        return {script_support.PROCESS_FILE: json.dumps(self.state.to_json(self._is_sent), indent=2).encode()}

    def files(self, entry: str) -> dict[str, bytes]:
        """The script, which defines `entry`, and what it reads."""
        try:
            return self._script_files(entry)
        except NotMovable as error:
            if not self.forked:
                raise NotMovable(
                    f"{error}\ntrials cannot be forks of this process: {self._why_not_fork}"
                ) from None
            self.not_stored = str(error)
            text = f"{PLACEHOLDER_HEADER}\n{_PLACEHOLDER_BODY.format(name=entry)}\n\n{self._tracking()}"
            return {SCRIPT: text.encode()}

    def require_without(self, variables: list[str]) -> None:
        """A global is sent with its value, which may have come from a secret variable."""
        files = self.files("entry").values()
        for name in variables:
            value = os.environ.get(name, "").encode()
            if len(value) >= 8 and any(value in content for content in files):
                raise ValueError(
                    f"the {self.kind} holds the value of {name}, as in a global, and would be stored unencrypted: "
                    f'read os.environ["{name}"] inside it, or, if that is no secret, leave it out of env'
                )

    def _tracking(self) -> str:
        """The binary tracks the files that a script names, and notices a new identity as changed code."""
        files = [] if self._is_sent else sorted(self.identity.code.lazy_files)
        return f'_IDENTITY = "{self.identity.hexdigest()}"\n_IMPORTED = {files}\n'

    def _script_files(self, entry: str) -> dict[str, bytes]:
        # `predict` and `verify` need a class after this process has ended.
        is_optional = self.forked is not None and self.kind == "function"
        if is_optional and self._modules.edited:
            raise NotMovable(f"{listed(self._modules.edited)} changed while this process was running")
        if is_optional and self.state.lost:
            raise NotMovable(f"a new process would not repeat {listed(self.state.lost)}")
        if is_optional and self.state.credentials:
            raise NotMovable(f"the script sets {listed(self.state.credentials)}, and credentials are not stored")
        limit = _OPTIONAL_LIMIT if is_optional else None
        script = script_of(self.model, self._choices, limit, may_fork=self.forked is not None)
        text = (
            f"{script.future}import sys\n\nimport study_runtime\n\n"
            # Each study has its own copy, and it is not one of the project's modules.
            f"del sys.modules['study_runtime']\n{self._tracking()}\n"
            f"{'' if self._is_sent else _path_statements()}"
            f"study_runtime.restore_process(__file__, {entry!r})\n"
            f"_study_values = study_runtime.Values(globals())\n\n{script.body}_study_values.close()\n"
            f"{entry} = {'study_runtime.with_choices(_ENTRY, _CHOICES)' if self._choices else '_ENTRY'}\n"
        )
        helper = pathlib.Path(script_support.__file__).read_bytes()
        files = {"study_runtime.py": helper, script_support.VALUES_FILE: script.values, **self.process_file()}
        return {**files, SCRIPT: text.encode()}


def identify(model: Callable[..., Any], choices: script_support.ChoiceTable) -> Identity:
    """Choices count as values that the model uses."""
    return _identify(model, choices)[0]


def _identify(model: Callable[..., Any], choices: script_support.ChoiceTable) -> tuple[Identity, LoadedModules]:
    identity = Identity(model, {f"space.{'.'.join(path)}": pairs for path, pairs in choices.items()})
    modules = LoadedModules(identity)
    if modules.lazy_digest:
        identity.parts["the code of modules that were edited after their import"] = modules.lazy_digest
    else:
        # They count by their files, so that loading one does not start a new study.
        identity.uncompared.update(f"the variables of module {module.__name__}" for module in modules.lazy)
    return identity, modules


def identity_in(script: pathlib.Path) -> Optional[str]:
    """The identity of the code that a script was generated for, if it exists and has one."""
    text = script.read_text(encoding="utf-8") if script.is_file() else ""
    found = re.search(r'^_IDENTITY = "(\w+)"$', text, re.MULTILINE)
    return found[1] if found else None


def listed(names: list[str], count_max: int = 8) -> str:
    rest = f" and {len(names) - count_max} more" if len(names) > count_max else ""
    return ", ".join(names[:count_max]) + rest


def _path_statements() -> str:
    """The project's folders come first, as in the caller."""
    folders = list(dict.fromkeys(map(os.path.abspath, sys.path)))
    python = os.path.dirname(sysconfig.get_path("stdlib"))
    installed = [it for it in folders if is_in_site_packages(it) or it.startswith(python)]
    project = [it for it in folders if it not in installed]
    return (
        f"sys.path[:0] = study_runtime.project_folders({project}, {os.getcwd()!r})\n"
        f"sys.path += [it for it in {installed} if it not in sys.path]\n"
    )
