"""Generates training scripts from common habits, and compares their default studies with plain runs.

WALLABY_HABITS=FIRST:COUNT selects other seeds.
"""

import collections
import json
import os
import random
import subprocess
import sys

import pytest
from scripts_of_users import UserProject

HABITS = {
    "report": [
        "print(f'epoch {epoch}: val_loss={value}')",
        "print(f'iter {50 * epoch} | val_loss {value}')",
        "print(json.dumps({'epoch': epoch, 'val_loss': value}))",
        "os.environ.get('WALLABY_TRIAL') and __import__('wallaby').report(val_loss=value, epoch=epoch)",
    ],
    "before": ["pass", "report(0, 2.0)", "(place / 'config.json').write_text(str(rate))"],
    "place": [
        "place = Path(__file__).parent",
        "place = Path('outputs/latest'); place.mkdir(parents=True)",
        "place = Path('out', sys.argv[2]); place.mkdir(parents=True)",
        "place = Path(os.environ.get('WALLABY_FOLDER', '.'))",
    ],
    "save": [
        "save('last.pt')",
        "value == lowest and save('best.pt')",
        "epoch % 4 == 2 and save(f'epoch-{epoch}.pt')",
        "epoch == 6 and save('final.pt')",
        "pass",
    ],
    "write": [
        "path.write_text(text)",
        "next = Path(tempfile.mktemp()); next.write_text(text); next.replace(path)",
    ],
    "order": ["report(epoch, value); checkpoint()", "checkpoint(); report(epoch, value)"],
    "after": [
        "pass",
        "(place / 'loss.png').write_text('plot')",
        "value = lowest; list(place.glob('*.pt')) or save('best.pt')",
    ],
}
SCRIPT = """
import json, os, sys, tempfile, time
from pathlib import Path
rate, lowest = float(sys.argv[1]), 9
{place}
def report(epoch, value): {report}
def save(name):
    path, text = place / name, str(value)
    {write}
def checkpoint(): {save}
{before}
for epoch in range(1, 7):
    time.sleep(float(os.environ["EPOCH_SECONDS"]))
    value = round(abs(rate - 0.3) + 1 / epoch + 0.1 * epoch, 6); lowest = min(lowest, value)
    with open(os.environ["TRAINED"], "a") as log: print(json.dumps([rate, epoch, value]), file=log)
    {order}
{after}
"""

FIRST, COUNT = map(int, os.environ.get("WALLABY_HABITS", "7:6").split(":"))


@pytest.fixture
def user():
    project = UserProject()
    project.setUp()
    yield project
    project.doCleanups()


@pytest.mark.parametrize("seed", range(FIRST, FIRST + COUNT))
def test_a_study_equals_its_plain_runs(user, seed):
    draw = random.Random(seed)
    script = user.write("train.py", SCRIPT.format(**{name: draw.choice(it) for name, it in HABITS.items()}))
    user.environment.update(EPOCH_SECONDS="0.4", TRAINED=str(user.root / "trained"))
    said = script.read_text() + user.study(
        {"command": f"{sys.executable} train.py {{x}} {{trial}}"},
        search={"space": {"x": {"low": 0.01, "high": 1.0}}},
        objective={"metric": "val_loss"},
        budget={"trainings": 3},
    )
    trials = user.json("trials", user.run_folder())
    assert {it["end"] for it in trials} <= {"completed", "stopped"}, said
    trained = [json.loads(line) for line in (user.root / "trained").read_text().splitlines()]
    assert set(collections.Counter((rate, epoch) for rate, epoch, _ in trained).values()) == {1}, said
    for trial in trials:
        assert trial["objective"] in [value for rate, _, value in trained if rate == trial["config.x"]], said

    winner, alone = trials[0], user.root / "alone"
    alone.mkdir()
    (alone / "train.py").write_text(script.read_text())
    variables = {"EPOCH_SECONDS": "0", "TRAINED": os.devnull, "TMPDIR": str(alone)}
    command = [sys.executable, "train.py", str(winner["config.x"]), "0"]
    subprocess.run(command, cwd=alone, env=variables, check=True, capture_output=True)
    assert winner["end"] == "completed", said
    if list(alone.rglob("*.pt")):
        kept = [float(it.read_text()) for it in (user.run_folder() / "best/files").rglob("*.pt")]
        assert winner["objective"] in kept, said


def test_trials_are_compared_at_the_epoch_that_they_print(user):
    """A smaller batch reports more often, so it is behind after equally many reports, and better in the end."""
    user.write("train.py", """
        import sys
        batch, reports = int(sys.argv[1]), 240 // int(sys.argv[1])
        for report in range(1, reports + 1):
            done = report / reports
            loss = batch / 500 + float(sys.argv[2]) + 3 * (1 - done)
            print({"epoch": round(2 * done, 3), "loss": round(loss, 4)})
    """)  # fmt: skip
    said = user.study(
        {"command": f"{sys.executable} train.py {{batch}} {{x}}"},
        search={"space": {"batch": [10, 20, 40, 80], "x": {"low": 0.001, "high": 0.01}}},
        budget={"trainings": 8},
    )
    assert user.json("best", user.run_folder())["config"]["batch"] == 10, said


def test_a_save_between_two_steps_of_the_optimizer_belongs_to_no_report(user):
    """The second epoch is the best, and its save comes just before its end."""
    user.write("train.py", """
        import time, torch, wallaby
        optimizer = torch.optim.SGD([torch.zeros(1, requires_grad=True)], lr=0.1)
        def train():
            time.sleep(0.03); optimizer.step()
        for epoch, loss in enumerate([3, 1, 2, 4], 1):
            train(); torch.save(epoch, "model.pt")
            if epoch == 2: train()
            wallaby.report(loss=loss, epoch=epoch)
    """)  # fmt: skip
    said = user.study({"command": f"{sys.executable} train.py"}, 1)
    assert user.column("objective") == [2], said


@pytest.mark.parametrize(("keep", "score"), [("copy.deepcopy", 1), ("", 3)])
def test_a_save_named_best_at_the_end_ranks_by_the_weights_that_it_has(user, keep, score):
    user.write("train.py", f"""
        import copy, torch, wallaby
        model = torch.nn.Linear(1, 1)
        optimizer = torch.optim.SGD(model.parameters(), lr=0.1)
        for epoch, loss in enumerate([2, 1, 3], 1):
            model(torch.ones(1)).backward(); optimizer.step()
            if loss == 1: best = {keep}(model.state_dict())
            wallaby.report(loss=loss, epoch=epoch)
        torch.save({{"model": best}}, "best.pt")
    """)  # fmt: skip
    said = user.study({"command": f"{sys.executable} train.py"}, 1)
    assert user.column("objective") == [score], said


def test_a_save_that_is_open_at_each_print_is_awaited(user):
    user.write("train.py", """
        import time
        for epoch, loss in enumerate([9, 5, 2, 4], 1):
            time.sleep(1)
            file = open("model.pt", "w"); print(f"epoch {epoch} loss {loss}")
            time.sleep(0.1); file.write(str(loss)); file.close()
    """)  # fmt: skip
    said = user.study({"command": f"{sys.executable} train.py"}, 1)
    assert [(user.run_folder() / "best/files/model.pt").read_text(), *user.column("objective")] == ["2", 2], said


def test_the_last_save_counts_although_the_program_runs_on(user):
    user.write("train.py", """
        import sys, time
        for epoch in range(1, 6):
            time.sleep(0.4)
            open("model.pt", "w").write(str(epoch)); print(f"epoch {epoch} loss {1 / epoch - int(sys.argv[1])}")
        time.sleep(1)
    """)  # fmt: skip
    said = user.study(
        {"command": f"{sys.executable} train.py {{trial}} {{x}}"},
        search={"space": {"x": {"low": 0.01, "high": 1.0}}},
        budget={"trainings": 4},
    )
    assert (user.run_folder() / "best/files/model.pt").read_text() == "5", said


def test_two_episodes_may_end_at_one_step(user):
    lines = zip([40, 80, 80, 120, 160], [9, 50, 20, 30, 10])
    user.write("train.sh", "".join(f"echo global_step={at}, episodic_return=[{it}.]\n" for at, it in lines))
    said = user.study(
        {"command": "sh train.sh"}, 1, objective={"metric": "episodic_return", "direction": "maximize"}
    )
    assert (user.column("objective"), user.column("epochs")) == ([50], [5]), said
