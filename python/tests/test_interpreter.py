"""A node that runs as root says why its programs' accounts cannot use its Python, and what helps."""

import os
import pathlib
import re
import subprocess
import sys
import unittest

from accounts import FIRST_USER, python_for_other_accounts
from projects import Project
from servers import free_ports

STUDY = """
study.name = "s"
model.function = "objective.py:objective"
search.space.x = [1]
objective.metric = "loss"
"""


@unittest.skipUnless(os.geteuid() == 0, "only root runs programs under other accounts")
class PrivatePython(Project):
    def setUp(self) -> None:
        super().setUp()
        self.addCleanup(os.umask, os.umask(0o022))
        self.root = self.root.resolve()
        self.home = self.root / "private home"
        self.home.mkdir(mode=0o700)
        self.wallaby("cluster", "init", self.root / "refused")

    def public_python(self) -> str:
        python = python_for_other_accounts()
        if python is None:
            self.skipTest("needs a Python that other accounts can run")
        return python

    def make_environment(self, python: object, folder: pathlib.Path, umask: int = 0o022) -> pathlib.Path:
        subprocess.run([python, "-m", "venv", "--without-pip", folder], check=True, timeout=120, umask=umask)
        return folder / "bin/python3"

    def error_of_node(self, python: object) -> str:
        (port,) = free_ports(1)
        flags = ["--name", "n", "--listen", f"127.0.0.1:{port}", "--seeds", f"127.0.0.1:{port}"]
        flags += ["--config", self.root / "refused/cluster.toml", "--data", self.root / "data"]
        return self.refusal("node", *flags, "--python", python)

    def run_suggested_chmod(self, error: str) -> None:
        (command,) = re.findall(r"`(chmod [^`]*)`", error)
        for part in command.split(" && "):
            self.assertIn(str(self.root), part, "a test may only change its own files")
        subprocess.run(command, shell=True, check=True, timeout=120)

    def assert_runs_trials_as(self, python: object, users: range, *flags: object) -> None:
        self.write("objective.py", "import os\ndef objective(config):\n    return os.getuid()\n")
        self.write("study.toml", STUDY)
        self.start_cluster(3, lambda name: flags, python)
        self.wallaby("submit", "study.toml")
        self.assertIn(self.end_of("s")["best"]["objective"], users)

    def assert_chmod_helps(self, error: str, python: pathlib.Path) -> None:
        self.run_suggested_chmod(error)
        self.assert_runs_trials_as(python, range(FIRST_USER, FIRST_USER + 1000))

    def test_the_account_and_the_private_folder_are_named_and_user_0_helps(self) -> None:
        python = self.make_environment(sys.executable, self.home / "venv")
        error = self.error_of_node(python)
        self.assertIn(f"user {FIRST_USER} cannot", error)
        self.assertIn(f"enter the folder {self.home}", error)
        self.assertNotIn("expected an interpreter", error)
        self.assertIn("`--user 0`", error)
        self.assert_runs_trials_as(python, range(1), "--user", 0)

    def test_a_private_folder_behind_the_link_of_a_virtual_environment_is_named(self) -> None:
        python = self.make_environment(self.public_python(), self.root / "venv")
        (self.home / "python3").symlink_to(self.public_python())
        python.unlink()
        python.symlink_to(self.home / "python3")
        error = self.error_of_node(python)
        self.assertIn(f"cannot enter the folder {self.home};", error)
        self.assert_chmod_helps(error, python)

    def test_packages_that_python_would_silently_skip_are_named(self) -> None:
        python = self.make_environment(self.public_python(), self.root / "venv")
        (packages,) = self.root.glob("venv/lib/python3*/site-packages")
        packages.chmod(0o700)
        error = self.error_of_node(python)
        self.assertIn(f"cannot read the packages in {packages};", error)
        self.assert_chmod_helps(error, python)

    def test_one_command_opens_an_environment_that_was_made_with_a_strict_umask(self) -> None:
        python = self.make_environment(self.public_python(), self.home / "venv", umask=0o077)
        self.assert_chmod_helps(self.error_of_node(python), python)

    def test_what_is_no_interpreter_is_not_blamed_on_permissions(self) -> None:
        for python in (self.home / "missing", "no-such-python", self.write("notes.txt", "text")):
            error = self.error_of_node(python)
            self.assertIn("expected an interpreter of Python 3", error)
            self.assertNotIn("chmod", error)


if __name__ == "__main__":
    unittest.main()
