"""A study whose code exists only in a Python process: nothing else runs it, or advises to."""

import json
import pathlib
import shutil
import signal
import subprocess
import sys
import unittest
import urllib.error
import urllib.request

from projects import Project

import wallaby
from wallaby.process import program

UNUSABLE_RUN_FOLDER = 6

# Trial 0 fails until the file `fixed` exists, and trial 2 waits for the file `go`. An open file cannot be stored.
FUNCTION = """
import os, pathlib, sys, time, wallaby

log = open(os.devnull, "w")

def objective(trial):
    x = trial.suggest_float("x", -5, 5)
    print(x, file=log)
    pathlib.Path(f"began-{trial.number}").touch()
    if trial.number == 0 and not os.path.exists("fixed"):
        raise ValueError("not fixed")
    while trial.number == 2 and not os.path.exists("go"):
        time.sleep(0.05)
    return x * x

study = wallaby.run(objective, trials=int(sys.argv[1]), slots=1, sampler="random")
if "retry" in sys.argv:
    study.retry()
"""

# With `local`, the class uses an open file, so its source cannot be copied.
CLASS = """
import pathlib, sys, wallaby

log = open("log.txt", "a") if "local" in sys.argv else None

class Model:
    def build(self, config, data):
        self.steps = 0
        print("built", file=log)
    def train(self, rows):
        self.steps += 1
    def validate(self, rows):
        return {"loss": 1 / self.steps, "samples": 1}
    def save(self, path):
        pathlib.Path(path).write_text(str(self.steps))
    def load(self, path):
        self.steps = int(pathlib.Path(path).read_text())

settings = {"data.format": "files", "data.validation": "shards/b"}
wallaby.run(Model, data="shards/a", space={"x": [1]}, trials=1, epochs=int(sys.argv[1]), settings=settings)
"""


@unittest.skipUnless(sys.platform == "linux", "trials are forks of the caller only on Linux")
class PythonHost(Project):
    def setUp(self) -> None:
        super().setUp()
        self.share("began-2", "go")

    def start_script(self, *arguments: object) -> "subprocess.Popen[bytes]":
        with open(self.root / "script.log", "w") as log:
            command = [sys.executable, "script.py", *map(str, arguments)]
            script = subprocess.Popen(command, cwd=self.project, env=self.environment, stderr=log)
        self.addCleanup(script.wait)
        self.addCleanup(script.kill)
        return script

    def run_script(self, *arguments: object) -> None:
        self.assertEqual(self.start_script(*arguments).wait(240), 0, self.printed())

    def printed(self) -> str:
        return (self.root / "script.log").read_text()

    def run_folder(self) -> pathlib.Path:
        (about,) = self.project.glob("runs/*/run.json")
        return about.parent

    def ends(self) -> list[str]:
        rows = sorted(self.json("trials", self.run_folder()), key=lambda row: row["trial"])
        return [row["end"] for row in rows]

    def start_function(self) -> "subprocess.Popen[bytes]":
        """Returns while trial 2 of 6 is waiting."""
        self.write("script.py", FUNCTION)
        script = self.start_script(6)
        self.wait_for((self.project / "began-2").exists)
        return script

    def interrupt_function(self) -> pathlib.Path:
        script = self.start_function()
        script.send_signal(signal.SIGINT)
        self.wait_for(lambda: "pausing" in self.printed())
        self.write("go", "")
        script.wait(240)
        return self.run_folder()

    def stored_files(self) -> dict[pathlib.Path, bytes]:
        files = (path for path in self.project.glob("runs/**/*") if path.is_file())
        return {path: path.read_bytes() for path in files}

    def assert_rejected(self, remedy: str, *commands: list[object]) -> None:
        before = self.stored_files()
        for command in commands:
            done = self.call(*command)
            self.assertEqual(done.returncode, UNUSABLE_RUN_FOLDER, (command, done.stderr))
            self.assertIn(remedy, done.stderr, command)
            self.assertTrue(self.stored_files() == before, command)

    def test_commands_change_nothing_after_ctrl_c_and_the_same_call_continues(self) -> None:
        run = self.interrupt_function()
        self.assertIn("repeating the `wallaby.run` call resumes it", self.printed())
        self.assertIn("the command line cannot resume it: objective uses log", self.printed())
        self.assertNotRegex(self.printed() + self.wallaby("show", run), "wallaby (resume|retry|extend)")
        self.assert_rejected(
            "repeat that call",
            ["resume", run],
            ["extend", run, "--trials", "+3"],
            ["retry", run],
            ["run", f"{run}.study/study.json", "--run", run],
            ["run", f"{run}.study/study.json", "--run", run, "--ensure"],
            ["run", run / "study.json"],
        )
        for command in (["verify", run], ["verify", run, "--trial", 1]):
            self.assertIn("cannot be retrained", self.refusal(*command))
        self.wallaby("weights", run, 1, "--files", self.root / "stored")

        queued = self.call("enqueue", run, "x=0.5")
        self.assertIn("repeating the `wallaby.run` call", queued.stderr)
        self.assertEqual(queued.returncode, 0)

        shutil.rmtree(f"{run}.study")
        self.assert_rejected("repeat the Python call", ["resume", run])

        wallaby.Study(run).enqueue(x=0.25)
        self.write("fixed", "")
        self.run_script(8, "retry")
        self.assertEqual(self.ends(), ["completed"] * 8)
        self.assertLessEqual({0.25, 0.5}, {row["config.x"] for row in self.json("trials", run)})
        # An ended study runs no trial.
        self.wallaby("resume", run)

    def test_the_rest_api_changes_nothing(self) -> None:
        run = self.interrupt_function()
        options = {"cwd": self.project, "env": self.environment, "stdout": subprocess.PIPE, "text": True}
        server = subprocess.Popen([program(), "ui", "--no-open"], **options)
        self.addCleanup(server.communicate)
        self.addCleanup(server.kill)
        address, token = server.stdout.readline().strip().split("/?token=")
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
        before = self.stored_files()
        bodies = {"resume": {}, "extend": {"trials": "+3"}, "retry": {}}
        for operation, body in bodies.items():
            url = f"{address}/api/v1/studies/{run.name}/{operation}"
            with self.assertRaises(urllib.error.HTTPError, msg=operation) as caught:
                urllib.request.urlopen(
                    urllib.request.Request(url, json.dumps(body).encode(), headers), timeout=120
                )
            with caught.exception as response:
                self.assertIn("repeat that call", response.read().decode(), operation)
                self.assertEqual(response.code, 409, operation)
        self.assertTrue(self.stored_files() == before)

    def test_a_study_that_its_script_is_running_takes_commands(self) -> None:
        script, run = self.start_function(), self.run_folder()
        self.wallaby("extend", run, "--trials", "+2")
        self.wallaby("enqueue", run, "x=0.25")
        self.write("fixed", "")
        self.wallaby("retry", run)
        self.write("go", "")
        self.assertEqual(script.wait(240), 0, self.printed())
        self.assertEqual(self.ends(), ["completed"] * 8)

    def test_a_study_that_its_script_is_running_can_be_cancelled(self) -> None:
        script = self.start_function()
        self.wallaby("cancel", self.run_folder())
        self.write("go", "")
        script.wait(240)
        self.assertIn("cancelled", self.wallaby("show", self.run_folder()))

    def test_pause_advises_to_repeat_the_call(self) -> None:
        script = self.start_function()
        done = self.call("pause", self.run_folder())
        self.assertIn("repeating the `wallaby.run` call resumes it", done.stdout + done.stderr)
        self.write("go", "")
        script.wait(240)

    def test_a_loop_is_continued_only_by_a_loop(self) -> None:
        def make_loop() -> wallaby.Loop:
            return wallaby.Loop({"x": dict(low=0.0, high=1.0)}, "loss", trials=3, folder=self.project / "runs")

        with make_loop() as loop:
            loop.ask().tell(1)
            loop.ask()
        run = self.run_folder()
        self.assert_rejected("create the same loop again", ["resume", run], ["extend", run, "--trials", "+3"])
        with make_loop() as loop:
            for trial in loop:
                trial.tell(1)
        self.assertEqual(self.ends(), ["completed"] * 3)

    def test_a_moved_loop_fails_no_trial_and_continues_when_it_is_moved_back(self) -> None:
        def make_loop(folder: pathlib.Path) -> wallaby.Loop:
            return wallaby.Loop({"x": dict(low=0.0, high=1.0)}, "loss", trials=3, folder=folder)

        runs, moved = self.project / "runs", self.project / "moved"
        with make_loop(runs) as loop:
            loop.ask().tell(1)
            loop.ask()
        runs.rename(moved)
        with self.assertRaisesRegex(wallaby.StudyFailed, f"(?s)its code was in {runs}/.*move it back"):
            with make_loop(moved) as loop:
                loop.ask()
        moved.rename(runs)
        with make_loop(runs) as loop:
            for trial in loop:
                trial.tell(1)
        self.assertEqual(self.ends(), ["completed"] * 3)

    def run_class(self, *arguments: object) -> pathlib.Path:
        self.write("script.py", CLASS)
        self.write("shards/a", "a")
        self.write("shards/b", "b")
        self.run_script(*arguments)
        return self.run_folder()

    def test_a_class_whose_source_was_copied_runs_anywhere(self) -> None:
        run = self.run_class(1)
        self.wallaby("extend", run, "--epochs", 2)
        self.assertEqual(self.json("best", run)["objective"], 0.5)
        self.assertIn("every bit equal", self.wallaby("verify", run))

    def test_a_class_that_cannot_be_copied_runs_only_in_its_script(self) -> None:
        run = self.run_class(1, "local")
        self.assert_rejected("repeat that call", ["extend", run, "--epochs", 2])
        self.run_script(2, "local")
        self.assertEqual(self.json("best", run)["objective"], 0.5)


if __name__ == "__main__":
    unittest.main()
