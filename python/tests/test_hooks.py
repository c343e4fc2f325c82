"""The start-up hooks beside versions of PyTorch that lack what they wrap, and their off switch."""

import sys

from projects import Project

TRAIN = """
import pathlib, torch.distributed.launcher
agent = getattr(getattr(torch.distributed.launcher, "api", None), "launch_agent", None)
pathlib.Path("../wrapped").write_text(str(agent is not id))
print("loss: 1")
"""


class Hooks(Project):
    def setUp(self):
        super().setUp()
        self.write("torch/__init__.py", "import torch.utils.data._utils.signal_handling")
        self.write("torch/distributed/launcher/__init__.py", "from . import api")
        self.write("torch/distributed/launcher/api.py", "launch_agent = id")
        self.write("torch/utils/data/_utils/signal_handling.py", "_set_worker_signal_handlers = id")
        self.write("train.py", TRAIN)
        self.write("study.toml", f"model.command = '{sys.executable} train.py'\nobjective.metric = 'loss'")

    def output(self):
        done = self.call("run", "study.toml", "--set", "budget.trials=1", "--set", "run.slots=2")
        self.assertEqual(done.returncode, 0, done.stderr)
        return " ".join((done.stdout + done.stderr).split())

    def test_functions_that_exist_are_wrapped_without_a_warning(self):
        self.environment["WALLABY_NO_HOOKS"] = "0"
        self.assertNotIn("installed version", self.output())
        self.assertEqual((self.root / "wrapped").read_text(), "True")

    def test_a_missing_function_and_a_missing_module_are_named(self):
        self.write("torch/utils/data/_utils/signal_handling.py", "")
        self.write("torch/distributed/launcher/__init__.py", "")
        output = self.output()
        self.assertIn("has no torch.utils.data._utils.signal_handling._set_worker_signal_handlers", output)
        self.assertIn("has no torch.distributed.launcher.api.launch_agent", output)

    def test_a_launcher_with_other_settings_still_launches(self):
        self.write("train.py", TRAIN + "torch.distributed.launcher.api.launch_agent(object())")
        self.assertIn("launcher has changed", self.output())

    def test_the_switch_turns_them_off(self):
        self.environment["WALLABY_NO_HOOKS"] = "1"
        self.output()
        self.assertEqual((self.root / "wrapped").read_text(), "False")
