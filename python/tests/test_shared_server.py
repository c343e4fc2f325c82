"""GPUs that others use too, and the limits of a large machine. The GPUs are only numbers."""

import resource
import subprocess
import sys

from projects import Project

from wallaby.process import program

SCRIPT = """
import os, sys, time

def use(x):
    gpu = os.environ["CUDA_VISIBLE_DEVICES"]
    with open("../attempts", "a") as log:
        print(gpu, file=log)
    assert gpu != "5", "out of memory"
    assert x != 7, "a bad configuration"
    time.sleep(0.1)
    return x

def objective(trial):
    return use(trial.number)

class Model:
    def build(self, config, data): self.x = config["x"]
    def train(self, rows): use(self.x)
    def validate(self, rows): return {"loss": use(self.x)}
    def save(self, path): open(path, "w").write("1")
    def load(self, path): pass

if __name__ == "__main__":
    print("loss", use(int(sys.argv[1])))
"""

GRID = f"search.space.x = {list(range(8))}\n"
MODELS = {
    "command": f'{GRID}model.command = "{sys.executable} train.py {{x}}"',
    "function": 'search.space = "dynamic"\nmodel.function = "train.py:objective"',
    "class": f'{GRID}model.class = "train.py:Model"\ndata = {{ format = "files", path = "*.bin" }}',
}


class Gpus(Project):
    def said(self, kind, script, *flags, gpus="4,5"):
        self.environment["CUDA_VISIBLE_DEVICES"] = gpus
        self.write("train.py", script)
        self.write("study.toml", f'{MODELS[kind]}\nobjective.metric = "loss"\nbudget = {{trials = 8, epochs = 1}}')
        for name in ("a.bin", "b.bin", "../attempts"):
            self.write(name, name)
        done = self.call("run", "study.toml", f"--run=../{kind}", "--set=run.slots=2", *flags)
        return " ".join((done.stdout + done.stderr).split())

    def test_a_full_gpu_is_named_and_costs_no_trial(self):
        for kind in MODELS:
            with self.subTest(kind):
                self.assertRegex(self.said(kind, SCRIPT), "GPU 5 of .* fails where another.*out of memory")
                (failure,) = filter(None, (it["failure"] for it in self.json("trials", f"../{kind}")))
                self.assertIn("a bad configuration", failure)
                self.assertLess((self.root / "attempts").read_text().count("5"), 5)

    def test_a_full_gpu_does_not_hide_the_error_that_it_was_to_confirm(self):
        for kind in MODELS:
            with self.subTest(kind):
                said = self.said(kind, SCRIPT.replace("x != 7", "False"), "--set=budget.trials=1")
                self.assertRegex(said, "out of memory.*on another GPU.*a bad configuration")

    def test_two_gpus_that_fill_at_once_do_not_confirm_each_other(self):
        script = SCRIPT.replace('gpu != "5"', 'gpu == "4" or x < 3').replace("x != 7", "True")
        self.said("command", script, "--set=run.slots=3", gpus="4,5,6")
        self.assertEqual([it["end"] for it in self.json("trials", "../command")], ["completed"] * 8)

    def test_a_script_that_chooses_another_gpu_is_named(self):
        script = SCRIPT.replace("\ndef use", "os.environ['CUDA_VISIBLE_DEVICES'] = '0'\ndef use")
        for kind in MODELS:
            with self.subTest(kind):
                self.assertIn("the program sets CUDA_VISIBLE_DEVICES=0", self.said(kind, script))

    def test_a_gpu_that_only_the_framework_sees_is_named(self):
        cuda = "import argparse; sys.modules['torch.cuda'] = argparse.Namespace(_initialized=True)"
        script = SCRIPT.replace('gpu = os.environ["CUDA_VISIBLE_DEVICES"]', f"gpu = ''; {cuda}")
        for kind in MODELS:
            with self.subTest(kind):
                said = self.said(kind, script, "--set=budget.trials=2", gpus="")
                self.assertIn("a GPU that Wallaby does not list", said)

    def test_a_share_turns_preallocation_off_unless_the_user_has_chosen(self):
        self.environment["TF_FORCE_GPU_ALLOW_GROWTH"] = "mine"
        script = "import os; print('loss 1'); print(*map(os.getenv, NAMES))"
        names = "NAMES = 'TF_FORCE_GPU_ALLOW_GROWTH', 'XLA_PYTHON_CLIENT_PREALLOCATE'\n"
        self.said("command", names + script, "--set=resources.gpus=0.5")
        self.assertIn("mine false", self.wallaby("logs", "../command", 0))

    def test_slots_do_not_depend_on_the_soft_limit_on_open_files(self):
        command = "touch ../began-{x}; until [ $(ls ../began-* | wc -l) = 8 ]; do sleep 0.1; done; echo loss=1"
        self.write("study.toml", f'{GRID}model.command = "{command}"\nobjective.metric = "loss"\nrun.slots = 8')
        limits = resource.RLIMIT_NOFILE, (48, 1024)
        options = {"cwd": self.project, "timeout": 120, "preexec_fn": lambda: resource.setrlimit(*limits)}
        subprocess.run([program(), "run", "study.toml", "--run=r"], check=True, **options)
        self.assertEqual([it["end"] for it in self.json("trials", "r")], ["completed"] * 8)
