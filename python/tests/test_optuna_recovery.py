"""`wallaby.optuna` after Ctrl-C, a kill of the study's process, and changes to the storage's file."""

import contextlib
import logging
import os
import pathlib
import shutil
import signal
import socket
import subprocess
import sys
import threading
import time

import optuna as real
import pytest

import wallaby.optuna as ours
from wallaby.optuna import _connection, _table

State = ours.trial.TrialState
StorageError = ours.exceptions.StorageInternalError

in_memory_and_on_disk = pytest.mark.parametrize("name", [None, "stored"])


@pytest.fixture(autouse=True)
def logged(tmp_path):
    messages, handler = [], logging.Handler(logging.WARNING)
    handler.emit = lambda record: messages.append(record.getMessage())
    ours.logging.logger.addHandler(handler)
    with contextlib.chdir(tmp_path):
        yield messages
    ours.logging.logger.removeHandler(handler)


@pytest.fixture
def kill(monkeypatch):
    """Kills the newest process of a study."""
    servers, start = [], _connection._Server.__init__

    def started(server, launch):
        start(server, launch)
        servers.append(server.process)

    def kill():
        servers[-1].kill()
        servers[-1].wait()

    monkeypatch.setattr(_connection._Server, "__init__", started)
    return kill


def line(trial):
    return trial.suggest_float("x", 0, 1)


def states(study):
    return [trial.state.name for trial in study.trials]


@in_memory_and_on_disk
def test_ask_and_tell_go_on_after_a_kill(kill, name):
    study = ours.create_study(study_name=name)
    trial = study.ask()
    x = line(trial)
    kill()
    trial.report(0.5, 0)
    kill()
    study.tell(trial, 1.25)
    kill()
    study.enqueue_trial({"x": 0.5})
    assert states(study) == ["COMPLETE", "WAITING"]
    assert (study.best_value, study.best_params, study.best_trial.last_step) == (1.25, {"x": x}, 0)


def test_optimize_goes_on_after_a_kill_in_memory(kill):
    study = ours.create_study()
    study.optimize(lambda trial: (line(trial), kill())[0], n_trials=3)
    assert [trial.value for trial in study.trials] == [trial.params["x"] for trial in study.trials]


@pytest.mark.parametrize("notices", [False, True])
def test_a_running_trial_outlives_kills_with_all_that_it_has_recorded(kill, notices):
    def objective(trial):
        x = line(trial)
        for step in range(2):
            trial.report(x, step)
            trial.set_user_attr(f"a{step}", trial.suggest_categorical(f"c{step}", [None, "b"]))
            kill()
        return x + (notices and 0 * len(study.trials))

    study = ours.create_study(study_name="stored")
    study.optimize(objective, n_trials=2)
    assert not list(study.path.glob("run.worker-*"))
    study._client.detach()
    study = ours.load_study(study_name="stored")
    assert states(study) == ["COMPLETE", "COMPLETE"]
    for trial in study.trials:
        assert trial.params == {"x": trial.value, "c0": trial.user_attrs["a0"], "c1": trial.user_attrs["a1"]}
        assert trial.intermediate_values == {0: trial.value, 1: trial.value}


def test_a_worker_of_an_earlier_server_keeps_its_trial_until_it_dies(kill):
    study = ours.create_study(study_name="stored")
    code = "import wallaby.optuna as o; o.load_study(study_name='stored').optimize(lambda it: input('.'), 1)"
    with subprocess.Popen([sys.executable, "-c", code], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as worker:
        worker.stdout.read(1)
        kill()
        assert states(study) == ["RUNNING"]
        worker.kill()
    while states(study) == ["RUNNING"]:
        time.sleep(0.05)
    assert states(study) == ["FAIL", "WAITING"]


def test_a_machine_that_cannot_reach_the_server_is_sent_to_the_sampler():
    study = ours.create_study(study_name="stored")
    (study.path / "run.socket").write_text(str(study.path / "elsewhere"))
    with pytest.raises(ConnectionError, match="another machine.*WallabySampler"):
        _connection.Connection(study.path, None)


def test_tell_names_its_value_if_the_study_cannot_be_opened_again(kill):
    study = ours.create_study(study_name="stored")
    trial = study.ask()
    kill()
    shutil.rmtree(study.path)
    with pytest.raises(StorageError, match="the value 12.5 of trial 0 was not recorded"):
        study.tell(trial, 12.5)


@in_memory_and_on_disk
def test_a_request_whose_response_a_kill_has_cost_counts_once(kill, monkeypatch, name):
    request, seen = _connection.Connection.request, set()

    def unanswered(connection, fields):
        response = request(connection, fields)
        if (op := fields.get("event", {}).get("op")) and op not in seen:
            seen.add(op)
            kill()
            raise ConnectionResetError
        return response

    study = ours.create_study(study_name=name)
    monkeypatch.setattr(_connection.Connection, "request", unanswered)
    study.enqueue_trial({"x": 0.5})
    trial = study.ask()
    study.tell(trial, line(trial))
    assert [(trial.value, trial.params) for trial in study.trials] == [(0.5, {"x": 0.5})]


class Interrupting:
    """A socket whose call of this number is interrupted half way."""

    def __init__(self, channel, number):
        self.channel, self.left = channel, number

    def sendall(self, data):
        self.left -= 1
        self.channel.sendall(data[: len(data) // 2] if self.left == 0 else data)
        if self.left == 0:
            raise KeyboardInterrupt

    def recv(self, size):
        self.left -= 1
        if self.left == 0:
            raise KeyboardInterrupt(self.channel.recv(size))
        # Without its newline.
        return self.channel.recv(
            len(self.channel.recv(size, socket.MSG_PEEK)) - 1 or 1 if self.left == 1 else size
        )


@in_memory_and_on_disk
def test_an_interrupt_within_any_request_leaves_no_trial_running(name):
    study = ours.create_study(study_name=name)
    connection = study._client._connection
    channel = connection._socket
    channel.settimeout(60)
    for number in range(1, 25):
        connection._socket = Interrupting(channel, number)
        with pytest.raises(KeyboardInterrupt):
            study.optimize(line)
        assert "RUNNING" not in states(study)
    assert set(states(study)) == {"COMPLETE", "FAIL"}
    assert all(trial.value == trial.params["x"] for trial in study.get_trials(states=[State.COMPLETE]))


def test_an_interrupt_while_an_event_is_applied_loses_nothing(monkeypatch):
    ask = _table.Table._ask

    def interrupted(table, event):
        ask(table, event)
        monkeypatch.undo()
        raise KeyboardInterrupt

    study = ours.create_study()
    study.enqueue_trial({"x": 0.5}, user_attrs={"a": 1})
    monkeypatch.setattr(_table.Table, "_ask", interrupted)
    with pytest.raises(KeyboardInterrupt):
        study.optimize(line)
    assert [(trial.state, trial.user_attrs) for trial in study.trials] == [(State.FAIL, {"a": 1})]


@pytest.mark.parametrize("n_jobs", [1, 2])
def test_ctrl_c_ends_trials_as_in_optuna(n_jobs):
    def objective(trial):
        if barrier.wait() == 0:
            time.sleep(0.2)
            signal.pthread_kill(threading.main_thread().ident, signal.SIGINT)
        time.sleep(1)
        return line(trial)

    barrier, outcomes = threading.Barrier(n_jobs, timeout=60), []
    previous = signal.signal(signal.SIGINT, signal.default_int_handler)
    try:
        for study in (ours.create_study(), real.create_study()):
            with pytest.raises(KeyboardInterrupt):
                study.optimize(objective, n_trials=10, n_jobs=n_jobs)
            study.optimize(line, n_trials=1)
            outcomes.append(states(study))
    finally:
        signal.signal(signal.SIGINT, previous)
    assert outcomes[0] == outcomes[1]


@pytest.fixture(params=["sqlite", "journal"])
def add(request):
    """Adds trials to the study of a file, and returns how many it then has."""

    def add(path, count, module=ours):
        storage = f"sqlite:///{path}"
        if request.param == "journal":
            storage = module.storages.JournalStorage(module.storages.journal.JournalFileBackend(path))
        study = module.create_study(study_name="s", storage=storage, load_if_exists=True)
        study.optimize(line, n_trials=count)
        return len(study.trials)

    return add


def test_a_replaced_file_starts_afresh_and_its_studies_return_with_it(add, logged):
    assert (add("my.db", 2), add("theirs.db", 5, real)) == (2, 5)
    os.rename("my.db", "first.db")
    pathlib.Path("my.db").touch()
    assert add("my.db", 1) == 1
    assert logged.pop().endswith("my.db.wallaby.1")
    os.replace("theirs.db", "my.db")
    assert add("my.db", 1) == 6
    assert "my.db gets no further trials" in logged.pop()
    assert logged.pop().endswith("my.db.wallaby.2")
    os.replace("first.db", "my.db")
    assert add("my.db", 1) == 3


def test_a_file_without_its_folder_is_an_error_and_the_two_move_together(add):
    add("my.db", 2)
    shutil.copy("my.db", "copy.db")
    with pytest.raises(StorageError, match=r"without its studies in .*my.db.wallaby: move or copy"):
        add("copy.db", 0)
    shutil.copytree("my.db.wallaby", "copy.db.wallaby")
    assert (add("copy.db", 1), add("my.db", 0)) == (3, 2)
    shutil.rmtree("my.db.wallaby")
    shutil.rmtree("copy.db.wallaby")
    with pytest.raises(StorageError, match="make that an empty folder"):
        add("my.db", 0)
    os.mkdir("my.db.wallaby")
    assert add("my.db", 1) == 1


def test_optuna_can_use_the_file_and_its_later_trials_are_not_hidden(add):
    assert (add("my.db", 2, real), add("my.db", 1), add("my.db", 3, real)) == (2, 3, 5)
    with pytest.warns(UserWarning, match="Optuna has stored 5 trials of 's' in .*, but 2 were copied"):
        assert add("my.db", 0) == 3


def test_the_studies_of_a_deleted_file_are_named_and_an_open_one_is_still_stored(logged):
    study = ours.create_study(study_name="s", storage="sqlite:///my.db")
    os.remove("my.db")
    with pytest.raises(KeyError):
        ours.load_study(study_name="s", storage="sqlite:///my.db")
    assert "its earlier studies are in" in logged.pop()
    fresh = ours.create_study(study_name="s", storage="sqlite:///my.db")
    study.optimize(line, n_trials=1)
    assert (study.path.parent.name, len(study.trials), fresh.trials) == ("my.db.wallaby.1", 1, [])
