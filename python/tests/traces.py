"""Runs one deterministic trial in many scenarios, and reduces each to a trace of what must not change.

To record a release: `python traces.py > ../../tests/released/traces-VERSION.json`. It runs each scenario three
times, and leaves out one whose traces differ.
"""

import csv
import itertools
import json
import pathlib
import signal
import subprocess
import sys
import tempfile
import time
from typing import Any, NamedTuple

from wallaby.process import program

Trace = dict[str, list[Any]]

# It saves every 2 of 24 steps and on SIGTERM, and has a metric every 4. It is interrupted in step 15, so the
# step at which it restarts tells apart the save on SIGTERM, the save (14), the report (12) and the mark (8).
TRAIN = """
import os, pathlib, signal, sys, time

channel, report_steps, epoch_steps, rows = sys.argv[1], int(sys.argv[2]), int(sys.argv[3]), []
folder, notes, stopping = pathlib.Path(os.environ["WALLABY_FOLDER"]), pathlib.Path("../notes"), []
signal.signal(signal.SIGTERM, lambda *_: stopping.append(1))
# An import between a save and its report would part the two.
if channel == "report":
    from wallaby import report as wallaby_report

def wait_for(condition):
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline, f"waited in vain at step {step}"
        time.sleep(0.01)

def is_recorded():
    return (notes / "events").read_text().count('"epoch_finished"') >= step // epoch_steps

def save():
    # No file of the folder is ever open, so no save can be taken for a torn one.
    (notes / "model").write_text(f"{step} {weight}")
    (notes / "model").rename(folder / "model")

def report(loss):
    if channel == "report":
        wallaby_report(loss=loss, step=step)
    elif channel == "print":
        os.write(1, f"step {step}/24 | loss: {loss}\\n".encode())
    else:
        rows.append(f"{step},{loss}\\n")
        # Nothing shows that a repeated epoch has been read, so its row always comes together with the next.
        if step % epoch_steps or not is_recorded():
            with open(folder / "log.csv", "a") as file:
                file.write("step,loss\\n" * (file.tell() == 0) + "".join(rows))
            rows.clear()

step, weight = map(int, (folder / "model").read_text().split()) if (folder / "model").exists() else (0, 0)
with open(notes / "starts", "a") as starts:
    print(step, os.environ["WALLABY_EPOCH"], file=starts)
while step < 24:
    step += 1
    weight += step
    if step == 15 and (notes / "halt").exists():
        (notes / "halt").unlink()
        wait_for(lambda: stopping)
        save()
        sys.exit(0)
    if step % 2 == 0:
        save()
    if step % report_steps == 0:
        # The best value is at step 16.
        report(abs(weight - 136) + 0.5)
        # A print or a row would race with the next save. The last epoch is recorded only after the exit.
        if step < 24:
            wait_for(is_recorded)
"""

CHANNELS = {"report": "", "print": "", "file": 'objective.file = "log.csv"'}
RESUMES = {"false": "false", "true": "true", "latest": '"latest"'}
# The key, and the steps of an epoch.
BUDGETS = {
    "one": ("budget.epochs = 1", 24),
    "any": ('budget.epochs = "any"', 4),
    "epochs": ("budget.epochs = 6", 4),
    "progress": ('budget.progress = { name = "step", every = 8, total = 24 }', 8),
}
SIGNALS = {"whole": None, "sigterm": signal.SIGTERM, "kill": signal.SIGKILL}

# The events of a local run, but for snapshots. Fields with times, paths or messages are left out.
EVENT_FIELDS = {
    "run_started": ["epochs"],
    "run_resumed": ["epochs"],
    "run_finished": ["phase"],
    "term_began": ["term"],
    "trial_proposed": ["trial"],
    "trial_steered": ["trial", "action"],
    "trial_rolled_back": ["trial", "epoch"],
    "trial_restarted": ["trial", "reason"],
    "trial_retried": ["trial"],
    "trial_revised": ["trial"],
    "trial_ended": ["trial", "end", "best"],
    "config_enqueued": [],
    "budget_changed": ["trials", "epochs"],
    "unit_committed": ["trial", "epoch", "metrics", "state"],
    "unit_failed": ["trial", "epoch"],
    "epoch_finished": ["trial", "epoch", "metrics", "best"],
    "epoch_decided": ["trial", "epoch", "decision"],
    "study_paused": [],
    "study_resumed": [],
    "study_revised": ["revision"],
    "study_ended": ["cause"],
}
METRICS_COLUMNS = ["trial", "epoch", "step", "loss"]
RECORDINGS = 3


class Scenario(NamedTuple):
    channel: str
    resumes: str
    budget: str
    interruption: str

    def study(self) -> str:
        budget, epoch_steps = BUDGETS[self.budget]
        # Whether two rows are read at once changes a checkpoint, and a row between two marks cannot be awaited.
        report_steps = epoch_steps if (self.channel, self.budget) == ("file", "progress") else 4
        lines = [
            f'model.command = "{sys.executable} train.py {self.channel} {report_steps} {epoch_steps}"',
            f"model.resumes = {RESUMES[self.resumes]}",
            'objective.metric = "loss"',
            CHANNELS[self.channel],
            "budget.trials = 1",
            budget,
        ]
        return "\n".join(lines)


SCENARIOS = {"-".join(it): Scenario(*it) for it in itertools.product(CHANNELS, RESUMES, BUDGETS, SIGNALS)}


def run(project: pathlib.Path, notes: pathlib.Path, interruption: "signal.Signals | None") -> int:
    """Runs or resumes the study, appends its events to the notes, and returns its exit code."""
    command, halt = [program(), "run", "study.toml", "--run", "run", "--json"], notes / "halt"
    if interruption:
        halt.touch()
    with open(notes / "events", "a") as events, subprocess.Popen(command, cwd=project, stdout=events) as process:
        try:
            deadline = time.monotonic() + 240
            while halt.exists():
                assert process.poll() is None and time.monotonic() < deadline, (notes / "events").read_text()
                time.sleep(0.01)
            if interruption:
                process.send_signal(interruption)
            return process.wait(240)
        finally:
            process.kill()


def events_in(log: pathlib.Path) -> list[str]:
    events = (json.loads(line) for line in log.read_text().splitlines())
    return [
        " ".join([event["event"], *(f"{name}={plain(event[name])}" for name in EVENT_FIELDS[event["event"]])])
        for event in events
        if event["event"] in EVENT_FIELDS
    ]


def plain(value: Any) -> str:
    """Without quotes, so that the recorded file and a difference are easy to read."""
    if isinstance(value, dict):
        return "{" + ", ".join(f"{key}: {plain(value[key])}" for key in sorted(value)) + "}"
    return str(value)


def table(path: pathlib.Path, columns: list[str]) -> list[str]:
    rows = csv.DictReader(path.read_text().splitlines())
    return [" ".join(f"{name}={row[name]}" for name in columns if name in row) for row in rows]


def trace(scenario: Scenario) -> Trace:
    with tempfile.TemporaryDirectory() as root:
        project, notes = pathlib.Path(root, "project"), pathlib.Path(root, "notes")
        project.mkdir()
        notes.mkdir()
        (project / "train.py").write_text(TRAIN)
        (project / "study.toml").write_text(scenario.study())
        interruption = SIGNALS[scenario.interruption]
        exit_codes = [run(project, notes, interruption)]
        if interruption:
            exit_codes.append(run(project, notes, None))
        starts = (line.split() for line in (notes / "starts").read_text().splitlines())
        return {
            "exit_codes": exit_codes,
            "starts": [f"step={step} WALLABY_EPOCH={epoch}" for step, epoch in starts],
            "metrics": table(project / "run/metrics.csv", METRICS_COLUMNS),
            "trials": table(project / "run/trials.csv", ["trial", "end", "epochs", "loss"]),
            "hashes": subprocess.check_output([program(), "hashes", project / "run"], text=True).splitlines(),
            "events": events_in(notes / "events"),
        }


def record() -> dict[str, Trace]:
    stable = {}
    for name, scenario in SCENARIOS.items():
        first, *others = (trace(scenario) for _ in range(RECORDINGS))
        if all(other == first for other in others):
            stable[name] = first
        else:
            print(f"left out {name}, whose traces differ", file=sys.stderr)
    return stable


if __name__ == "__main__":
    print(json.dumps(record(), indent=1))
