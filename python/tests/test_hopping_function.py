"""A function with [data] hops, and equals its plain run over the same order."""

import importlib.util
import json
import os
import random
import subprocess
import sys
import unittest

from projects import Project

STUDY = """
study.name = "s"
data = { format = "files", path = "data/train-*.bin", validation = "data/val.bin" }
model.function = "train.py:train"
search = { sampler = "grid", space.rate = [0.1, 0.01, 0.03] }
objective = { metric = "loss", epoch = "last" }
budget.epochs = 3
"""

COUNTING = """
import json, os, random, wallaby

def train(config):
    file = wallaby.folder() / "saves" / "state.json"
    file.parent.mkdir(exist_ok=True)
    random.seed(1)
    start, seen = json.loads(file.read_text()) if file.exists() else (0, [])
    for epoch in range(start, 3):
        for path in wallaby.shards(save=lambda: file.write_text(json.dumps([epoch, seen]))):
            seen.append([epoch, open(path).read(), random.random()])
        (held,) = wallaby.validation_shards()
        wallaby.report(loss=config["rate"] * len(seen), held=float(open(held).read()))
"""

LOOP = """
import json, os, sys, time, torch, wallaby

def batches(path):
    x = (torch.arange(60.0) * (1 + int(open(path).read()))).sin().view(20, 3)
    return torch.utils.data.DataLoader(list(zip(x, x.sum(1, True))), 4, shuffle=True)

def train(config, orders=None):
    torch.manual_seed(0)
    net = torch.nn.Sequential(torch.nn.Linear(3, 8), torch.nn.Dropout(0.2), torch.nn.Linear(8, 1))
    optimizer = torch.optim.Adam(net.parameters(), config["rate"])
    scheduler = torch.optim.lr_scheduler.ReduceLROnPlateau(optimizer, "max", patience=0)
    parts, file, start, seen = [net, optimizer, scheduler], wallaby.folder() / "state.pt", 0, []
    if file.exists():
        start, seen, states = torch.load(file)
        for part, state in zip(parts, states):
            part.load_state_dict(state)
    save = lambda: torch.save([epoch, seen, [it.state_dict() for it in parts]], file)
    for epoch in range(start, 3):
        net.train()
        for path in wallaby.shards(orders and orders[6 * epoch : 6 * epoch + 6], save=save):
            seen.append("data/" + os.path.basename(path))
            for x, y in batches(path):
                optimizer.zero_grad()
                (net(x) - y).square().mean().backward()
                optimizer.step()
        net.eval()
        held = wallaby.validation_shards(["data/val.bin"])
        loss = sum((net(x) - y).square().sum().item() for x, y in batches(held[0]))
        scheduler.step(loss)
        wallaby.report(loss=loss)

if __name__ == "__main__":
    torch.set_num_threads(1)
    train({"rate": float(sys.argv[1])}, torch.load(sys.argv[2])[1])
"""


class Function(Project):
    def setUp(self):
        super().setUp()
        # Python takes a script for unchanged if it is rewritten within a second, with the same size.
        self.environment["PYTHONDONTWRITEBYTECODE"] = "1"
        self.write("study.toml", STUDY)
        for number in range(6):
            self.write(f"data/train-{number}.bin", str(number))
        self.write("data/val.bin", "9")

    def said(self, script, *settings):
        self.write("train.py", script)
        flags = (f"--set={it}" for it in ("search.space.rate=[0.1]", "data.partitions=2", *settings))
        done = self.call("run", "study.toml", "--new", *flags)
        return " ".join((done.stdout + done.stderr).split())


class WithoutFramework(Function):
    def test_each_epoch_has_each_shard_once_in_a_new_order_and_random_numbers_continue(self):
        self.write("train.py", COUNTING)
        done = self.call("run", "study.toml", "--run", "r", "--set=search.space.rate=[0.5]")
        self.assertNotIn("warning", done.stderr)
        self.assertEqual(self.json("best", "r")["metrics"], {"loss": 9, "held": 9})
        _, seen = json.loads((self.project / "r/best/files/saves/state.json").read_text())
        orders = ["".join(shard for epoch, shard, _ in seen if epoch == it) for it in range(3)]
        self.assertEqual([sorted(it) for it in orders], [list("012345")] * 3)
        self.assertEqual(len(set(orders)), 3)
        plain = random.Random(1)
        self.assertEqual([it[2] for it in seen], [plain.random() for _ in seen])
        self.wallaby("verify", "r")

    def test_a_loop_that_would_miss_data_or_state_is_told(self):
        loop = "path in wallaby.shards(save=lambda: file.write_text(json.dumps([epoch, seen])))"
        for old, new, expected in [
            ("range(start, 3):", "range(start, 3):\n        next(wallaby.shards())", "has not ended"),
            ("wallaby.shards(save", "sorted(wallaby.shards()) or dict(save", "cannot be listed"),
            ("range(start, 3)", "()", "before it had trained on all"),
            ("file.write_text(", "len(", "wallaby.folder() is empty"),
            ("[epoch, seen]", "[epoch, []]", "seen[0][0] differs once the function has resumed"),
            ("[epoch, seen]", "[epoch + 1, seen]", "is one ahead"),
            (loop, f"_, path in enumerate({loop[8:]})", "starts again whenever the function resumes"),
            ("wallaby.report", "dict", "an epoch has no metrics"),
            ("range(start, 3)", "range(start, 2)", "has returned before budget.epochs"),
            ('config["rate"]', 'float("nan")', "loss is NaN"),
        ]:
            with self.subTest(expected):
                self.assertIn(expected, self.said(COUNTING.replace(old, new)))

    def test_a_variable_that_changes_only_within_a_late_epoch_is_named(self):
        script = COUNTING.replace("random.seed(1)", "late = 0")
        script = script.replace("seen.append", "late += len(seen) == 7; seen.append")
        self.assertIn("late differs once the function has resumed", self.said(script))

    def test_a_companion_is_beside_its_shard(self):
        script = COUNTING.replace("open(path)", 'open(path[:-3] + "idx")').replace("(held)", '(held + ".idx")')
        for number in range(6):
            self.write(f"data/train-{number}.idx", "equal")
        key = 'data.companions=[".idx"]'
        self.assertIn('needs data.companions = [".idx"]', self.said(script))
        self.assertIn("expected val.bin.idx or val.idx beside", self.said(script, key))
        self.write("data/val.bin.idx", "7")
        for pattern in ("data/train-*.bin", "data/train-*"):
            said = self.said(script, key, f"data.path={pattern}")
            self.assertIn("loss 1.8000", said)
            self.assertNotIn("warning", said)


@unittest.skipUnless(importlib.util.find_spec("torch"), "PyTorch is not here")
class InPyTorch(Function):
    def test_a_scheduler_that_is_not_saved_fails_the_trial(self):
        said = self.said(LOOP.replace("[net, optimizer, scheduler]", "[net, optimizer]"))
        self.assertIn("scheduler.state_dict()['last_epoch'] differs once the function has resumed", said)

    def test_three_nodes_with_a_kill_equal_the_plain_run(self):
        self.write("train.py", LOOP)
        for number in range(6):
            self.write(f"../disks/n{number // 2}/train-{number}.bin", str(number))
        self.start_cluster(3, lambda name: ["--data-roots", self.root / "disks" / name, "--user", os.geteuid()])
        self.wallaby("submit", "study.toml", f"--set=data.path={self.root}/disks/n*/train-*.bin")
        self.wait_for(lambda: self.call("best", "s").returncode == 0, interval=0.3)
        self.nodes["n1"].kill()
        self.nodes["n1"].wait()
        self.assertNotEqual(self.json("status", "s")["phase"], "ended")
        self.start_node("n1")
        self.end_of("s")
        best = self.json("best", "s")
        self.wallaby("weights", "s", best["trial"], "--files", "kept")
        command = [sys.executable, "train.py", str(best["config"]["rate"]), "kept/state.pt"]
        plain = subprocess.check_output(command, cwd=self.project, env=self.environment, text=True)
        self.assertEqual(json.loads(plain.splitlines()[-1]), best["metrics"])
