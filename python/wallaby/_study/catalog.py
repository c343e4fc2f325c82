"""Finds the stored study of a call among those of the same name, or else the one that is most like it."""

import dataclasses
import itertools
import json
import os
import pathlib
import re
from typing import TYPE_CHECKING, Any, Optional

from .._host.project_code import is_project_file, source_digest
from .manifest import (
    DEFAULT_LENGTH,
    EPOCH_MODE,
    LENGTH,
    Manifest,
    differences,
    document_parts,
    has_epochs,
    is_revisable,
)

if TYPE_CHECKING:
    from .plan import Plan

# A stored study file has these as absolute paths, and the call may not.
_PATH_KEYS = ("search.known", "data.validation", "data.test")


@dataclasses.dataclass
class Entry:
    title: str
    # The `.study` folder, which may not exist.
    folder: pathlib.Path
    # None for a study that was submitted from another folder, or that a release before 0.5 has stored.
    manifest: Optional[Manifest]

    def document(self) -> dict[str, Any]:
        """The study file of the last call, or else the one that the run started with."""
        files = (self.folder / "study.json", self.folder.with_name(self.title) / "study.json")
        return next((json.loads(file.read_text(encoding="utf-8")) for file in files if file.exists()), {})

    def code_folder(self) -> pathlib.Path:
        """The subfolder with the script of the newest revision; "." for the first."""
        model = self.document().get("model", {})
        script = pathlib.Path(str(model.get("function", model.get("class", ""))).rpartition(":")[0])
        is_revised = re.fullmatch(r"code-\d+\.study", script.parent.name) and script.parents[1].suffix == ".study"
        return pathlib.Path(script.parent.name if is_revised else "")

    def revised_sources(self, plan: "Plan") -> list[str]:
        """The files of `plan` that differ in the run's newest revision, as after `--accept-changes`."""
        revisions = [it for it in self.folder.with_name(self.title).glob("revisions/*") if it.name.isdigit()]
        project = self.document().get("model", {}).get("folder")
        if not revisions or not project:
            return []
        newest, found = max(revisions, key=lambda folder: int(folder.name)), []
        for path, digest in plan.sources.items():
            file = pathlib.Path(os.path.abspath(path))
            name = str(file.relative_to(project) if file.is_relative_to(project) else file)
            copy = newest / (f"_outside{name}" if os.path.isabs(name) else name)
            if copy.is_file() and source_digest(str(copy)) != digest:
                found.append(name)
        return found

    def command_sources(self) -> list[str]:
        """The files that a command study tracks, sorted."""
        labels = self.manifest.parts if self.manifest else {}
        return sorted(label.removeprefix("file ") for label in labels if label.startswith("file "))

    def last_used(self) -> float:
        file = self.folder / "study.json"
        return file.stat().st_mtime if file.exists() else 0.0

    def has_one_epoch_by_default(self) -> bool:
        """Whether its first call stated no length, when the default was one epoch."""
        if self.manifest is None or LENGTH in self.manifest.parts:
            return False
        return self.manifest.has_one_epoch_by_default or "epochs" not in self.document().get("budget", {})

    def parts_of(self, plan: "Plan") -> dict[str, str]:
        """The parts of `plan`, as the manifest of this study has them if it is that call's study."""
        parts = plan.parts()
        if parts.get(LENGTH) == DEFAULT_LENGTH and self.has_one_epoch_by_default():
            del parts[LENGTH]
        return parts

    def differences(self, plan: "Plan") -> list[str]:
        if self.manifest:
            found = differences(self.manifest.parts, self.parts_of(plan))
            return found or ["the code or space of an interrupted revision"]
        document = self.document()
        found = differences(document_parts(document), document_parts(plan.document))
        if "function" in document.get("model", {}) and has_epochs(plan.document) != has_epochs(document):
            found.append(EPOCH_MODE)
        return [label for label in found if label not in _PATH_KEYS] or ["the code or data"]


class Catalog:
    """The studies of one name: in `folder`, or with `cluster_titles` on a cluster."""

    def __init__(self, folder: pathlib.Path, name: str, cluster_titles: Optional[list[str]]):
        self._folder, self._is_cluster = folder, cluster_titles is not None
        pattern = re.compile(rf"({re.escape(name)}-[0-9a-f]{{8}})(-\d+|\.study)?")
        local = {path.parent.name for path in folder.glob("*/run.json")}
        names = local
        if cluster_titles is not None:
            submitted = {path.name for path in folder.glob("*.study") if self._was_submitted(path, local)}
            names = submitted.union(cluster_titles)
        titles = sorted({match[1] for match in map(pattern.fullmatch, names) if match})
        entries = [self.named(title) for title in titles]
        self._entries = sorted(entries, key=Entry.last_used, reverse=True)

    @staticmethod
    def _was_submitted(study_folder: pathlib.Path, local: set[str]) -> bool:
        is_local = study_folder.stem in local or Manifest.path(study_folder, False).exists()
        return Manifest.path(study_folder, True).exists() or not is_local

    def named(self, title: str) -> Entry:
        folder = self._folder / f"{title}.study"
        return Entry(title, folder, Manifest.read(folder, self._is_cluster))

    def exact(self, plan: "Plan") -> Optional[Entry]:
        return self._exact_among(self._entries, plan) or self._tracking_packages(plan)

    def _tracking_packages(self, plan: "Plan") -> Optional[Entry]:
        """Stored command studies may also track installed packages that were on `PYTHONPATH`."""
        if not plan.sources or plan.code:
            return None
        for entry in self._entries:
            paths = entry.command_sources()
            if not set(paths) > plan.sources.keys() or not all(map(os.path.isfile, paths)):
                continue
            dropped = set(paths) - plan.sources.keys()
            if any(is_project_file(os.path.realpath(path)) for path in dropped):
                continue
            if self._exact_among([entry], plan.with_sources(paths)):
                return entry
        return None

    def _exact_among(self, entries: list[Entry], plan: "Plan") -> Optional[Entry]:
        found = [it for it in entries if it.manifest and it.manifest.parts == it.parts_of(plan)]
        found = [it for it in found if it.manifest and not it.manifest.is_revising]
        if len(found) == 1:
            return found[0]
        titles = plan.stored_titles()
        found = found or [it for it in entries if it.manifest is None and it.title in titles]
        return min(found, key=lambda entry: entry.title != titles[0], default=None)

    def nearest(self, plan: "Plan") -> Optional[tuple[Entry, list[str]]]:
        """The last used study, preferably one that a revision can turn into `plan`; and how it differs."""
        compared = [(entry, entry.differences(plan)) for entry in self._entries]
        revisable = [(entry, labels) for entry, labels in compared if all(map(is_revisable, labels))]
        return next(iter(revisable or compared), None)

    def new_entry(self, plan: "Plan") -> Entry:
        """A revised study keeps its title, so the title of its original code may be taken."""
        taken = {entry.title for entry in self._entries}
        title = next(title for title in map(plan.title, itertools.count()) if title not in taken)
        return Entry(title, self._folder / f"{title}.study", None)
