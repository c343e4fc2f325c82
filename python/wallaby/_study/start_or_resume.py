"""Decides whether a call starts, continues or revises a study, and writes that study's `.study` folder."""

import dataclasses
import itertools
import json
import pathlib
import shutil
from typing import Optional

from .._code.script_support import PROCESS_FILE
from .._code.stored_code import PLACEHOLDER_HEADER, SCRIPT, identity_in, listed
from ..process import StudyFailed, output_of
from .catalog import Catalog, Entry
from .manifest import PLACE_KEYS, Manifest, is_revisable, write_atomically
from .plan import Plan


class Start:
    """Once the binary has accepted or rejected `arguments`, call `confirm` or `abort`.

    Attributes:
        plan: The call.
        path: The run folder, or the study's name on the cluster.
        notes: Lines for the user.
        is_revision: Whether the folder of an existing study was rewritten.
    """

    def __init__(self, plan: Plan, folder: pathlib.Path, cluster: Optional[str] = None, is_up: bool = True):
        """`is_up` is false for a cluster that starts only later."""
        self.plan, self._folder, self._cluster = plan, folder, cluster
        titles = None if cluster is None else _titles_on(cluster) if is_up else []
        self._catalog = Catalog(folder, plan.name, titles)
        self._manifest = Manifest(plan.parts(), plan.watched(), choices=plan.choices.literals())
        self._manifest.choice_modules = plan.choices.modules()
        self._replaced: dict[pathlib.Path, Optional[bytes]] = {}
        # Where the script of the newest revision is, relative to the `.study` folder.
        self._code_folder = pathlib.Path()
        self._is_open, self._accepts_changes = True, False
        self.notes = [*plan.notes, *(plan.code.warnings() if plan.code else [])]
        self._is_new_folder = False
        self.is_revision = False

    def prepare(self, accept_changes: bool) -> None:
        if entry := self._catalog.exact(self.plan):
            if not accept_changes and not self._cluster and (files := entry.revised_sources(self.plan)):
                raise StudyFailed(
                    f"{self._path_of(entry)} was revised from the command line, with another {listed(files)}; "
                    "nothing was changed\n`accept_changes=True` continues it with this code, and keeps its "
                    "finished trials; another name= starts a new study"
                )
            # The binary tracks some files that the identity does not.
            self._accepts_changes = accept_changes
            return self._continue(entry)
        nearest = self._catalog.nearest(self.plan)
        if nearest and accept_changes:
            return self._revise(*nearest)
        self._entry = self._catalog.new_entry(self.plan)
        self._is_new_folder = not self._entry.folder.exists()
        if nearest:
            self._note_similar(*nearest)
        self._write_all()
        # A local study exists once it has a run folder, and a cluster study once it has a manifest.
        if not self._cluster:
            self._manifest.write(self._entry.folder, False)

    def has_study(self) -> bool:
        """Whether the call would continue a stored study."""
        return self._catalog.exact(self.plan) is not None

    def prepare_study(self, title: str) -> None:
        """Continues this study, with a revision if the call has changed."""
        entry = self._catalog.named(title)
        if entry.manifest and entry.manifest.parts == entry.parts_of(self.plan) and not entry.manifest.is_revising:
            return self._continue(entry)
        self._revise(entry, entry.differences(self.plan))

    @property
    def title(self) -> str:
        return self._entry.title

    @property
    def path(self) -> pathlib.Path:
        return self._path_of(self._entry)

    def _path_of(self, entry: Entry) -> pathlib.Path:
        return pathlib.Path(entry.title) if self._cluster else self._folder / entry.title

    @property
    def arguments(self) -> list[str]:
        flags = [str(self._entry.folder / "study.json"), "--ensure"]
        if self.is_revision or self._accepts_changes:
            flags.append("--accept-changes")
        if self._cluster:
            return ["submit", *flags, "--name", self.title, "--cluster", self._cluster]
        return ["run", *flags, "--run", str(self.path)]

    def is_stored(self) -> bool:
        """Whether the study can run without this process."""
        script = self._entry.folder / self._code_folder / SCRIPT
        return not self.plan.code or not script.read_text(encoding="utf-8").startswith(PLACEHOLDER_HEADER)

    def is_superseded(self) -> bool:
        """Whether a later call has revised the study."""
        stored = Manifest.read(self._entry.folder, bool(self._cluster))
        return stored is not None and stored.parts != self._manifest.parts

    def confirm(self) -> None:
        if self._is_open:
            self._is_open = False
            self._manifest.write(self._entry.folder, bool(self._cluster))
            self._replaced.clear()

    def abort(self) -> None:
        """Restores the folder of a study whose revision was rejected, and removes that of a new one."""
        if self._is_open and self._is_new_folder and not self._cluster and not self.path.exists():
            shutil.rmtree(self._entry.folder, ignore_errors=True)
        if self._is_open and self.is_revision:
            for path, content in reversed(self._replaced.items()):
                if content is None:
                    path.unlink(missing_ok=True)
                else:
                    _write(path, content)
            folder = self._entry.folder / self._code_folder
            if folder.is_dir() and not any(folder.iterdir()):
                folder.rmdir()
        self._is_open = False

    def _note_similar(self, similar: Entry, labels: list[str]) -> None:
        fixed = [label for label in labels if not is_revisable(label)]
        new = self._entry.folder if self._cluster else self.path
        advice = f"delete {new} and repeat the call with accept_changes=True"
        if self._cluster:
            advice = f"cancel and delete the study {self.title}, delete {new}, and pass accept_changes=True"
        self.notes.append(
            f"this call differs from {self._path_of(similar)} in {listed(labels)}, so it starts a new study"
        )
        if not fixed:
            self.notes.append(f"to continue that one instead, {advice}")

    def _continue(self, entry: Entry) -> None:
        self._entry, plan = entry, self.plan
        self._manifest.parts = entry.parts_of(plan)
        self._manifest.has_one_epoch_by_default = entry.has_one_epoch_by_default()
        if entry.manifest:
            self._inherit(entry.manifest)
            self._manifest.watched = {**self._manifest.watched, **entry.manifest.watched}
        self._note_unknowns(entry.manifest)
        self._code_folder = entry.code_folder()
        script, model = entry.folder / self._code_folder / SCRIPT, entry.document().get("model", {})
        if not plan.code or not script.exists() or plan.code.kind not in model:
            self._write_all()
        else:
            self._update_code(script.read_bytes(), model[plan.code.kind].rpartition(":")[2])
            self._write_files(plan.files)
            self._write_document({key: model[key] for key in PLACE_KEYS if key in model})
        self.confirm()

    def _update_code(self, stored: bytes, entry: str) -> None:
        """A study keeps the script and values that it started with, unless they cannot run."""
        code = self.plan.code
        assert code is not None
        if not stored.startswith(PLACEHOLDER_HEADER.encode()):
            self._write_code(code.process_file())
        elif not code.forked:
            self._write_code(code.files(entry))

    def _revise(self, entry: Entry, labels: list[str]) -> None:
        self._entry = entry
        self._manifest.parts = entry.parts_of(self.plan)
        self._manifest.has_one_epoch_by_default = entry.has_one_epoch_by_default()
        if fixed := [label for label in labels if not is_revisable(label)]:
            raise StudyFailed(
                f"{self.path} cannot continue with a change of {listed(fixed)}; nothing was changed\n"
                "undo that change, or start a new study without accept_changes"
            )
        self.is_revision = True
        self.notes.append(f"accepting changes to {self.path}: {listed(labels)}")
        previous = entry.manifest or Manifest({})
        self._require_same_choices(previous)
        self._inherit(previous)
        self._note_unknowns(entry.manifest)
        files = self._code_files()
        self._code_folder = self._revised_code_folder()
        # If this process dies now, neither the old nor the new code may take the study for its own.
        path = Manifest.path(entry.folder, bool(self._cluster))
        self._replaced[path] = path.read_bytes() if path.exists() else None
        dataclasses.replace(self._manifest, is_revising=True).write(entry.folder, bool(self._cluster))
        self._write_all(files)

    def _revised_code_folder(self) -> pathlib.Path:
        """Changed code gets a new folder, because earlier revisions need theirs. A cluster keeps snapshots."""
        code, folder, current = self.plan.code, self._entry.folder, self._entry.code_folder()
        if not code or self._cluster or identity_in(folder / current / SCRIPT) == code.identity.hexdigest():
            return current
        # The binary recognises generated files by the suffix of their folder.
        names = (f"code-{number}.study" for number in itertools.count(2))
        return pathlib.Path(next(name for name in names if not (folder / name).exists()))

    def _require_same_choices(self, stored: Manifest) -> None:
        """Moving a definition between the script and a module is only a change of code."""
        for choice, new in self._manifest.choice_modules.items():
            old = stored.choice_modules.get(choice, new)
            if old != new and "__main__" not in (old, new):
                raise StudyFailed(
                    f"{self.path} has recorded the choice {choice} for that of {old}, not of {new}; nothing was "
                    "changed\nwrap the new one in functools.partial, or start a new study without accept_changes"
                )

    def _inherit(self, stored: Manifest) -> None:
        choices = self.plan.result_choices
        choices.add_literals(stored.choices)
        self._manifest.choices = choices.literals()
        self._manifest.choice_modules = {**stored.choice_modules, **self._manifest.choice_modules}

    def _note_unknowns(self, stored: Optional[Manifest]) -> None:
        code, now = self.plan.code, self.plan.watched()
        then = stored.watched if stored else now
        # A file that did not exist at the start is an output.
        changed = [label for label in then if then[label] != now.get(label)]
        changed += [label for label in now if label not in then and not label.startswith(("file", "folder"))]
        unknown = sorted(code.identity.uncompared) if code else []
        if changed:
            self.notes.append(
                f"changed since {self.path} started: {listed(changed, 20)}; its trials are kept, "
                "so pass another name= if the results depend on that"
            )
        if unknown:
            self.notes.append(
                f"not compared with {self.path}: {listed(unknown, 20)}; its trials are kept, "
                "so pass another name= if that has changed"
            )

    def _code_files(self) -> dict[str, bytes]:
        code = self.plan.code
        return code.files(code.entry) if code else {}

    def _write_all(self, code_files: Optional[dict[str, bytes]] = None) -> None:
        code_files = code_files or self._code_files()
        self._write_files(self.plan.files)
        self._write_code(code_files)
        self._write_document(self.plan.places_in(self._entry.folder / self._code_folder))

    def _write_code(self, files: dict[str, bytes]) -> None:
        self._write_files({str(self._code_folder / name): content for name, content in files.items()})

    def _write_document(self, places: dict[str, str]) -> None:
        self._write_files({"study.json": self.plan.study_file(self._entry.folder, places)})
        # Its modification time says when the study was last used.
        (self._entry.folder / "study.json").touch()

    def _write_files(self, files: dict[str, bytes]) -> None:
        for name, content in files.items():
            path = self._entry.folder / name
            old = path.read_bytes() if path.exists() else None
            if old != content:
                if self.is_revision:
                    self._replaced.setdefault(path, old)
                _write(path, content)


def _write(path: pathlib.Path, content: bytes) -> None:
    # That file has environment variables, unless it is sent to a cluster.
    is_private = path.name == PROCESS_FILE and b'"variables"' in content
    write_atomically(path, content, 0o600 if is_private else 0o666)


def _titles_on(cluster: str) -> list[str]:
    try:
        return [study["name"] for study in json.loads(output_of(["status", "--cluster", cluster, "--json"]))]
    except StudyFailed:
        # `submit` says what is wrong with the cluster.
        return []
