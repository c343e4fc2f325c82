"""The package that the binary gives to trials, in an interpreter that has nothing installed."""

import json
import pathlib
import subprocess
import venv

from projects import Project

from wallaby.process import program

SOURCE = pathlib.Path(__file__).parents[1] / "wallaby"

IMPORT_ALL = """
import importlib, json, pathlib, wallaby

errors = {}
for name in json.loads(pathlib.Path("modules.json").read_text()):
    try:
        importlib.import_module(name)
    except ImportError as error:
        errors[name] = str(error)
pathlib.Path("../errors.json").write_text(json.dumps(errors))
wallaby.report(loss=1)
"""

CLONE = """
import helper, wallaby

def train(config):
    (wallaby.folder() / "state").write_text("1")
    wallaby.report(loss=config["x"])

space = {"x": dict(low=1.0, high=3.0, guess=2.0)}
study = wallaby.run(train, space=space, metric="loss", trials=1, epochs=1, settings={"model.resumes": True})
study.clone(0, {"x": 1.0}, weights=True, epochs="+1")
print(study.best.value)
"""

# The modules that extend another library, and what their error says without it.
EXTENSIONS = {
    "wallaby.lightning": "lightning'",
    "wallaby.ray": "'ray'",
    "wallaby.transformers": "'transformers'",
    **{
        f"wallaby.optuna.{name}": "needs Optuna itself"
        for name in ("artifacts", "integration", "search_space", "terminator", "visualization")
    },
}


class BareInterpreter(Project):
    def setUp(self):
        super().setUp()
        venv.create(self.root / "bare", symlinks=True)
        self.python = self.environment["WALLABY_PYTHON"] = f"{self.root}/bare/bin/python"
        self.environment.pop("PYTHONPATH", None)

    def test_every_module_imports(self):
        paths = (path.relative_to(SOURCE.parent).with_suffix("") for path in SOURCE.rglob("*.py"))
        self.write("modules.json", json.dumps([".".join(it.parts).removesuffix(".__init__") for it in paths]))
        self.write("train.py", IMPORT_ALL)
        self.write("study.toml", f"model.command = '{self.python} train.py'\nobjective.metric = 'loss'")
        self.wallaby("run", "study.toml", "--set", "budget.trials=1")
        errors = json.loads((self.root / "errors.json").read_text())
        self.assertEqual(sorted(errors), sorted(EXTENSIONS), errors)
        for name, error in errors.items():
            self.assertIn(EXTENSIONS[name], error)
            self.assertNotIn("named 'wallaby", error)

    def test_define_by_run_needs_no_optuna(self):
        self.write("train.py", "def objective(trial):\n    return trial.suggest_int('x', 3, 3)")
        self.write("study.toml", "model.function = 'train.py:objective'\nsearch.space = 'dynamic'")
        self.wallaby("run", "study.toml", "--set", "budget.trials=2", "--run", "run")
        self.assertEqual(self.json("best", "run")["objective"], 3)

    def test_a_clone_needs_no_pytorch_that_the_project_only_mentions(self):
        self.write("helper.py", "def export():\n    import torch")
        self.write("script.py", CLONE)
        environment = {**self.environment, "WALLABY_PROGRAM": program(), "PYTHONPATH": str(SOURCE.parent)}
        command = [self.python, "-B", "script.py"]
        printed = subprocess.check_output(command, cwd=self.project, env=environment, text=True)
        self.assertEqual(printed.splitlines()[-1], "1.0")
