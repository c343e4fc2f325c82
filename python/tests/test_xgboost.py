"""XGBoost predicts from `best/model.json` what Wallaby predicts, by the steps in docs/models.md."""

import io
import json
import os
import pathlib
import shutil
import subprocess
import sys
import tempfile
import unittest

try:
    import numpy
    import xgboost
    from safetensors.numpy import load_file
except ImportError as error:
    raise unittest.SkipTest(f"no {error.name}") from error

WALLABY = os.environ.get("WALLABY_PROGRAM") or shutil.which("wallaby", path=os.path.dirname(sys.executable))
STUDY = '[data]\npath = "t.csv"\ntarget = "y"\n[model]\nfamily = "trees"\n[budget]\ntrials = 1\nepochs = 2\n'


@unittest.skipUnless(WALLABY, "the program is not here")
class Export(unittest.TestCase):
    def compare(self, target, columns):
        rng = numpy.random.default_rng(0)
        with tempfile.TemporaryDirectory() as name:
            folder = pathlib.Path(name)
            rows = [(rng.normal(), rng.integers(4), rng.normal()) for _ in range(400)]
            lines = [f"{x:.4f},{'abcd'[kind]},{target(x + kind % 2 + noise)}\n" for x, kind, noise in rows]
            (folder / "t.csv").write_text("x,kind,y\n" + "".join(lines))
            (folder / "s.toml").write_text(STUDY)

            def wallaby(*arguments):
                return subprocess.check_output([WALLABY, *arguments], cwd=folder, text=True)

            wallaby("run", "s.toml", "--run", "r")
            printed = io.StringIO(wallaby("predict", "r", "--data", "t.csv"))
            ours = numpy.loadtxt(printed, delimiter=",", skiprows=1, usecols=columns)
            wallaby("predict", "r", "--data", "t.csv", "--rows", "rows.safetensors")
            model = xgboost.Booster(model_file=str(folder / "r/best/model.json"))
            rows = load_file(folder / "rows.safetensors")
            table = numpy.hstack([rows["numbers"], rows["categories"]])
            theirs = model.predict(xgboost.DMatrix(table, feature_names=model.feature_names))
            scaling = json.loads((folder / "r/best/config.json").read_text())["problem"]["target_scaling"]
        if scaling:
            theirs = theirs * scaling["deviation"] + scaling["mean"]
        numpy.testing.assert_allclose(theirs, ours, atol=1e-4)

    def test_regression(self):
        self.compare(lambda score: f"{score:.4f}", 0)

    def test_two_unequal_classes(self):
        self.compare(lambda score: int(score > 2), 2)

    def test_three_unequal_classes(self):
        self.compare(lambda score: int(score > 1) + int(score > 2.5), (1, 2, 3))
