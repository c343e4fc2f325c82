"""A folder that is stored as chunks: resumed after a kill, and handed to the user."""

import os
import sys

from accounts import python_for_other_accounts
from projects import Project

SIZE = 9 << 20

# It finds its newest save by time, against the order of the names, and its best one by a link.
TRAIN = f"""
import os, time, wallaby

folder = wallaby.folder()
newest = max(folder.glob("save-*"), key=os.path.getmtime, default=None)
step = start = newest.read_bytes()[-1] if newest else 0
assert not start or (folder / "first").read_bytes() == b"\\1" * {SIZE}
while step < 4:
    if step == 3 and not start:
        os.killpg(0, 9)
    step += 1
    time.sleep(0.03)
    if step != 3:
        (folder / f"save-{{9 - step}}").write_bytes(bytes([step]) * {SIZE})
    if step == 1:
        (folder / "first").symlink_to(folder / "save-8")
    wallaby.report(loss=-step, step=step, start=start)
(folder / "save-5").write_text("after the last report")
"""

STUDY = f"""
study.name = "large"
model = {{ command = "{sys.executable} train.py", resumes = true }}
objective.metric = "loss"
budget = {{ trials = 1, epochs = 4 }}
"""


class LargeFolder(Project):
    def setUp(self):
        super().setUp()
        self.write("train.py", TRAIN)
        self.write("study.toml", STUDY)

    def check(self, study):
        best = self.json("best", study)
        self.assertEqual((best["epoch"], best["metrics"]), (4, {"loss": -4, "step": 4, "start": 2}))
        self.wallaby("weights", study, 0, "--stored", "--files", "copy")
        for folder in ("copy", "run/best/files"):
            files = {it.name: it.read_bytes() for it in (self.project / folder).iterdir()}
            self.assertEqual(os.readlink(self.project / folder / "first"), "save-8")
            del files["first"]
            self.assertTrue(files == {f"save-{9 - step}": bytes([step]) * SIZE for step in (1, 2, 4)})
        self.assertEqual((self.project / "run/best/final/save-5").read_text(), "after the last report")
        self.wallaby("weights", study, 0, "--out", "state")
        exported, kept = ((self.project / it).read_bytes() for it in ("state", "run/best/model.state"))
        self.assertTrue(exported == kept)

    def test_on_this_machine(self):
        self.wallaby("run", "study.toml", "--run", "run")
        self.check("run")

    def test_on_a_cluster(self):
        python = python_for_other_accounts() or sys.executable
        self.write("study.toml", STUDY.replace(sys.executable, python))
        self.start_cluster(3, lambda name: [], python=python)
        self.wallaby("submit", "study.toml")
        self.end_of("large")
        self.wallaby("fetch", "large", "run")
        self.check("large")
