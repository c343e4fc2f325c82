"""A project folder with a study file, and clusters of real nodes on loopback."""

import contextlib
import glob
import json
import os
import pathlib
import subprocess
import sys
import tempfile
import textwrap
import time
import unittest

from servers import free_ports

from wallaby.process import program


class Project(unittest.TestCase):
    #: What comes before each command, to run it with other privileges.
    launcher = ()

    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.addCleanup(wait_for_watchdogs, folder.name)
        self.root = pathlib.Path(folder.name)
        # Nodes that run as root start user code under other accounts.
        self.root.chmod(0o755)
        self.project = self.root / "project"
        self.project.mkdir()
        self.environment = {**os.environ, "WALLABY_PYTHON": sys.executable, "XDG_CACHE_HOME": f"{self.root}/cache"}
        self.nodes = {}

    def write(self, name, text):
        path = self.project / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(textwrap.dedent(text))
        return path

    def share(self, *names):
        """Makes these files links to places outside the project, so that all trials and the test share them."""
        (self.root / "shared").mkdir(exist_ok=True)
        for name in names:
            (self.project / name).symlink_to(self.root / "shared" / name)

    def call(self, *arguments):
        command = [*self.launcher, program(), *map(str, arguments)]
        options = {"capture_output": True, "text": True, "timeout": 540}
        return subprocess.run(command, cwd=self.project, env=self.environment, **options)

    def wallaby(self, *arguments):
        done = self.call(*arguments)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout

    def refusal(self, *arguments):
        done = self.call(*arguments)
        self.assertNotEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def json(self, *arguments):
        return json.loads(self.wallaby(*arguments, "--json"))

    def wait_for(self, condition, seconds=120, interval=0.05):
        deadline = time.monotonic() + seconds
        while not (found := condition()):
            self.assertLess(time.monotonic(), deadline, [it.read_text() for it in self.root.glob("*.log")])
            time.sleep(interval)
        return found

    def start_cluster(self, count, flags, python=sys.executable, slots=1):
        self.wallaby("cluster", "init", self.root / "cluster")
        self.addresses = {f"n{at}": f"127.0.0.1:{port}" for at, port in enumerate(free_ports(count))}
        self.environment["WALLABY_CLUSTER"] = f"{self.root}/cluster/cluster.toml"
        self.environment["WALLABY_CLUSTER_SEEDS"] = ",".join(self.addresses.values())
        self.flags = lambda name: ["--python", python, *flags(name)]
        for name in self.addresses:
            self.start_node(name, slots)
        self.wait_for(lambda: all("takes part" in (self.root / f"{it}.log").read_text() for it in self.nodes))

    def start_node(self, name, slots=1):
        own = ["--name", name, "--listen", self.addresses[name], "--data", self.root / name, "--slots", slots]
        own += ["--voters", min(3, len(self.addresses)), "--cache", self.root / "node-cache", *self.flags(name)]
        with open(self.root / f"{name}.log", "a") as log:
            command = [program(), "node", *map(str, own)]
            node = self.nodes[name] = subprocess.Popen(command, env=self.environment, stdout=log, stderr=log)
        self.addCleanup(node.wait)
        self.addCleanup(node.kill)

    def end_of(self, study):
        # Each poll is a process, which competes with the nodes for the CPU.
        return self.wait_for(lambda: (it := self.json("status", study))["phase"] == "ended" and it, 600, 0.5)

    def states(self, study):
        """The hash of each trial's last checkpoint."""
        return {row["trial"]: row["state"] for row in self.json("trials", study)}


def wait_for_watchdogs(folder):
    """The watchdogs of a killed Wallaby still write to its trials' folders. Only Linux shows them."""

    def watches(environment):
        with contextlib.suppress(OSError):
            return f"OPEN_FILES={folder}/".encode() in pathlib.Path(environment).read_bytes()

    deadline = time.monotonic() + 30
    while any(map(watches, glob.glob("/proc/[0-9]*/environ"))) and time.monotonic() < deadline:
        time.sleep(0.05)


def stored_bytes(folder):
    """Without links, and without the temporary files of a running node."""
    total = 0
    for parent, _, names in os.walk(folder):
        for path in (pathlib.Path(parent, name) for name in names):
            with contextlib.suppress(FileNotFoundError):
                total += 0 if path.is_symlink() or ".unfinished" in str(path) else path.stat().st_size
    return total
