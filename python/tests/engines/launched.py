"""The tests that Ray and Spark have in common."""

import json
import signal
import textwrap
import time

from engines import ROOT, TRAIN, block

# Seconds until a script trains: the engine's own start, and then a cluster's timeout of 120 s.
START_SECONDS = 400

FUNCTION = """
import sys
import time

import train

OTHER_WORK
began = time.monotonic()
with CLUSTER as cluster:
    print("ready after", time.monotonic() - began)
    OTHER_WORK
    search = {"space": {"x": dict(low=0.5, high=1.5)}, "metric": "loss", "settings": {"model.resumes": True}}
    study = wallaby.run(train.objective, trials=6, epochs=6, cluster=cluster, **search)
    if len(sys.argv) > 1:
        raise LookupError("of the user")
print("run", study.path, study.best.value)
"""

CLASS = """
import pyarrow.parquet


class Count:
    def build(self, config, data):
        self.rows = 0

    def train(self, rows):
        self.rows += sum(pyarrow.parquet.read_metadata(path).num_rows for path in rows.paths)

    def validate(self, rows):
        return {"loss": self.rows + sum(pyarrow.parquet.read_metadata(path).num_rows for path in rows.paths)}

    def save(self, path):
        open(path, "w").write(str(self.rows))

    def load(self, path):
        self.rows = int(open(path).read())


with CLUSTER as cluster:
    study = wallaby.run(Count, data=TABLE, trials=1, epochs=1, cluster=cluster)
print("rows", study.best.value)
"""


class Launched:
    """A subclass has the engine's name, its pieces of the scripts, and `kill_a_worker`."""

    def program(self, text, cluster=None):
        text = text.replace("CLUSTER", cluster or self.cluster).replace("TABLE", self.table)
        return textwrap.dedent(self.prelude) + text.replace("OTHER_WORK", self.other_work)

    def run_folder(self):
        (run,) = self.project.glob(f"runs/*-{self.engine}")
        return run

    def progress(self):
        done = self.call("status", "--json", "--cluster", f"runs/{self.engine}-cluster")
        return max([it["done"] for it in json.loads(done.stdout or "[]")], default=0)

    def wait_for_progress(self, script):
        self.wait_for(lambda: self.progress() > 0.1 or script.poll() is not None or time.sleep(0.5), START_SECONDS)
        self.assertIsNone(script.poll(), self.log("script"))

    def test_the_manuals_example_has_the_hashes_of_a_local_run_although_a_worker_is_killed(self):
        script = self.script(block(f"{self.engine}.md", "python") + self.checks, WALLABY_FAULTS="delay:150")
        self.wait_for_progress(script)
        self.assert_secret_is_hidden(self.project / f"runs/{self.engine}-cluster")
        nodes = {
            it["pid"]
            for it in self.json("nodes", "--cluster", f"runs/{self.engine}-cluster")
            if it["state"] == "alive"
        }
        self.kill_a_worker()
        self.wait_for(lambda: nodes - {pid for pid, _ in self.of_wallaby()})
        self.assertLess(0, self.progress())
        self.assertLess(self.progress(), 1)
        self.finish(script)
        self.assert_nothing_is_left()
        self.assert_equals_a_local_run(self.run_folder())

    def test_ctrl_c_an_exception_and_a_kill_leave_nothing_running_and_the_script_resumes(self):
        self.write("train.py", TRAIN)
        for number in (signal.SIGINT, signal.SIGKILL):
            script, epochs = self.script(self.program(FUNCTION)), len(self.trained()) + 6
            self.wait_for(lambda epochs=epochs: len(self.trained()) >= epochs, START_SECONDS)
            script.send_signal(number)
            script.wait(60)
            self.wait_for(lambda: not self.of_wallaby(), 5 if number == signal.SIGINT else 60)
        failing = self.start(self.python, self.project / "script.py", "fail", name="script")
        self.assertIn("LookupError: of the user", self.finish(failing, code=1))
        self.assert_nothing_is_left()
        self.assertLessEqual(len(self.trained()), 36 + 2 * 6)
        print([line for line in self.log("script").splitlines() if "ready after" in line])
        self.assertEqual(len(self.json("trials", self.run_folder())), 6)
        self.environment["PAUSE"] = "0"
        self.assert_equals_a_local_run(self.run_folder())

    def run_cerebro_example(self, name, *arguments, local=()):
        """Returns the best trial of a run with a kill, which has the hashes of a run with the flags `local`."""
        path = self.write(f"{name}.py", (ROOT / f"examples/cerebro/{name}.py").read_text())
        script = self.start(self.python, "-u", path, *arguments, name="script", KERAS_BACKEND="tensorflow")
        self.wait_for_progress(script)
        self.kill_a_worker()
        self.assertEqual(script.wait(900), 0, self.log("script"))
        self.environment["KERAS_BACKEND"] = "tensorflow"
        self.assert_equals_a_local_run(self.run_folder(), *local)
        print(self.wallaby("hashes", self.run_folder()), self.log("script")[-700:])
        return self.json("best", self.run_folder())

    def test_a_class_gets_every_row_as_shards(self):
        self.assertIn("rows 10000.0", self.finish(self.script(self.program(CLASS))))

    def test_too_few_resources_and_a_missing_package_are_named(self):
        for cluster, words in (
            (self.too_large, "nodes have joined within the timeout"),
            (self.bare, "install wallaby-hpo"),
        ):
            script = self.script(self.program("with CLUSTER:\n    pass\n", cluster))
            self.assertIn(words, self.finish(script, code=1))
            self.assert_nothing_is_left()
