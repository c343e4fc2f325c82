"""Runs a user's script or study file in a project folder, and reads the trials of its run."""

import json
import pathlib
import subprocess
import sys
import textwrap
from typing import Any

from projects import Project

# Makes pairs of trials concurrent: `meet` returns once both have called it with the same step.
MEET = """
import os, pathlib, time

def meet(step):
    trial, folder = int(os.environ["WALLABY_TRIAL"]), pathlib.Path(os.environ["MEETINGS"])
    (folder / f"{step}-{trial}").touch()
    while not (folder / f"{step}-{trial ^ 1}").exists():
        time.sleep(0.01)
"""


class UserProject(Project):
    def setUp(self) -> None:
        super().setUp()
        (self.root / "meetings").mkdir()
        self.environment["MEETINGS"] = str(self.root / "meetings")
        self.write("meeting.py", MEET)
        self.runs = 0

    def script(self, *parts: str, arguments: tuple[str, ...] = ("search.py",)) -> str:
        """Runs the text as `search.py`, and returns all that it has printed."""
        self.write("search.py", "\n".join(map(textwrap.dedent, parts)))
        options: dict[str, Any] = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        command = [*self.launcher, sys.executable, *arguments]
        done = subprocess.run(command, cwd=self.project, env=self.environment, **options)
        self.assertEqual(done.returncode, 0, done.stdout)
        return str(done.stdout)

    def study(self, model: dict[str, Any], trials: int = 2, **sections: Any) -> str:
        """Minimises `loss` over x = 1, 2, … on two slots; returns all that the command has printed."""
        document = {"model": model, "objective": {"metric": "loss"}, "run": {"slots": 2}, **sections}
        document["search"] = {"space": {"x": list(range(1, trials + 1))}, **sections.get("search", {})}
        self.runs += 1
        self.write("study.json", json.dumps(document))
        done = self.call("run", "study.json", "--run", self.run_folder(), "--plain")
        return str(done.stdout + done.stderr)

    def run_folder(self) -> pathlib.Path:
        return self.root / f"run-{self.runs}"

    def column(self, name: str) -> list[Any]:
        """Of the last study, in the order of the trials."""
        return [row[name] for row in sorted(self.json("trials", self.run_folder()), key=lambda it: it["trial"])]
