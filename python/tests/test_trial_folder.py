"""Scripts with a command, a space and a metric: their curves, their folders and what ranks them."""

import csv
import json
import signal
import subprocess
import sys
import unittest

from accounts import python_for_other_accounts
from projects import Project

from wallaby import Study
from wallaby.optuna._convert import results_of_run
from wallaby.process import program

# It saves after or before each print, and waits once at the point `halt` for the test to end it.
TRAIN = """
import argparse, json, os, pathlib, time

parser = argparse.ArgumentParser()
parser.add_argument("--resume")
config, folder = json.loads(os.environ["WALLABY_CONFIG"]), pathlib.Path(os.environ["WALLABY_FOLDER"])
resume, losses = parser.parse_args().resume, config["losses"]

def reach(point):
    if config.get("halt") == point and not os.path.exists("halted"):
        open("halted", "w").close()
        time.sleep(100)
    if config.get("fail") == point and not os.path.exists("fixed"):
        raise ConnectionError("the upload failed")

def save(epoch):
    (folder / "last.tmp").write_text(str(epoch))
    (folder / "last.tmp").replace(folder / "last.pt")

done = int(open(resume).read()) if resume else 0
print(done, file=open("starts.log", "a"))
for epoch in range(done + 1, len(losses) + 1):
    time.sleep(0.4)
    save(epoch)
    reach(f"saved {epoch}")
    print(f"epoch {epoch} val_loss: {losses[epoch - 1]}", flush=True)
    reach(f"printed {epoch}")
(folder / "model.bin").write_text("final")
reach("end")
"""
# It reports as the callbacks do, and is killed before its second fold.
FOLDS = """
import os, wallaby

done = wallaby.folder() / "first.pt"
if not done.exists():
    wallaby.report(val_loss=0.1, epoch=1)
    done.write_text("1")
    wallaby.report(val_loss=0.2, epoch=2)
    os.kill(os.getpid(), 9)
wallaby.report(val_loss=0.3, epoch=1, training=2)
wallaby.report(val_loss=0.4, epoch=2, training=2)
"""
PRINTING = """
import json, os, pathlib, time

file, x = pathlib.Path(os.environ["WALLABY_FOLDER"], "epoch"), json.loads(os.environ["WALLABY_CONFIG"])["x"]
start = int(file.read_text()) + 1 if file.exists() else 1

def save(epoch):
    file.with_suffix(".tmp").write_text(str(epoch))
    file.with_suffix(".tmp").replace(file)

def show(first, count, best=2):
    lines = (f"epoch {it} val_loss {x + abs(it - best)}\\n" for it in range(first, first + count))
    os.write(1, "".join(lines).encode())
"""
# Its fixed port keeps it from being suspended, so a pause ends its process.
LISTENING = """
import socket
server = socket.create_server(("127.0.0.1", 23456), reuse_port=True)
"""
# It has saved a burst of epochs by the time that it prints the first of them.
AHEAD = """
for first in range(start, EPOCHS + 1, BURST):
    save(first + BURST - 1)
    show(first, BURST, BEST)
    time.sleep(0.05)
"""
# When it prints an epoch, it has saved the next one.
SAVED_AHEAD = """
for epoch in range(start, 10):
    save(epoch + (epoch < 8))
    show(epoch, 1)
    time.sleep(0.05)
"""
# It has saved its last epoch long before it prints that, and then it prints a summary.
SAVED_LAST = """
if start == 1:
    save(8)
    show(1, 7, 8)
    time.sleep(0.3)
    show(8, 1, 8)
print(f"Done. best val_loss={x + 1}")
"""
# When it prints a burst, only one of the two files of its save is new.
TORN = """
assert start == 1 or file.with_name("optimizer").read_text() == file.read_text()
for first in range(start, 10, 3):
    save(first + 2)
    show(first, 3)
    time.sleep(0.2)
    file.with_name("optimizer").write_text(str(first + 2))
"""
# It overwrites its save in place, and is mostly in the middle of that.
OVERWRITING = """
for epoch in range(start, 10):
    print(f"epoch {epoch} val_loss {x + abs(epoch - 2)}", flush=True)
    with file.open("w") as save:
        time.sleep(0.03 if epoch % 3 == 0 else 0)
        save.write(str(epoch))
"""
# It can hold up the Wallaby that has started it, as a busy machine would.
HOLDING = """
import signal

def parent(process):
    return int(open(f"/proc/{process}/stat").read().rsplit(") ")[-1].split()[1])

wallaby = os.getpid()
while open(f"/proc/{wallaby}/comm").read() != "wallaby\\n":
    wallaby = parent(wallaby)

def hold():
    os.kill(wallaby, signal.SIGSTOP)
    time.sleep(0.1)
"""
# It has saved its fourth and last epoch by the time that Wallaby reads the third.
READ_LATE = """
for epoch in range(start, 4):
    time.sleep(0.1)
    save(epoch)
    if epoch == 3:
        hold()
    show(epoch, 1, 4)
if start < 4:
    time.sleep(0.2)
    save(4)
    os.kill(wallaby, signal.SIGCONT)
    time.sleep(0.5)
if start < 5:
    show(4, 1, 4)
"""
# It has saved its fourth and last epoch when it prints the third, which Wallaby reads at once.
SAVED_AT_ONCE = """
for epoch in range(start, 5):
    time.sleep(0.4)
    save(4 if epoch == 3 else epoch)
    show(epoch, 1, 4)
"""
# The same, but only once another trial has ended with the third epoch.
LONGER = """
length = pathlib.Path(f"../length-{x!r}")
if not length.exists():
    length.write_text("4" if os.path.exists("ended") else "3")
last = int(length.read_text())
for epoch in range(start, last + 1):
    time.sleep(0.4 if epoch > 2 else 0.05)
    save(last if epoch == 3 else epoch)
    show(epoch, 1, 4)
open("ended", "w").close()
"""
# It fails after its third epoch, where it may have been paused.
FAILING_AT_RUNG = """
print(start, file=open(f"../starts-{x!r}", "a"))
for epoch in range(start, 4):
    time.sleep(0.2)
    save(epoch)
    show(epoch, 1)
time.sleep(0.5)
raise RuntimeError("out of memory")
"""
# It exports its model a while after its last epoch, but not if it has started after that epoch.
EXPORTING = """
for epoch in range(start, 4):
    time.sleep(0.1)
    save(epoch)
    show(epoch, 1, 3)
if start < 4:
    time.sleep(0.3)
    file.with_name(EXPORT).write_text("03")
"""
# Wallaby dies without having read epochs 3 and 4.
UNREAD = """
print(start - 1, file=open("starts.log", "a"))
for epoch in range(start, 6):
    time.sleep(0.3)
    if epoch == 3 and not os.path.exists("held"):
        open("held", "w").close()
        hold()
    save(epoch)
    print(LINE.format(epoch=epoch, loss=abs(epoch - 3)), flush=True)
    if epoch == 4 and not os.path.exists("killed"):
        open("killed", "w").close()
        os.kill(wallaby, signal.SIGKILL)
        time.sleep(100)
"""
# It is paused, and its number is above its value.
HEADED = """
for epoch in range(start, 10):
    print(f"Epoch {epoch}/9")
    time.sleep(0.05)
    save(epoch)
    print(f"{PREFIX}val_loss: {x + abs(epoch - 2)}")
"""
# It sends Wallaby SIGTERM after its second report, and reports twice more before it acts on its own.
NOTICED = """
if HAS_HANDLER:
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
for epoch in range(start, 6):
    if epoch == 3:
        time.sleep(0.5)
        signal.pthread_sigmask(signal.SIG_BLOCK, [signal.SIGTERM])
        os.kill(wallaby, signal.SIGTERM)
        while signal.SIGTERM not in signal.sigpending():
            time.sleep(0.01)
    save(epoch)
    print(f"step {epoch * 50} val_loss {abs(epoch - 4)}")
    if epoch == 4:
        signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGTERM])
"""
ECHO = """
import argparse

parser = argparse.ArgumentParser()
parser.add_argument("--lr", type=float)
parser.add_argument("--epochs", type=int, default=30)
given = parser.parse_args()
print(f"Namespace(lr={given.lr:.2f}, epochs={given.epochs})")
for epoch in (1, 2, 3):
    print(f"epoch {epoch} val_loss {given.lr / epoch}")
"""
LINUX = unittest.skipUnless(sys.platform == "linux", "the script finds Wallaby through /proc")
# The last value ranks a trial, and a restart gets an empty folder.
ONE_EPOCH = ("budget.epochs=1", "model.resumes=false")
LOSSES = [0.9, 0.3, 0.5, 0.7]


class Script(Project):
    settings = ()

    def setUp(self):
        super().setUp()
        self.share("halted", "starts.log", "ended", "held", "killed")

    def flags(self):
        return [f"--set={it}" for it in self.settings]

    def study(self, script=TRAIN, arguments="--resume {checkpoint}", rest="", **settings):
        self.write("train.py", script)
        settings = settings if "losses" in rest else {"losses": LOSSES, **settings}
        model = "".join(f"{name} = {value!r}\n" for name, value in settings.items())
        trials = "" if "search" in rest else "[budget]\ntrials = 1\n"
        command = f"command = '{sys.executable} train.py {arguments}'\n"
        self.write("study.toml", f"[model]\n{command}{model}[objective]\nmetric = 'val_loss'\n{rest}{trials}")

    def said(self, *more):
        done = self.call("run", "study.toml", "--run", "run", "--plain", "--slots", 1, *self.flags(), *more)
        return done.stdout + done.stderr

    def interrupt(self, number):
        """Signals a run at its halt. Returns what it has said."""
        log = self.root / "first.log"
        with log.open("w") as output:
            command = [program(), "run", "study.toml", "--run", "run", "--plain", *self.flags()]
            run = subprocess.Popen(command, cwd=self.project, env=self.environment, stdout=output, stderr=output)
        self.addCleanup(run.kill)
        self.wait_for((self.project / "halted").exists)
        self.wait_for(lambda: self.has_read_all(log))
        run.send_signal(number)
        run.wait(120)
        return log.read_text()

    def has_read_all(self, log):
        halt = next(line for line in self.text("study.toml").splitlines() if line.startswith("halt"))
        kind, epoch = halt.split("'")[1].split()
        last = int(epoch) - (kind == "saved")
        notes = self.text("run/folders/trial-0/notes.json")
        return f'"epoch":{last}.0' in notes or f"epoch {last}  val_loss" in log.read_text()

    def text(self, path):
        return (self.project / path).read_text()

    def curve(self):
        rows = csv.DictReader(self.text("run/curves.csv").splitlines())
        return [(int(row["epoch"]), float(row["val_loss"])) for row in rows]

    def starts(self):
        return [int(line) for line in self.text("starts.log").split()]


class Defaults(Script):
    def test_the_best_epoch_ranks_and_its_files_are_named(self):
        self.study()
        self.assertNotIn("warning", self.said())
        best = self.json("best", "run")
        self.assertEqual((best["objective"], best["epoch"], self.curve()), (0.3, 2, list(enumerate(LOSSES, 1))))
        self.assertEqual(best["command"].split(), [sys.executable, "train.py"])
        self.assertEqual(
            (self.text(f"{best['files']}/last.pt"), self.text("run/best/final/model.bin")), ("2", "final")
        )
        self.assertFalse((self.project / "run/folders").exists())

    def test_a_signal_repeats_nothing(self):
        for number in (signal.SIGTERM, signal.SIGKILL):
            with self.subTest(number):
                self.setUp()
                self.study(halt="printed 3")
                self.interrupt(number)
                self.assertIn("has resumed", self.said())
                self.assertEqual((self.starts(), self.curve()), ([0, 3], list(enumerate(LOSSES, 1))))

    def test_a_save_without_its_report_is_not_given_up(self):
        self.study(halt="saved 3")
        self.interrupt(signal.SIGKILL)
        self.assertIn("its curve may lack its best value", self.said())
        self.assertEqual((self.starts(), self.curve()), ([0, 3], [(1, 0.9), (2, 0.3), (4, 0.7)]))

    def test_a_paused_program_that_had_run_ahead_loses_no_epoch(self):
        self.check_pruned_curves("EPOCHS, BURST, BEST = 9, 3, 2" + AHEAD)

    def test_a_paused_program_that_had_run_far_ahead_loses_no_epoch(self):
        self.check_pruned_curves("EPOCHS, BURST, BEST = 72, 72, 70" + AHEAD, best=70)

    def test_a_paused_program_that_had_saved_an_unprinted_epoch_starts_over(self):
        self.assertIn("seemed to skip an epoch", self.check_pruned_curves(SAVED_AHEAD))

    def test_a_paused_program_that_had_saved_its_last_epoch_unprinted_starts_over(self):
        self.assertNotIn("warning", self.check_pruned_curves(SAVED_LAST, best=8))
        self.assertEqual({it["epochs"] for it in self.json("trials", "run") if it["end"] == "completed"}, {8})

    @LINUX
    def test_a_paused_program_whose_report_was_read_late_loses_no_epoch(self):
        self.check_pruned_curves(HOLDING + READ_LATE, best=4, policy="halving")
        self.assertEqual({it["epochs"] for it in self.json("trials", "run") if it["end"] == "completed"}, {4})

    def test_a_paused_program_whose_last_save_was_quicker_than_wallaby_loses_no_epoch(self):
        self.check_pruned_curves(SAVED_AT_ONCE, best=4, policy="halving")
        self.assertEqual({it["epochs"] for it in self.json("trials", "run") if it["end"] == "completed"}, {4})

    def test_the_length_of_other_trials_costs_a_longer_one_no_epoch(self):
        self.check_pruned_curves(LONGER, best=4, policy="halving", trials=27)
        completed = [it for it in self.json("trials", "run") if it["end"] == "completed"]
        lengths = [int(self.text(f"../length-{it['config.x']!r}")) for it in completed]
        self.assertEqual([it["epochs"] for it in completed], lengths)
        self.assertEqual(set(lengths), {3, 4})

    def test_a_pause_at_the_last_epoch_costs_no_final_file(self):
        for name in ("model.bin", "epoch"):
            with self.subTest(name):
                self.setUp()
                self.check_pruned_curves(f"EXPORT = {name!r}" + EXPORTING, best=3, policy="halving", trials=27)
                folders = [it for it in ("final", "files") if (self.project / "run/best" / it).exists()]
                self.assertEqual(self.text(f"run/best/{folders[0]}/{name}"), "03")

    def test_a_program_that_always_fails_after_a_rung_falls_back_once(self):
        rest = "[search]\nspace.x = { low = 0.0, high = 1.0 }\npolicy = 'halving'\n[budget]\ntrials = 9\n"
        self.study(script=PRINTING + LISTENING + FAILING_AT_RUNG, arguments="", rest=rest, resumes="latest")
        self.assertIn("out of memory", self.said())
        failed = [it for it in self.json("trials", "run") if it["end"] == "failed"]
        starts = [self.text(f"../starts-{it['config.x']!r}").split() for it in failed]
        self.assertEqual({it.count("3") for it in starts}, {1})

    def test_a_winner_that_the_budget_cannot_finish_is_named(self):
        rest = "[search]\nspace.x = { low = 0.0, high = 1.0 }\n[budget]\ntrainings = 6\n"
        script = "import wallaby\nfor it in range(1, 9): wallaby.report(val_loss=x + abs(it - 2), epoch=it)\n"
        self.study(script=PRINTING + LISTENING + script, arguments="", rest=rest)
        self.assertIn("the budget was too small to train it to its end", self.said())
        self.assertEqual(self.json("trials", "run")[0]["end"], "stopped")

    @LINUX
    def test_the_lines_that_wallaby_had_not_read_when_it_died_are_recorded(self):
        said = self.resume_with_unread("epoch {epoch} val_loss {loss}")
        self.assertNotIn("warning", said)
        self.assertEqual((self.starts(), self.curve()), ([0, 4], [(it, abs(it - 3)) for it in range(1, 6)]))
        self.assertIn("epoch 3 val_loss 0", self.wallaby("logs", "run", 0))

    @LINUX
    def test_unread_lines_without_a_counter_are_repeated(self):
        self.assertIn("goes back and repeats them", self.resume_with_unread("val_loss {loss}"))
        losses = [float(row["val_loss"]) for row in csv.DictReader(self.text("run/curves.csv").splitlines())]
        self.assertEqual((self.starts(), losses), ([0, 2], [2, 1, 0, 1, 2]))

    def test_a_heading_numbers_the_first_value_after_a_pause(self):
        for prefix in ("", "4/4 - 1s - loss: 0.5 - "):
            with self.subTest(prefix):
                self.setUp()
                self.assertNotIn("may be folds", self.check_pruned_curves(f"PREFIX = {prefix!r}" + HEADED))

    def test_a_heading_numbers_the_first_value_after_a_kill(self):
        self.study(script=TRAIN.replace("epoch {epoch} val", "Epoch {epoch}/4\\nval"), halt="printed 2")
        self.interrupt(signal.SIGKILL)
        self.assertNotIn("warning", self.said())
        self.assertEqual((self.starts(), self.curve()), ([0, 2], list(enumerate(LOSSES, 1))))

    @LINUX
    def test_printed_steps_count_while_a_study_is_stopping(self):
        for has_handler in (False, True):
            with self.subTest(has_handler):
                self.setUp()
                script = f"HAS_HANDLER = {has_handler}" + PRINTING + HOLDING + NOTICED
                rest = "[search]\nspace.x = [0]\npolicy = 'median'\n"
                self.study(script=script, arguments="", rest=rest)
                self.assertNotIn("warning", self.said() + self.said())
                rows = csv.DictReader(self.text("run/curves.csv").splitlines())
                self.assertEqual([int(row["step"]) for row in rows], [50, 100, 150, 200, 250])

    def resume_with_unread(self, line):
        self.study(script=f"LINE = {line!r}" + PRINTING + HOLDING + UNREAD, arguments="", x=0)
        self.assertEqual(self.call("run", "study.toml", "--run", "run").returncode, -signal.SIGKILL)
        return self.said()

    def test_a_paused_program_that_fails_on_a_later_save_starts_over(self):
        self.assertIn("failed on that save", self.check_pruned_curves(TORN))

    def test_a_program_that_has_run_ahead_finishes_its_save_before_a_pause(self):
        self.check_pruned_curves(OVERWRITING)

    def check_pruned_curves(self, script, best=2, policy=None, trials=9):
        budget = f"policy = '{policy}'\n[budget]\ntrials = {trials}\n" if policy else "[budget]\ntrainings = 5\n"
        rest = "[search]\nspace.x = { low = 0.0, high = 1.0 }\n" + budget
        self.study(script=PRINTING + LISTENING + script, arguments="", rest=rest, resumes="latest")
        said = self.said()
        self.assertNotIn("its curve may lack", said)
        trials, rows = self.json("trials", "run"), list(csv.DictReader(self.text("run/curves.csv").splitlines()))
        self.assertEqual({row["end"] for row in trials}, {"completed", "stopped"})
        for trial in trials:
            epochs = [int(row["epoch"]) for row in rows if int(row["trial"]) == trial["trial"]]
            self.assertEqual(epochs, list(range(1, trial["epochs"] + 1)))
            self.assertEqual(trial["objective"], trial["config.x"] + max(best - trial["epochs"], 0))
        return said

    def test_printed_arguments_hide_no_column(self):
        self.study(script=ECHO, arguments="--lr {lr}", rest="[search]\nspace.lr = [0.251, 0.5]\n")
        self.write("study.toml", self.text("study.toml").replace("[search]", "[search]\npolicy = 'none'"))
        self.said()
        rows = self.json("trials", "run", "--where", "lr > 0")
        self.assertEqual([(row["lr"], row["epochs"]) for row in rows], [(0.25, 3), (0.5, 3)])
        self.assertIn("which is config.lr", self.call("trials", "run", "--where", "lr > 0").stderr)

    def test_an_objective_with_a_columns_name_converts_to_optunas_value(self):
        self.study(script="import wallaby\nwallaby.report(rank=7)", arguments="")
        self.said("--set", "objective.metric=rank", "--set", "objective.direction=minimize")
        self.assertEqual([it.value for it in results_of_run(Study(self.project / "run")).trials], [7])

    def test_a_reported_epoch_leaves_the_parquet_tables_readable(self):
        self.study(script="import wallaby\nwallaby.report(val_loss=1, epoch=0, epochs=7)", arguments="")
        self.said()
        self.wallaby("export", "run", "--format", "parquet")
        # In another process, since Arrow's threads would keep later tests from forking.
        read = "import sys, pandas; print(pandas.read_parquet(sys.argv[1])[sys.argv[2:]].values.tolist())"
        for table, name, expected in (("trials", "epochs", [[1, 7]]), ("epochs", "epoch", [[1, 0]])):
            path = self.project / f"run/export/{table}.parquet"
            values = subprocess.check_output([sys.executable, "-c", read, path, name, f"metric.{name}"])
            self.assertEqual(json.loads(values), expected)

    def test_the_winners_command_creates_its_folder(self):
        self.study(script="print('val_loss: 1')", arguments="&& touch $WALLABY_FOLDER/a")
        self.said()
        subprocess.run(self.json("best", "run")["command"], shell=True, cwd=self.project, check=True)
        self.assertTrue((self.project / "output/a").exists())

    def test_a_program_that_starts_over_is_said_to(self):
        self.study(arguments="", halt="printed 3")
        self.interrupt(signal.SIGKILL)
        self.assertIn("started over, although $WALLABY_FOLDER had its files", self.said())
        self.assertEqual((self.starts(), self.curve()), ([0, 0], list(enumerate(LOSSES, 1))))

    def test_a_retry_finds_the_folder_of_the_failure(self):
        self.study(fail="end")
        self.assertIn("the upload failed", self.said())
        self.write("fixed", "")
        self.wallaby("retry", "run")
        self.assertEqual((self.starts(), self.json("best", "run")["end"]), ([0, 4], "completed"))

    def test_what_is_saved_after_the_only_value_is_kept_with_it(self):
        script = "import os, time\nprint('val_loss: 0.5', flush=True)\ntime.sleep(1)\n"
        self.study(
            script=script + "open(os.environ['WALLABY_FOLDER'] + '/model.pt', 'w').write('m')", arguments=""
        )
        self.assertNotIn("note:", self.said())
        self.assertEqual(self.text("run/best/files/model.pt"), "m")
        self.assertTrue(
            (self.project / "run/best/files/model.pt").samefile(self.project / "run/best/final/model.pt")
        )

    def test_a_model_that_is_saved_at_the_end_has_the_last_value(self):
        self.study(script=TRAIN.replace("    save(epoch)\n", ""))
        self.said()
        best = self.json("best", "run")
        self.assertEqual((best["objective"], best["files"]), (LOSSES[-1], "run/best/files"))
        self.assertEqual(self.text("run/best/files/model.bin"), "final")

    def test_values_that_may_be_folds_are_no_curve(self):
        for line, warning in [
            ("print(f'val_loss: {loss}')", "without a rising epoch or step"),
            ("print(f'iteration {at} val_loss: {loss}')", "may be folds"),
            ("report(val_loss=loss, step=at % 2)", "starts over within a trial"),
        ]:
            with self.subTest(line):
                self.setUp()
                first = "from wallaby import report\n" if "report" in line else ""
                self.study(script=f"{first}for at, loss in enumerate({LOSSES}):\n    {line}", arguments="")
                self.assertIn(warning, self.said())
                self.assertEqual(self.json("best", "run")["objective"], 0.7)

    def test_a_restart_between_two_folds_changes_no_result(self):
        self.study(script=FOLDS, arguments="")
        self.assertNotIn("other values", self.said())
        self.assertEqual(self.curve(), [(1, 0.1), (2, 0.2), (1, 0.3), (2, 0.4)])
        self.assertEqual(self.json("best", "run")["objective"], 0.4)

    def test_a_program_that_prints_every_step_keeps_its_best_value(self):
        script = "for step in range(1, 5001):\n    print(f'step {step} val_loss: {abs(step - 4321) + 0.5}')"
        self.study(script=script, arguments="")
        self.said()
        self.assertEqual(self.json("best", "run")["objective"], 0.5)
        self.assertLess(len(self.text("run/curves.csv").splitlines()), 2000)

    def test_a_configuration_file_is_filled(self):
        self.write("config.yaml", "rate: {rate}\nout: $WALLABY_FOLDER\nresume: {checkpoint}\n")
        script = "import sys\nw = open(sys.argv[1]).read().split()\nprint('val_loss:', float(w[1]) + len(w))"
        self.study(script=script, arguments="{file:config.yaml}", rest="[search.space]\nrate = [0.5, 0.25]\n")
        self.assertNotIn("warning", self.said())
        best = self.json("best", "run")
        again = subprocess.check_output(best["command"], shell=True, cwd=self.project, text=True)
        self.assertEqual((best["objective"], again), (4.25, "val_loss: 4.25\n"))

    def test_a_save_right_after_the_print_counts_also_after_another_file(self):
        script = TRAIN.replace("    save(epoch)\n", "    (folder / 'history.json').write_text(str(epoch))\n")
        script = script.replace('reach(f"printed {epoch}")', "time.sleep(0.05); save(epoch)")
        self.study(script=script.replace("sleep(0.4)", "sleep(2)"), losses=[0.3, 0.9])
        self.said()
        self.assertEqual(self.text("run/best/files/last.pt"), "1")


class OneEpoch(Script):
    settings = ONE_EPOCH

    def test_the_last_value_ranks_and_the_curve_is_recorded(self):
        self.study(arguments="", rest=f"[search.space]\nlosses = [{LOSSES}, [0.6, 0.55]]\n")
        said = self.said()
        self.assertIn("epoch 2  val_loss 0.3000", said)
        self.assertEqual(self.json("best", "run")["objective"], 0.55)
        self.assertEqual(sorted(self.curve()), sorted([*enumerate(LOSSES, 1), (1, 0.6), (2, 0.55)]))
        self.assertEqual(len(self.text("run/metrics.csv").splitlines()), 3)

    def test_an_interrupted_folder_is_set_aside_and_that_is_said(self):
        self.study(arguments="", halt="printed 3")
        self.assertIn("run/folders/trial-0/files; such a trial starts again", self.interrupt(signal.SIGTERM))
        self.assertIn("run/folders/trial-0-interrupted/files", self.said())
        self.assertEqual((self.starts(), self.curve()), ([0, 0], list(enumerate(LOSSES, 1))))
        self.assertEqual(self.text("run/folders/trial-0-interrupted/files/last.pt"), "3")


class LateError(Script):
    def test_retries_that_fail_on_the_save_lose_no_file(self):
        refuses = "import sys\nassert len(sys.argv) == 1, 'nothing to resume'\n"
        self.study(script=refuses + TRAIN, fail="end")
        codes = [self.call("run", "study.toml", "--run", "run").returncode]
        codes += [self.call("retry", "run").returncode for _ in range(3)]
        self.assertEqual(codes, [9] * 4)
        self.call("weights", "run", 0, "--last", "--files", "run/left")
        self.assertIn("final", [it.read_text() for it in (self.project / "run").rglob("model.bin")])

    def test_the_folder_and_all_values_are_kept(self):
        for settings in [(), ONE_EPOCH, ("budget.epochs=4", "model.resumes=false")]:
            with self.subTest(settings):
                self.setUp()
                self.settings = settings
                self.study(arguments="", fail="end")
                self.assertIn("`wallaby weights run 0 --last --files DIR`", self.said())
                self.wallaby("weights", "run", 0, "--last", "--files", "left")
                self.assertEqual(
                    (self.text("left/model.bin"), self.curve()), ("final", list(enumerate(LOSSES, 1)))
                )
                self.assertEqual(self.json("trials", "run")[0]["end"], "failed")


class OnACluster(Script):
    def test_a_curve_and_the_folder_of_a_failure_reach_the_client(self):
        python = python_for_other_accounts() or sys.executable
        self.study(script=TRAIN.replace('"starts.log"', "os.devnull"), arguments="", fail="end")
        self.write("study.toml", self.text("study.toml").replace(sys.executable, python))
        self.start_cluster(3, lambda name: [], python=python)
        self.wallaby("submit", "study.toml")
        self.end_of("study")
        self.wallaby("weights", "study", 0, "--last", "--files", "left")
        self.call("fetch", "study", "run")
        self.assertEqual((self.text("left/model.bin"), self.curve()), ("final", list(enumerate(LOSSES, 1))))


class Rows(Script):
    def rows(self, text, settings=()):
        script = f"import os\nopen(os.environ['WALLABY_FOLDER'] + '/m.csv', 'w').write({text!r})"
        self.setUp()
        self.settings = settings
        self.study(script=script, arguments="", rest="file = 'm.csv'\n")
        return self.said()

    def test_rows_without_a_rising_step_are_no_curve(self):
        for settings in ((), ONE_EPOCH):
            self.assertIn("a row for each fold", self.rows("fold,val_loss\n0,0.1\n1,0.9\n", settings))
            self.assertIn("may be folds", self.rows("val_loss\n0.1\n0.9\n", settings))
            self.assertEqual(self.json("best", "run")["objective"], 0.9)
        self.rows("epoch,val_loss\n0,0.1\n1,0.9\n")
        self.assertEqual((self.json("best", "run")["objective"], self.curve()), (0.1, [(0, 0.1), (1, 0.9)]))
