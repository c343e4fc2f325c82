"""Runs a training function as a plain script, and as a trial that is interrupted and restarted.

The study is a stand-in that stores the folder at each message. All processes are forks of one that has imported
the libraries, which makes it affordable to interrupt at many steps.
"""

import json
import multiprocessing
import os
import pathlib
import shutil
import signal
import socket
import sys
from typing import NamedTuple

PROCESSES = multiprocessing.get_context("forkserver")
PROCESSES.set_forkserver_preload(
    ["lightning", "transformers.trainer", "torch._dynamo", "torch.utils.tensorboard", "pytest"]
)

#: The signal, and whether the trial continues on a machine that has nothing but the stored folder.
EVENTS = {"term": (signal.SIGTERM, False), "kill": (signal.SIGKILL, False), "move": (signal.SIGTERM, True)}


class Outcome(NamedTuple):
    result: object
    steps: int
    reports: list
    warnings: list


def tick():
    """Counts a training step across restarts, and interrupts the trial at the chosen ones."""
    with open(os.environ["TEST_STEPS"], "ab") as file:
        file.write(b".")
        count = file.tell()
    if number := json.loads(os.environ["TEST_STOPS"]).get(str(count)):
        os.killpg(0, number) if number == signal.SIGKILL else os.kill(os.getpid(), number)


def in_trial():
    return "WALLABY_REPORT" in os.environ


def _process(train, options, directory, variables):
    os.setsid()
    os.chdir(directory)
    os.environ.update(variables)
    multiprocessing.set_start_method("fork", force=True)
    sys.modules["torch"].set_num_threads(1)
    pathlib.Path("../result.json").write_text(json.dumps(train(**options)))


class Run:
    def __init__(self, root, train, options):
        self.root, self.train, self.options = root, train, options
        self.directory, self.folder = root / "project", root / "folder"
        self.directory.mkdir(parents=True)
        self.folder.mkdir()
        self.reports, self.warnings = [], []

    def plain(self):
        process = self._start({}, {})
        process.join()
        assert process.exitcode == 0
        return self._outcome()

    def trial(self, stops=(), event="term", resumes="latest"):
        number, moves = EVENTS[event]
        for start in range(len(stops) + 1):
            workspace = self.root / f"process-{start}"
            (workspace / "home").mkdir(parents=True)
            variables = {"WALLABY_FOLDER": self.folder, "WALLABY_PROCESS": workspace, "WALLABY_RESUMES": resumes}
            status = self._serve({**variables, "WALLABY_REPORT": workspace / "s"}, dict.fromkeys(stops, number))
            if status == 0:
                return self._outcome()
            assert status in (143, -number)
            if moves:
                shutil.rmtree(self.directory)
                self.directory.mkdir()
            if moves or resumes != "latest":
                shutil.rmtree(self.folder)
                self.folder = self.root / f"folder-{start}"
                is_restored = resumes != "false" and (self.root / "stored").exists()
                shutil.copytree(self.root / "stored", self.folder, True) if is_restored else self.folder.mkdir()
        raise AssertionError("the trial has not ended")

    def _start(self, variables, stops):
        variables = {**variables, "TEST_STEPS": self.root / "steps", "TEST_STOPS": json.dumps(stops)}
        texts = {name: str(value) for name, value in variables.items()}
        process = PROCESSES.Process(target=_process, args=(self.train, self.options, self.directory, texts))
        process.start()
        return process

    def _serve(self, variables, stops):
        with socket.socket(socket.AF_UNIX) as server:
            server.bind(str(variables["WALLABY_REPORT"]))
            server.listen()
            server.settimeout(0.05)
            process = self._start(variables, stops)
            while process.is_alive():
                try:
                    channel, _ = server.accept()
                except socket.timeout:
                    continue
                with channel, channel.makefile("rb") as lines:
                    self._handle(*json.loads(lines.readline()).popitem())
                    channel.sendall(b"ok\n")
        return process.exitcode

    def _handle(self, kind, content):
        if kind == "note":
            self.warnings.append(content["warning"])
        if kind == "report":
            timings = ("_runtime", "_per_second", "_time")
            self.reports.append({name: it for name, it in content.items() if not name.endswith(timings)})
        if kind in ("report", "checkpoint"):
            shutil.rmtree(self.root / "stored", ignore_errors=True)
            shutil.copytree(self.folder, self.root / "stored", symlinks=True)

    def _outcome(self):
        result = json.loads((self.root / "result.json").read_text())
        return Outcome(result, (self.root / "steps").stat().st_size, self.reports, self.warnings)


def differences(found, expected, path=""):
    if isinstance(found, (list, tuple)) and isinstance(expected, (list, tuple)) and len(found) == len(expected):
        found, expected = dict(enumerate(found)), dict(enumerate(expected))
    if isinstance(found, dict) and isinstance(expected, dict) and found.keys() == expected.keys():
        return [it for key in found for it in differences(found[key], expected[key], f"{path}/{key}")]
    return [] if found == expected else [f"{path} is {found!r}, not {expected!r}"]


def assert_same(found, expected, name):
    assert not (lines := differences(found, expected, name)), "\n".join([*lines[:4], *lines[4:][-4:]])


def compare(root, train, options, stops):
    """Asserts that a trial has the result of the plain run, and the same reports however it is interrupted."""
    plain = Run(root / "plain", train, options).plain()
    whole = Run(root / "whole", train, options).trial()
    assert whole.reports
    expected = plain._replace(reports=whole.reports)._asdict()
    assert_same(whole._asdict(), expected, "uninterrupted")
    for event in EVENTS:
        resumed = Run(root / event, train, options).trial(stops, event)
        # A script that skips no training is matched rightly by its order.
        resumed = resumed._replace(warnings=[it for it in resumed.warnings if "by its order" not in it])
        # Only a kill repeats steps.
        assert_same(
            (resumed._replace(steps=plain.steps) if event == "kill" else resumed)._asdict(), expected, event
        )
