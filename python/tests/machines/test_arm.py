"""The build for Arm Linux. WALLABY_ARM_PROGRAM is a script that runs it under `qemu-user`."""

import json
import os
import pathlib
import tarfile
from unittest import mock

from projects import Project

REPOSITORY = pathlib.Path(__file__).parents[3]


def on_arm():
    return mock.patch("projects.program", lambda: os.environ["WALLABY_ARM_PROGRAM"])


class Arm(Project):
    def test_the_readmes_study_learns(self):
        with on_arm():
            self.wallaby("run", REPOSITORY / "examples/digits.toml", "--run=r")
        self.assertGreater(self.json("best", "r")["metrics"]["accuracy"], 0.95)

    def test_stored_runs_have_the_same_trials(self):
        for fixture in REPOSITORY.glob("tests/fixtures/format-*.tar.gz"):
            with tarfile.open(fixture) as archive:
                archive.extractall(self.project / fixture.name, filter="tar")
        runs = [it.parent for it in self.project.rglob("run.json")]
        self.assertGreater(len(runs), 9)
        with on_arm():
            found = [self.json("trials", it) for it in runs]
        self.assertEqual(found, [self.json("trials", it) for it in runs])

    def test_a_node_votes_and_trains_in_a_cluster_of_x86(self):
        self.start_cluster(3, lambda _: ["--user", os.geteuid()])
        for name in ("n1", "n2"):
            self.nodes[name].kill()
            self.nodes[name].wait()
        with on_arm():
            self.start_node("n2")
        self.wait_for(lambda: (self.root / "n2.log").read_text().count("takes part") == 2)
        # The node is the parent of the command's parent.
        command = f"grep PPid /proc/$PPID/status >>{self.root}/parents; sleep 1; echo loss={{x}}"
        study = {"model": {"command": command}, "search": {"space": {"x": list(range(1, 13))}}}
        self.write("s.json", json.dumps({**study, "objective": {"metric": "loss"}}))
        self.wallaby("submit", "s.json", "--name=s")
        self.wallaby("wait", "s")
        self.assertEqual([it["objective"] for it in self.json("trials", "s")], list(range(1, 13)))
        self.assertIn(str(self.nodes["n2"].pid), (self.root / "parents").read_text().split())
