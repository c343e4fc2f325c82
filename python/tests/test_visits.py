"""A trial trains on all shards of a node between two saves, as a class, a function or a command."""

import importlib.util
import json
import os
import subprocess
import sys
import unittest

from projects import Project
from servers import free_port

STUDY = """
study.name = "s"
data = { format = "files", path = "data/*/train-*", validation = "data/val" }
search = { sampler = "grid", space.rate = [0.1] }
objective = { metric = "loss", epoch = "last" }
budget.epochs = 2
"""

CLASS = """
import json, time

class Model:
    def build(self, config, data):
        self.seen = []
    def train(self, rows):
        time.sleep(self.config.get("seconds", 0))
        self.seen += [open(path).read() for path in rows.paths]
    def validate(self, rows):
        return {"loss": len(self.seen)}
    def save(self, path):
        json.dump(self.seen, open(path, "w"))
    def load(self, path):
        self.seen = json.load(open(path))
"""

FUNCTION = """
import itertools, json, os, random, wallaby

def rows(paths):
    for path in paths:
        yield from (f"{open(path).read()} {row}" for row in range(5))

def shuffled(items):
    buffer = []
    for item in items:
        buffer.append(item)
        if len(buffer) > 7:
            yield buffer.pop(random.randrange(8))
    yield from buffer

def batches(items):
    items = iter(items)
    while batch := list(itertools.islice(items, 4)):
        yield batch

def train(config):
    file = wallaby.folder() / "state.json"
    start, seen = json.loads(file.read_text()) if file.exists() else (0, [])
    save = lambda: file.write_text(json.dumps([epoch, seen]))
    for epoch in range(start, 2):
        for paths in wallaby.visits(save=save):
            seen += shuffled(rows(paths))
        wallaby.report(loss=len(seen))
"""

LOOP = "for paths in wallaby.visits(save=save):\n            seen += shuffled(rows(paths))"

READERS = (
    FUNCTION.replace(
        LOOP, "for batch in globals()[config['rate']](wallaby.shards(save=save)): seen += batch"
    ).replace("range(start, 2)", "range(start, 1)")
    + """
import collections, numpy, queue, threading

plain = lambda paths: ([row] for row in rows(paths))
chained = lambda paths: zip(itertools.chain.from_iterable(map(lambda it: list(rows([it])), paths)))
zipped = lambda paths: zip(*[rows(paths)] * 3)
shuffled = lambda paths, buffered=shuffled: zip(buffered(rows(paths)))
batches = lambda paths, batched=batches: batched(row for row in rows(paths) for _ in range(2) if row[-1] < "2")

def one_by_one(paths):
    items = rows(paths)
    while row := next(items, None):
        yield [row]

def whole(paths):
    items = rows(paths)
    while len(batch := list(itertools.islice(items, 3))) == 3:
        yield batch

def nexts(paths):
    items = rows(paths)
    while all(batch := [next(items, None) for _ in range(3)]):
        yield batch

def array(paths):
    carry = numpy.zeros(0)
    for _ in rows(paths):
        carry = numpy.append(carry, 1)
        if len(carry) == 3:
            yield carry.tolist()
            carry = carry[3:]

def text(paths):
    carry = ""
    for row in rows(paths):
        carry += row[0]
        if len(carry) == 3:
            yield carry
            carry = ""

def filled(paths):
    batch = numpy.zeros(3)
    for at, row in enumerate(rows(paths)):
        batch[at % 3] = len(row)
        if at % 3 == 2:
            yield batch.tolist()

def keyed(paths):
    buckets = collections.defaultdict(list)
    for row in rows(paths):
        buckets[row[-1]].append(row)
        if len(buckets[row[-1]]) == 3:
            yield buckets.pop(row[-1])

def thread(paths):
    waiting = queue.Queue()
    threading.Thread(target=lambda: [*map(waiting.put, rows(paths)), waiting.put(None)]).start()
    yield from zip(iter(waiting.get, None))
"""
)

COMMAND = """
import json, os, sys

file = os.environ["WALLABY_FOLDER"] + "/state.json"
visits = json.load(open(file)) if os.path.exists(file) else []
visits.append([open(path).read() for path in sys.argv[1:]])
json.dump(visits, open(file, "w"))
if open(os.environ["WALLABY_VALIDATION_SHARDS"]).read():
    print(f"loss={sum(map(len, visits))}")
"""

WORKER = """
import json, os, socket

wire = socket.socket(socket.AF_UNIX)
wire.connect(os.environ["WALLABY_SOCKET"])
lines = wire.makefile()

def ask(**message):
    wire.sendall(json.dumps(message).encode() + b"\\n")
    return json.loads(lines.readline() or "{}")

request = ask(protocol=1)
while request:
    seen = json.load(open(request["state"])) if request["state"] else []
    while request["do"] == "train" and "stop" not in request:
        seen += [open(path).read() for path in request["shards"]]
        request |= ask(more={"can_save": True, "joins": False}, metrics={})
    if request["do"] == "train":
        json.dump(seen, open(request["next"], "w"))
    request = ask(metrics={"loss": len(seen)})
"""

RANKS = """
import json, os, sys, torch, wallaby
import torch.distributed as dist

dist.init_process_group("gloo")
torch.manual_seed(0)
net = torch.nn.parallel.DistributedDataParallel(torch.nn.Linear(3, 1))
optimizer = torch.optim.Adam(net.parameters(), float(sys.argv[1]))
file, start, order = wallaby.folder() / "state.pt", 0, []
if file.exists():
    start, order, weights, moments = torch.load(file)
    net.load_state_dict(weights)
    optimizer.load_state_dict(moments)
given = torch.load(sys.argv[2])[1] if sys.argv[2:] else []

def save():
    if dist.get_rank() == 0:
        torch.save([epoch, order, net.state_dict(), optimizer.state_dict()], file)
    dist.barrier()

def examples(path):
    x = (torch.arange(24.0) * sum(open(path, "rb").read())).sin().view(8, 3)
    return x, x.sum(1, True)

for epoch in range(start, 2):
    for paths in wallaby.visits([paths for it, paths in given if it == epoch], save=save):
        order.append([epoch, ["data/" + open(path).read() for path in paths]])
        for path in paths[dist.get_rank() :: 2]:
            x, y = examples(path)
            optimizer.zero_grad()
            (net(x) - y).square().mean().backward()
            optimizer.step()
    x, y = examples(wallaby.validation_shards(["data/val"])[0])
    if dist.get_rank() == 0:
        wallaby.report(loss=(net.module(x) - y).square().mean().item())
dist.destroy_process_group()
"""

NAMES = [f"{source}/train-{number}" for source in ("books", "web") for number in range(6)]
AS_CLASS, AS_FUNCTION = "--set=model.class=model.py:Model", "--set=model.function=train.py:train"


class Visits(Project):
    def setUp(self):
        super().setUp()
        # Python takes a script for unchanged if it is rewritten within a second, with the same size.
        self.environment["PYTHONDONTWRITEBYTECODE"] = "1"
        self.write("study.toml", STUDY)
        self.write("model.py", CLASS)
        self.write("train.py", FUNCTION)
        for name in [*NAMES, "val"]:
            self.write(f"data/{name}", name)

    def said(self, *flags):
        self.runs = getattr(self, "runs", 0) + 1
        done = self.call("run", "study.toml", "--run", f"r{self.runs}", *flags)
        return " ".join((done.stdout + done.stderr).split())

    def saved(self):
        return json.loads((self.project / f"r{self.runs}/best/files/state.json").read_text())

    def seen_by_class(self, study):
        self.wallaby("weights", study, 0, "--stored", "--out", "seen.json")
        return json.loads((self.project / "seen.json").read_text())

    def start_with_shards(self):
        """Each of three nodes has two shards of each source."""
        for name in NAMES:
            self.write(f"../disks/n{int(name[-1]) // 2}/{name}", name)
        self.start_cluster(3, lambda name: ["--data-roots", self.root / "disks" / name, "--user", os.geteuid()])
        return f"--set=data.path={self.root}/disks/n*/*/train-*"


class OnOneMachine(Visits):
    def test_a_class_saves_once_for_an_epoch_and_says_where_the_time_went(self):
        self.assertRegex(self.said(AS_CLASS, "--slots=3"), r"slot time: \d+ % training")
        study = self.json("show", "r1")
        # The checkpoint test ends the first unit early, and each epoch has a validation.
        self.assertEqual(study["units"], 5)
        time = study["slot_time"]
        self.assertAlmostEqual(time.pop("total"), sum(time.values()), 3)
        self.assertGreater(time["idle"], sum(time.values()) / 2, "one trial leaves two of three slots idle")
        seen = self.seen_by_class("r1")
        self.assertEqual([sorted(seen[:12]), sorted(seen[12:])], [NAMES, NAMES])
        self.assertNotEqual(seen[:12], seen[12:])
        self.assertTrue(all(len({name[0] for name in seen[at : at + 4]}) == 2 for at in range(0, 24, 4)), seen)
        self.wallaby("verify", "r1")

    def test_a_worker_may_ask_for_more_partitions(self):
        self.write("worker.py", WORKER)
        self.said(f"--set=model.worker={sys.executable} worker.py")
        self.assertEqual(self.json("show", "r1")["units"], 4)
        self.assertEqual(sorted(self.seen_by_class("r1")), sorted(2 * NAMES))

    def test_any_loader_gets_all_rows_of_a_visit(self):
        self.assertNotIn("warning", self.said(AS_FUNCTION, "--set=data.visits=3"))
        rows = [f"{name} {row}" for name in NAMES for row in range(5)]
        self.assertEqual(sorted(self.saved()[1]), sorted(2 * rows))
        self.wallaby("verify", "r1")

    def test_a_loader_that_reads_ahead_gets_all_rows(self):
        for loop in (
            "for row in shuffled(rows(wallaby.shards(save=save))):\n            seen.append(row)",
            "for batch in batches(rows(wallaby.shards(save=save))):\n            seen += batch",
        ):
            self.write("train.py", FUNCTION.replace(LOOP, loop))
            self.said(AS_FUNCTION)
            self.assertEqual(self.json("best", f"r{self.runs}")["metrics"], {"loss": 120})

    def test_a_break_at_a_step_limit_ends_the_trial_with_its_report(self):
        loop = (
            "for path in wallaby.shards(save=save):\n            seen.append(1)\n"
            "            if len(seen) == 15:\n                break"
        )
        self.write("train.py", FUNCTION.replace(LOOP, loop) + "        if len(seen) == 15:\n            break\n")
        self.assertNotIn("warning", self.said(AS_FUNCTION, "--set=budget.epochs=5"))
        best = self.json("best", "r1")
        self.assertEqual((best["epoch"], best["metrics"], len(self.saved()[1])), (2, {"loss": 15}, 15))

    def test_a_function_is_imported_once_for_each_gpu(self):
        note = 'print(os.environ["CUDA_VISIBLE_DEVICES"], file=open("imports", "a"), flush=True)\n'
        self.write("train.py", FUNCTION + note)
        self.environment["CUDA_VISIBLE_DEVICES"] = "0,1"
        self.said(AS_FUNCTION, "--set=search.space.rate=[1, 2, 3]", "--set=resources.gpus=1", "--slots=2")
        self.assertEqual([it["objective"] for it in self.json("trials", "r1")], [120] * 3)
        imports = (self.project / "imports").read_text().split()
        self.assertEqual([imports.count("0"), imports.count("1")], [1, 1])

    def test_a_link_in_the_folder_stays_a_link(self):
        link = '    link = wallaby.folder() / "last"\n    assert link.is_symlink() == file.exists()\n'
        link += '    link.is_symlink() or [link.symlink_to(file), link.with_name("out").symlink_to(os.getcwd())]\n'
        self.write("train.py", FUNCTION.replace("    save = ", link + "    save = "))
        self.assertIn("loss 120", self.said(AS_FUNCTION))
        self.assertEqual(os.readlink(self.project / "r1/best/files/last"), "state.json")
        self.assertEqual(sorted(os.listdir(self.project / "r1/best/files")), ["last", "state.json"])

    def test_a_command_is_run_for_each_visit(self):
        self.write("visit.py", COMMAND)
        command = f"--set=model.command={sys.executable} visit.py {{shards}} # {{rate}}"
        self.assertNotIn("warning", self.said(command, "--set=data.visits=3"))
        visits = self.saved()
        self.assertEqual([len(visit) for visit in visits], [4] * 6)
        self.assertEqual([sorted(sum(visits[at : at + 3], [])) for at in (0, 3)], [NAMES, NAMES])
        self.wallaby("verify", "r1")
        for old, new, expected in [
            ('json.dump(visits, open(file, "w"))', "", "exited without saving"),
            ("os.path.exists(file)", "False", "did not read state.json"),
        ]:
            self.write("visit.py", COMMAND.replace(old, new))
            self.assertIn(expected, self.said(command))

    def test_the_default_validation_is_capped_in_bytes(self):
        self.write("study.toml", STUDY.replace(', validation = "data/val"', ""))
        self.said(AS_CLASS)
        self.assertEqual(json.loads((self.project / "r1/study.json").read_text())["data"]["validation_max"], "1GB")
        for cap, expected in [(1000, "10 training shards"), (14, "11 training shards"), (1, "11 training shards")]:
            self.assertIn(
                expected, self.wallaby("check", "study.toml", AS_CLASS, f"--set=data.validation_max={cap}")
            )

    def test_check_gives_the_hops_and_when_to_copy_instead(self):
        checked = self.json("check", "study.toml", AS_CLASS)
        data_bytes = sum(map(len, NAMES))
        self.assertEqual((checked["hops_per_epoch"], checked["break_even_bytes"]), (4, 3 * data_bytes // 8))
        self.assertIn("so copying the shards is quicker", self.wallaby("check", "study.toml", AS_CLASS, "--trial"))
        without_visits = self.wallaby("check", "study.toml", AS_CLASS, "--set=data.partitions=12")
        self.assertIn("up to 12 hops per epoch", without_visits)


class OnACluster(Visits):
    def test_a_trial_comes_to_each_node_once_also_with_a_kill(self):
        flags = [self.start_with_shards(), AS_CLASS, "--set=model.seconds=0.1", "--set=budget.epochs=3"]
        self.wallaby("submit", "study.toml", *flags, "--name", "undisturbed")
        self.wallaby("submit", "study.toml", *flags)
        self.wait_for(lambda: self.json("status", "s")["units_done"] >= 3, interval=0.2)
        self.nodes["n1"].kill()
        self.nodes["n1"].wait()
        self.start_node("n1")
        self.end_of("undisturbed"), self.end_of("s")
        self.assertEqual(self.states("s"), self.states("undisturbed"))
        nodes = [int(name[-1]) // 2 for name in self.seen_by_class("s")]
        self.assertEqual([len(set(nodes[at : at + 4])) for at in range(0, 36, 4)], [1] * 9)
        self.assertTrue(self.json("submit", "study.toml", *flags)["existed"])

    def test_a_loader_that_reads_ahead_is_refused_where_it_would_lose_rows(self):
        path = self.start_with_shards()
        self.write("train.py", READERS)
        refused = ["shuffled", "batches", "whole", "nexts", "zipped", "array", "text", "filled", "keyed", "thread"]
        right = ["plain", "chained", "one_by_one"]
        flags = [path, AS_FUNCTION, f"--set=search.space.rate={json.dumps(right + refused)}"]
        self.wallaby("submit", "study.toml", *flags, "--set=budget.epochs=1")
        self.assertNotIn("differs", self.call("wait", "s").stderr)
        trials = self.json("trials", "s")
        objectives = {(right + refused)[it["trial"]]: it["objective"] for it in trials}
        self.assertEqual(objectives, {**dict.fromkeys(right, 60), **dict.fromkeys(refused)})
        for trial in range(len(right), len(trials)):
            self.assertIn("wallaby.visits", self.wallaby("logs", "s", trial))

    def test_a_while_loop_is_refused_if_it_trains_after_it_has_asked_for_the_next_shard(self):
        path = self.start_with_shards()
        start = "shards = iter(wallaby.shards(save=save))\n        path = next(shards)\n        while path:\n"
        for name, body in [
            ("ahead", "current, path = path, next(shards, None); seen += rows([current])"),
            ("after", "seen += rows([path]); path = next(shards, None)"),
        ]:
            self.write("train.py", FUNCTION.replace(LOOP, f"{start}            {body}"))
            self.wallaby("submit", "study.toml", path, AS_FUNCTION, "--name", name)
        self.assertIn("reads ahead", self.refusal("wait", "ahead"))
        self.assertIn("cannot tell", self.call("wait", "after").stderr)
        self.assertEqual(self.json("best", "after")["metrics"], {"loss": 120})


@unittest.skipUnless(importlib.util.find_spec("torch"), "PyTorch is not here")
class WithTorchrun(Visits):
    def test_two_ranks_equal_their_plain_run(self):
        self.write("ranks.py", RANKS)
        launcher = [sys.executable, "-m", "torch.distributed.run", "--nproc-per-node=2", "--master-addr=127.0.0.1"]
        command = f"--set=model.command={' '.join(launcher)} --master-port=$MASTER_PORT ranks.py {{rate}}"
        self.assertNotIn("warning", self.said(command, "--set=data.visits=2"))
        plain = [*launcher, f"--master-port={free_port()}", "ranks.py", "0.1", "r1/best/files/state.pt"]
        printed = subprocess.check_output(plain, cwd=self.project, env=self.environment, text=True)
        self.assertEqual(json.loads(printed.splitlines()[-1]), self.json("best", "r1")["metrics"])
