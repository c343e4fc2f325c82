"""Machines that never come back: runs and clusters continue from their mirror, and lose no log."""

import csv
import json
import pathlib
import shutil
import signal
import subprocess
import sys
import time

from accounts import python_for_other_accounts
from projects import Project, stored_bytes
from servers import free_ports

from wallaby.process import program

# It waits in its third epoch until the file `go` exists, and saves on SIGTERM.
TRAIN = """
import os, pathlib, signal, sys, time, wallaby

notes, model, stopping = pathlib.Path(sys.argv[1]), wallaby.folder() / "model", []
signal.signal(signal.SIGTERM, lambda *_: stopping.append(1))
step = int(model.read_bytes()[:2]) if model.exists() else 0
print(step, file=open(notes / "starts", "a"))
while step < 40 and not stopping:
    step += 1
    print("took step", step, flush=True)
    while step == 25 and not stopping and not (notes / "go").exists():
        (notes / "halted").touch()
        time.sleep(0.02)
    if step % 10 == 0 or stopping:
        model.write_bytes(b"%2d" % step + os.urandom(1_000_000))
    if step % 10 == 0:
        wallaby.report(loss=-step, step=step)
"""
CALL = """
import sys, wallaby

def train(config):
    exec(open("train.py").read(), {})

settings = {"model.resumes": "latest", "run.mirror": %r}
wallaby.run(train, space={"x": [1]}, metric="loss", epochs=4, settings=settings)
"""
RUN = ("run", "study.toml", "--plain")


class Spot(Project):
    def setUp(self):
        super().setUp()
        self.notes, self.python = self.root / "notes", python_for_other_accounts() or sys.executable
        self.notes.mkdir()
        self.notes.chmod(0o777)
        self.write("train.py", TRAIN)
        self.use(str(self.root / "mirror"))

    def use(self, mirror):
        self.mirror = mirror
        model = f'model = {{ command = "{self.python} train.py {self.notes}", resumes = "latest" }}'
        rest = 'objective.metric = "loss"\nbudget = { trials = 1, epochs = 4 }'
        self.write("study.toml", f'{model}\n{rest}\nrun.mirror = "{mirror}"')

    def spawn(self, *command):
        with open(self.root / "spawned.log", "a") as log:
            process = subprocess.Popen(command, cwd=self.project, env=self.environment, stdout=log, stderr=log)
        self.addCleanup(process.wait)
        self.addCleanup(process.kill)
        return process

    def halted(self, *command):
        run = self.spawn(*command or (program(), *RUN))
        self.wait_for((self.notes / "halted").exists)
        return run

    def lose_disk(self, run, number=signal.SIGTERM):
        run.send_signal(number)
        run.wait(120)
        (self.project / "runs").rename(self.root / "old")
        (self.notes / "go").touch()

    def await_mirrored_halt(self):
        """Waits for the last line before the halt, and for the commits of that pass and the next."""
        grep = ["grep", "-rqs", "took step 25", self.mirror]
        self.wait_for(lambda: subprocess.call(grep) == 0)
        heads, seen = lambda: {it.stem for it in self.root.glob("mirror/**/heads/*")}, set()
        before = heads()
        self.wait_for(lambda: seen.update(heads() - before) or len(seen) > 2)

    def submit(self, count, *flags):
        self.start_cluster(count, lambda name: flags, python=self.python)
        self.wallaby("submit", "study.toml")
        self.wait_for((self.notes / "halted").exists)

    def destroy(self, names, number=signal.SIGKILL):
        for name in names:
            self.nodes[name].send_signal(number)
        for name in names:
            self.nodes[name].wait(120)
            shutil.rmtree(self.root / name)

    def replace_all(self, number):
        waiting = self.spawn(program(), "wait", "study")
        self.destroy(self.nodes, number)
        (self.notes / "go").touch()
        for name in self.addresses:
            self.start_node(name)
        self.assertEqual(waiting.wait(240), 0, [it.read_text() for it in self.root.glob("*.log")])

    def check(self, starts, study="runs/study-1"):
        self.assertEqual((self.notes / "starts").read_text().split(), starts.split())
        log = self.wallaby("logs", study, 0)
        self.assertEqual([it for it in range(1, 41) if f"took step {it}\n" not in log], [])
        if study == "study":
            self.wallaby("fetch", study, study)
        rows = csv.DictReader((self.project / study / "metrics.csv").read_text().splitlines())
        self.assertEqual([float(row["loss"]) for row in rows], [-10, -20, -30, -40])
        self.assertEqual((self.project / study / "best/files/model").read_bytes()[:2], b"40")


class LocalRun(Spot):
    def test_sigterm_repairs_and_flushes_the_mirror_and_an_old_disk_does_not_overwrite_it(self):
        run = self.halted()
        self.wait_for(lambda: [it.write_text("cut") for it in self.root.glob("mirror/*/objects/*-1")])
        self.lose_disk(run)
        self.wallaby(*RUN)
        self.check("0 25")
        self.assertLess(stored_bytes(self.mirror), 1_100_000)
        self.assertIn("records that are not here", self.refusal("resume", self.root / "old/study-1"))
        shutil.rmtree(self.project / "runs")
        (self.notes / "starts").write_text("")
        self.wallaby(*RUN)
        self.check("")

    def test_a_second_writer_fails_until_the_first_is_killed(self):
        run = self.halted()
        self.await_mirrored_halt()
        self.assertIn("is writing to it", self.refusal(*RUN, "--dir", "elsewhere"))
        self.lose_disk(run, signal.SIGKILL)
        self.wallaby(*RUN)
        self.check("0 20")

    def test_a_python_script_continues(self):
        command = (sys.executable, self.write("call.py", CALL % self.mirror), self.notes)
        self.lose_disk(self.halted(*command))
        self.assertEqual(self.spawn(*command).wait(120), 0, (self.root / "spawned.log").read_text())
        self.check("0 25", next(self.project.glob("runs/*/run.json")).parent)

    def test_a_mirror_of_format_1_is_restored(self):
        # It is the study file in the archive, after `wallaby run`.
        fixture = pathlib.Path(__file__).parents[2] / "tests/fixtures/mirror-1.tar.gz"
        subprocess.run(["tar", "xzf", fixture], cwd=self.project, check=True)
        self.assertIn("restored it as of 2027", self.call("run", "s.toml").stderr)
        self.assertEqual([row["loss"] for row in self.json("trials", "runs/s-1")], [1, 2])
        self.assertEqual((self.project / "runs/s-1/best/files/model").stat().st_size, 17_000_000)
        self.assertIn("loss: 2", self.wallaby("logs", "runs/s-1", 0) + self.wallaby("logs", "runs/s-1", 1))

    def test_a_failing_store_delays_only_the_mirror(self):
        blocker = self.write("../mirror/study-1/objects", "")
        self.use(str(self.root / "first"))
        run = self.halted()
        run.terminate()
        run.wait(120)
        self.use(str(self.root / "mirror"))
        run = self.spawn(program(), *RUN)
        self.wait_for(lambda: "-40" in (self.project / "runs/study-1/metrics.csv").read_text())
        blocker.unlink()
        self.assertEqual(run.wait(120), 0)
        shutil.rmtree(self.project / "runs")
        self.wallaby(*RUN)
        self.check("0 25")


class Cluster(Spot):
    def test_all_nodes_are_replaced_with_notice(self):
        self.submit(3, "--mirror", self.mirror)
        self.assertIn("leaves 2 slots idle: no new trial is left", self.wallaby("status"))
        self.replace_all(signal.SIGTERM)
        self.check("0 25", "study")
        self.wait_for(lambda: " s behind" in self.wallaby("status"))
        self.wallaby("delete", "study", "--yes")
        self.wait_for(lambda: stored_bytes(self.mirror) < 100_000)

    def test_all_nodes_are_replaced_without_notice(self):
        self.submit(3, "--mirror", self.mirror)
        self.await_mirrored_halt()
        self.replace_all(signal.SIGKILL)
        self.check("0 20", "study")

    def test_the_old_disk_of_an_only_voter_does_not_revive_its_cluster(self):
        self.submit(1, "--mirror", self.mirror)
        ((name, node),) = self.nodes.items()
        node.terminate()
        node.wait(120)
        shutil.copytree(self.root / name, self.root / "old", symlinks=True)
        self.replace_all(signal.SIGKILL)
        self.destroy([name], signal.SIGTERM)
        (self.root / "old").rename(self.root / name)
        self.start_node(name)
        self.wallaby("wait", "study")
        self.check("0 25", "study")

    def test_votes_and_logs_outlive_all_seeds_and_members_find_each_other_after_a_restart(self):
        (self.notes / "go").touch()
        (self.notes / "halted").touch()
        self.submit(3)
        self.end_of("study")
        seeds, spares = list(self.nodes), {f"spare{it}": f"127.0.0.1:{it}" for it in free_ports(3)}
        self.addresses.update(spares)
        for name in spares:
            self.start_node(name)
        self.wait_for(lambda: len(self.json("nodes")) == 6)
        for name in seeds:
            self.wait_for(self.is_redundant, interval=1)
            self.destroy([name])
        self.wait_for(self.is_redundant, interval=1)
        for name in spares:
            self.nodes[name].kill()
        for name in spares:
            self.nodes[name].wait()
            self.start_node(name)
        self.wallaby("wait", "study")
        self.wait_for(self.is_redundant, interval=1)
        self.check("0", "study")

    def test_a_study_that_has_left_memory_is_read_and_extended(self):
        self.start_cluster(3, lambda name: [], python=self.python)
        study = 'model.command = "echo loss: {x}"\nsearch.space.x = { low = 0.0, high = 1.0 }\nbudget.trials = 3'
        self.wallaby("submit", self.write("s.toml", study + '\nobjective.metric = "loss"'))
        status, trials = self.end_of("s"), self.json("trials", "s")
        time.sleep(55)
        self.assertEqual(self.json("status", "s")["best"], status["best"])
        self.assertEqual(self.json("trials", "s"), trials)
        self.wallaby("extend", "s", "--trials", 5)
        self.wallaby("wait", "s")
        self.destroy([it["name"] for it in self.json("nodes") if it["role"] == "leader"])
        self.wallaby("wait", "s")
        self.assertEqual(len(self.json("trials", "s")), 5)

    def is_redundant(self):
        up = [name for name, node in self.nodes.items() if node.poll() is None]
        logs = [it for it in self.root.glob("*/logs/**/trial-0.txt") if "step 40" in it.read_text()]
        members = json.loads(self.call("members", "--json").stdout or "{}").get("members", [])
        voters = [it["name"] in up for it in members if it["role"] in ("leader", "voter")]
        return voters == [True] * 3 and len(logs) >= 2 and (self.json("status", "study")["intact_copies"] or 0) > 1

    def test_a_node_that_is_no_seed_starts_no_cluster_of_its_own(self):
        self.wallaby("cluster", "init", "one")
        seed, own = (f"127.0.0.1:{it}" for it in free_ports(2))
        self.spawn(program(), "node", "--config", "one/cluster.toml", "--seeds", seed, "--listen", own)
        self.wait_for(lambda: "add this node to cluster.seeds" in (self.root / "spawned.log").read_text())
