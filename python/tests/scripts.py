"""A project in which a user's script is run, edited and run again."""

import json
import pathlib
import subprocess
import sys
from typing import Any, NamedTuple

from projects import Project

import wallaby

# What the scripts begin with. `show` prints a study for `Scripts.run_script`.
PRELUDE = """
import json, sys, wallaby

def show(study):
    print(json.dumps([str(study.path), study.best.value, len(study.trials)]))
"""

WITHOUT_FORKS = "vars(sys.modules['wallaby.process']).update(why_not_fork=lambda: 'a test')\n"


class Outcome(NamedTuple):
    path: str
    best: float
    trials: int
    stderr: str


class Scripts(Project):
    def setUp(self) -> None:
        super().setUp()
        self.environment["PYTHONDONTWRITEBYTECODE"] = "1"
        self.environment["PYTHONPATH"] = str(pathlib.Path(wallaby.__file__).resolve().parents[1])

    def execute(self, text: str, *, forks: bool = True) -> "subprocess.CompletedProcess[str]":
        self.write("script.py", PRELUDE + ("" if forks else WITHOUT_FORKS) + text)
        options: dict[str, Any] = {"cwd": self.project, "env": self.environment, "timeout": 540}
        return subprocess.run([sys.executable, "script.py"], capture_output=True, text=True, **options)

    def run_script(self, text: str, *, forks: bool = True) -> Outcome:
        done = self.execute(text, forks=forks)
        self.assertEqual(done.returncode, 0, done.stderr)
        return Outcome(*json.loads(done.stdout.splitlines()[-1]), done.stderr)

    def error_of(self, text: str, *, forks: bool = True) -> str:
        done = self.execute(text, forks=forks)
        self.assertNotEqual(done.returncode, 0, done.stdout)
        return done.stderr

    def study_files(self, run: str) -> dict[str, bytes]:
        folder = self.project / f"{run}.study"
        return {str(path.relative_to(folder)): path.read_bytes() for path in folder.rglob("*") if path.is_file()}
