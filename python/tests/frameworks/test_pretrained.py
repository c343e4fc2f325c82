"""The fine-tuning examples at small size: they learn, and with a killed node give the weights of a local run."""

import math
import os
import pathlib
import re
import shutil
import subprocess
import sys
import unittest

from manual import follow
from projects import Project

EXAMPLES = pathlib.Path(__file__).resolve().parents[3] / "examples"
SMALL = ["--set=budget.trials=2", "--set=budget.epochs=2"]


class Pretrained(Project):
    def check(self, example, size, *flags, classes):
        generated = shutil.ignore_patterns("runs", "shards", "tickets.csv")
        for name in (example, "digits"):
            shutil.copytree(EXAMPLES / name, self.root / "examples" / name, ignore=generated)
        self.project = self.root / "examples" / example
        subprocess.run([sys.executable, self.project / "make_data.py", str(size)], check=True)
        # The local run and the nodes share one download of the weights.
        self.environment.setdefault("HF_HOME", str(self.root / "huggingface"))

        self.wallaby("run", "study.toml", "--run", self.root / "local", *SMALL, *flags)
        metrics = self.json("best", self.root / "local")["metrics"]
        chance = math.log(classes)
        self.assertLess(metrics["loss"], 0.7 * chance)

        self.start_cluster(3, lambda name: ["--user", os.geteuid(), "--env", "HF_*"])
        self.wallaby("submit", "study.toml", *SMALL, *flags)
        self.wait_for(lambda: self.json("status", example)["units_done"] >= 5, 600)
        victim = self.wait_for(lambda: [it["name"] for it in self.json("nodes") if it["running"]])[0]
        self.nodes[victim].kill()
        self.nodes[victim].wait()
        at_kill = self.json("status", example)
        self.assertNotEqual(at_kill["phase"], "ended", "the kill came too late")
        at_end = self.end_of(example)
        self.assertLess(at_kill["units_done"], at_end["units_done"], "the kill came too late")
        self.assertEqual((at_end["trials_done"], at_end["trials_failed"]), (2, 0))

        undisturbed, killed = self.states(self.root / "local"), self.states(example)
        print(f"{example}: loss {metrics['loss']:.3f} (chance {chance:.3f}), accuracy {metrics['accuracy']:.3f}")
        print(f"{example}: killed {victim} after {at_kill['units_done']} of {at_end['units_done']} units")
        print(f"{example}: {undisturbed} without the kill, {killed} with it")
        self.assertEqual(len(set(undisturbed.values()) - {None}), 2)
        self.assertEqual(undisturbed, killed)

    def test_text(self):
        self.check("text", 300, classes=4)

    def test_images(self):
        # A number of visits gives one machine and the cluster the same order.
        self.check("images", 400, "--set=data.visits=3", classes=10)


def test_the_guide_to_spot_machines(tmp_path):
    output = follow("guides/spot.md", tmp_path)
    assert re.search(r"(best: trial \d, eval_loss \S+ ).*restored it as of .*is already finished.*\1", output)
    assert list(tmp_path.glob("project/runs/study-1/best/files/**/checkpoint-*/model.safetensors"))


if __name__ == "__main__":
    unittest.main()
