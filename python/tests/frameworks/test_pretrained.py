"""The fine-tuning examples at small size: with a killed node, they give the weights of a local run."""

import os
import pathlib
import shutil
import subprocess
import sys
import unittest

from projects import Project

EXAMPLES = pathlib.Path(__file__).resolve().parents[3] / "examples"


class Pretrained(Project):
    def check(self, example, size, loss_max):
        for name in (example, "digits"):
            shutil.copytree(EXAMPLES / name, self.root / "examples" / name)
        self.project = self.root / "examples" / example
        subprocess.run([sys.executable, self.project / "make_data.py", str(size)], check=True)
        small = ["--set=budget.trials=2", "--set=budget.epochs=2"]
        self.wallaby("run", "study.toml", "--run", self.root / "local", *small)
        self.assertLess(self.json("best", self.root / "local")["metrics"]["loss"], loss_max)

        self.start_cluster(3, lambda name: ["--user", os.geteuid(), "--env", "HF_*,HOME"])
        self.wallaby("submit", "study.toml", *small)
        self.wait_for(lambda: self.json("status", example)["units_done"] >= 5, 600)
        self.nodes["n1"].kill()
        self.end_of(example)
        undisturbed, killed = self.states(self.root / "local"), self.states(example)
        print(f"{example}: {undisturbed} without the kill, {killed} with it")
        self.assertEqual(undisturbed, killed)

    def test_text(self):
        self.check("text", 400, 1.0)

    def test_images(self):
        self.check("images", 600, 2.3)


if __name__ == "__main__":
    unittest.main()
