"""What the tests of Slurm, Ray, Spark and Kubernetes share. `.ci/full engines` runs them without a route out."""

import contextlib
import os
import pathlib
import random
import re
import signal
import subprocess
import sys

from projects import Project

ROOT = pathlib.Path(__file__).parents[3]

# Long enough for a kill, and resumable: `trained` has a line for each epoch that any process has run.
TRAIN = """
import os
import time

import wallaby


def objective(config):
    weight = wallaby.folder() / "weight"
    for epoch in range(wallaby.context().epoch, 6):
        time.sleep(float(os.environ.get("PAUSE", 0)))
        weight.write_text(str((float(weight.read_text()) if epoch else 1) * config["x"]))
        with open(os.environ["TRAINED"], "a") as trained:
            print(wallaby.context().trial, epoch, file=trained)
        wallaby.report(loss=float(weight.read_text()))
"""


def block(page, language, at=0):
    """A code block of a page of the manual."""
    return re.findall(rf"```{language}\n(.*?)```", (ROOT / "docs/guides" / page).read_text(), re.DOTALL)[at]


def processes():
    """The id, command line and environment of every process."""
    for folder in pathlib.Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            words, variables = ((folder / it).read_text(errors="replace") for it in ("cmdline", "environ"))
            yield int(folder.name), words.split("\0"), variables


class Engine(Project):
    def setUp(self):
        super().setUp()
        routes = subprocess.check_output(["ip", "route", "show", "default"], text=True)
        self.assertEqual(routes, "", "these tests need a network namespace without a route out")
        (self.root / "tmp").mkdir()
        self.environment.update(TMPDIR=f"{self.root}/tmp", TRAINED=f"{self.root}/trained", MARK=str(self.root))
        noise = random.Random(0).random
        rows = ((noise(), noise()) for _ in range(10_000))
        self.write("table.csv", "a,b,label\n" + "".join(f"{a},{b},{'up' if a > b else 'down'}\n" for a, b in rows))

    def start(self, *command, name, **variables):
        """A process whose output is in NAME.log."""
        with open(self.root / f"{name}.log", "a") as log:
            options = {"cwd": self.project, "env": {**self.environment, **variables}, "stdout": log, "stderr": log}
            process = subprocess.Popen([*map(str, command)], start_new_session=True, **options)
        self.addCleanup(self.end, process)
        return process

    def end(self, process):
        for number in (signal.SIGTERM, signal.SIGKILL):
            with contextlib.suppress(ProcessLookupError, subprocess.TimeoutExpired):
                os.killpg(process.pid, number)
                process.wait(15)
        process.wait()

    def log(self, name):
        return (self.root / f"{name}.log").read_text()

    def script(self, text, name="script", **variables):
        return self.start(sys.executable, "-u", self.write(f"{name}.py", text), name=name, **variables)

    def finish(self, process, name="script", code=0):
        self.assertEqual(process.wait(300), code, self.log(name))
        return self.log(name)

    def of_wallaby(self):
        """This test's keepers, nodes and trials."""
        own = (it for it in processes() if f"MARK={self.root}\0" in it[2])
        is_ours = re.compile(r"wallaby\.keeper|wallaby node|wallaby/worker\.py").search
        return [(pid, words) for pid, words, _ in own if is_ours(" ".join(words))]

    def assert_nothing_is_left(self):
        self.wait_for(lambda: not self.of_wallaby(), 5)
        self.assertEqual(list(self.root.glob("tmp/wallaby-*/data")), [])

    def assert_secret_is_hidden(self, cluster, *folders):
        secret = (cluster / "cluster.secret").read_text()
        self.assertEqual(
            [words for _, words, variables in processes() if secret in "".join(words) + variables], []
        )
        for path in (path for folder in (self.root, *folders) for path in folder.rglob("*")):
            with contextlib.suppress(FileNotFoundError):
                if path.is_file() and secret.encode() in path.read_bytes():
                    self.assertIn(path.name, ("cluster.secret", "secret"), path)
                    self.assertEqual(path.stat().st_mode & 0o077, 0)

    def trained(self):
        path = self.root / "trained"
        return path.read_text().splitlines() if path.exists() else []

    def assert_equals_a_local_run(self, run, *flags):
        self.environment["TRAINED"] = os.devnull
        self.wallaby("run", run / "study.json", "--run", self.root / "local", "--quiet", *flags)
        self.assertEqual(self.wallaby("hashes", run), self.wallaby("hashes", self.root / "local"))
        subprocess.run(["rm", "-r", self.root / "local"], check=True)
