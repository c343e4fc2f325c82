"""A script that counts steps, ended at chosen points: where it resumes, and that its values stay the same."""

import csv
import signal
import subprocess
import sys

from accounts import python_for_other_accounts
from projects import Project

from wallaby.process import program

# It waits once at the point `halt`, for the test to end it.
TRAIN = """
import json, os, pathlib, signal, sys, time, wallaby

config, folder = json.loads(os.environ["WALLABY_CONFIG"]), wallaby.folder()
notes, style, stopping = pathlib.Path(config["notes"]), config["style"].split(), []
# With a handler, a drain would signal it if the test let it wait for a few seconds.
if "waits" not in style:
    signal.signal(signal.SIGTERM, lambda *_: stopping.append(1))

def reach(point):
    if config["halt"] == f"{point} {step}" and not (notes / "halted").exists():
        (notes / "halted").touch()
        while not stopping or point == "writing":
            if "waits" in style and (notes / "go").exists():
                return
            time.sleep(0.01)
        # The shell around it has exited by then.
        time.sleep(0.6)
        print("stopping")

def save():
    if "large" in style and not (folder / "base").exists():
        (folder / "base").write_bytes(b"1" * 70_000_000)
    with open(folder / "model", "w") as file:
        print(step, file=file, flush=True)
        reach("writing")
        print(weight, file=file)
    reach("between")
    (folder / "optimizer").write_text(str(step))
    if "asks" in style:
        wallaby.checkpoint()

step = weight = 0
if (folder / "model").exists():
    step, weight = map(int, (folder / "model").read_text().split())
    assert (folder / "optimizer").read_text() == str(step)
print(step, wallaby.context().epoch, file=open(notes / "starts", "a"))
while step < config["steps"]:
    step += 1
    weight += step
    reach("step")
    if step % config["saves"] == 0:
        save()
        reach("saved")
    if step % config["reports"] == 0 or stopping and "evaluates" in style:
        wallaby.report(loss=-weight, step=step)
    if stopping:
        save()
        sys.exit(0)
"""
CALL = """
import wallaby

def train(config):
    exec(open("train.py").read(), {})

wallaby.run(train, space=%r, metric="loss", epochs=4, settings={"model.resumes": "latest"})
"""
EPOCHS = "epochs = 4"
MARKS = 'progress = { name = "step", every = 20, total = 40 }'


class Script(Project):
    def study(self, resumes='"latest"', budget=EPOCHS, python=sys.executable, **settings):
        self.notes = self.root / "notes"
        self.notes.mkdir(exist_ok=True)
        self.notes.chmod(0o777)
        usual = {"notes": str(self.notes), "style": " ", "halt": "never", "steps": 40, "saves": 5, "reports": 10}
        model = "\n".join(f"{name} = {value!r}" for name, value in {**usual, **settings}.items())
        self.write("train.py", TRAIN)
        rest = f'[objective]\nmetric = "loss"\n[budget]\ntrials = 1\n{budget}'
        head = f"[model]\nresumes = {resumes}" if resumes else "[model]"
        self.write("study.toml", f'{head}\ncommand = "{python} train.py"\n{model}\n{rest}')

    def said(self, *arguments):
        done = self.call(*arguments or ("run", "study.toml", "--run", "run", "--plain"))
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def interrupt(self, number, after="", is_ready=lambda: True):
        """Signals a run at its halt, once its events have `after`. Returns what the next run says."""
        command, log = [program(), "run", "study.toml", "--run", "run", "--json"], self.root / "events.log"
        with log.open("w") as events:
            run = subprocess.Popen(command, cwd=self.project, env=self.environment, stdout=events)
        self.addCleanup(run.kill)
        self.run_process = run
        self.wait_for(lambda: (self.notes / "halted").exists() and after in log.read_text() and is_ready())
        run.send_signal(number)
        run.wait(120)
        return self.said()

    def starts(self, column=0):
        return [int(line.split()[column]) for line in (self.notes / "starts").read_text().splitlines()]

    def check(self, starts, steps=(10, 20, 30, 40)):
        rows = csv.DictReader((self.project / "run/metrics.csv").read_text().splitlines())
        found = [(float(row["step"]), float(row["loss"])) for row in rows]
        self.assertEqual((self.starts(), found), (starts, [(it, -it * (it + 1) / 2) for it in steps]))


class Latest(Script):
    def test_the_save_on_sigterm_counts_and_the_run_verifies(self):
        self.study(halt="step 27", style="large")
        self.assertNotIn("warning", self.interrupt(signal.SIGTERM))
        self.check([0, 27])
        self.assertFalse((self.project / "run/folders").exists())
        self.wallaby("verify", "run")

    def test_a_restored_file_that_is_changed_in_place_is_stored_again(self):
        self.study(halt="step 27", style="large")
        change = 'if step:\n    open(folder / "base", "r+").write("2")\nwhile step <'
        self.write("train.py", TRAIN.replace("while step <", change))
        self.interrupt(signal.SIGTERM)
        self.assertEqual((self.project / "run/best/files/base").read_bytes()[:2], b"21")

    def test_a_report_that_is_due_after_sigterm_counts(self):
        self.study(halt="step 30", saves=7)
        self.interrupt(signal.SIGTERM)
        self.check([0, 30])

    def test_an_evaluation_because_of_sigterm_does_not(self):
        self.study(halt="step 27", style="evaluates")
        self.interrupt(signal.SIGTERM)
        self.check([0, 27])

    def test_a_save_survives_a_kill(self):
        self.study(halt="step 27")
        self.interrupt(signal.SIGKILL)
        self.check([0, 25])

    def test_a_save_that_a_kill_tears_is_not_loaded(self):
        self.study(halt="writing 25")
        notes = self.project / "run/folders/trial-0/notes.json"
        self.interrupt(signal.SIGKILL, is_ready=lambda: '"open":["model"]' in notes.read_text())
        self.check([0, 20])

    def test_a_save_that_has_ended_since_the_last_poll_is_not_torn(self):
        self.study(halt="writing 25")
        self.write(
            "train.py",
            TRAIN.replace('or point == "writing"', 'and not (notes / "go").exists()').replace(
                'reach("saved")',
                'step == 25 and (notes / "go").exists() and ((notes / "saved").touch(), time.sleep(99))',
            ),
        )
        notes = self.project / "run/folders/trial-0/notes.json"

        def has_finished_unseen():
            if '"open":["model"]' not in notes.read_text():
                return False
            self.run_process.send_signal(signal.SIGSTOP)
            (self.notes / "go").touch()
            return self.wait_for((self.notes / "saved").exists)

        self.interrupt(signal.SIGKILL, is_ready=has_finished_unseen)
        self.check([0, 25])

    def test_a_save_that_outlasts_the_grace_period_is_not_loaded(self):
        self.study(halt="writing 25", budget=f'{EPOCHS}\ngrace_period = "1s"')
        self.assertIn("in the middle of a save", self.interrupt(signal.SIGTERM))
        self.check([0, 20])

    def test_a_stored_save_that_the_script_rejects_gives_way_to_the_one_before(self):
        self.study(halt="between 25")
        self.assertIn("failed on its newest save", self.interrupt(signal.SIGKILL, "snapshot_stored"))
        self.check([0, 20])

    def test_an_evaluation_that_was_cut_off_is_made_up_for(self):
        self.study(halt="saved 30")
        self.interrupt(signal.SIGKILL, "snapshot_stored")
        self.check([0, 30, 20])

    def test_so_is_the_last_one(self):
        self.study(halt="saved 40", budget="epochs = 1")
        self.interrupt(signal.SIGKILL)
        self.check([0, 40, 30], [40])

    def test_files_that_are_ahead_of_their_printed_epoch_cost_no_epoch(self):
        self.study(halt="end 40")
        # All values arrive at once, after the last save.
        script = TRAIN.replace(
            "wallaby.report(loss=-weight, step=step)", "lines += f'step={step} loss={-weight}\\n'"
        )
        self.write("train.py", f"lines = ''{script}os.write(1, lines.encode())\nreach('end')")
        self.interrupt(signal.SIGKILL, '"epoch":3')
        rows = csv.DictReader((self.project / "run/metrics.csv").read_text().splitlines())
        self.assertEqual([float(row["loss"]) for row in rows], [-55, -210, -465, -820])

    def test_a_python_script_passes_sigterm_on_to_its_function(self):
        self.study()
        space = {"notes": str(self.notes), "style": "a", "halt": "step 27", "steps": 40, "saves": 5, "reports": 10}
        self.write("call.py", CALL % {name: [value] for name, value in space.items()})
        command, options = [sys.executable, "call.py"], {"cwd": self.project, "env": self.environment}
        with subprocess.Popen(command, **options) as caller:
            self.wait_for((self.notes / "halted").exists)
            caller.terminate()
        subprocess.run(command, check=True, **options)
        self.assertEqual((caller.returncode, self.starts()), (-signal.SIGTERM, [0, 27]))

    def submit_until_halt(self, **settings):
        """Returns the node that runs the trial."""
        python = python_for_other_accounts() or sys.executable
        self.study(python=python, **settings)
        self.start_cluster(3, lambda name: [], python=python)
        self.wallaby("submit", "study.toml")
        self.wait_for((self.notes / "halted").exists)
        return self.wait_for(lambda: [it["name"] for it in self.json("nodes") if it["running"]])[0]

    def check_cluster(self, starts):
        self.end_of("study")
        self.wallaby("fetch", "study", "run")
        self.check(starts)

    def test_a_node_hands_the_save_over(self):
        busy = self.submit_until_halt(halt="step 27", style="large")
        self.nodes[busy].terminate()
        self.check_cluster([0, 27])

    def test_a_node_hands_a_first_save_over_by_default(self):
        busy = self.submit_until_halt(resumes=None, halt="step 27", saves=99)
        self.nodes[busy].terminate()
        self.check_cluster([0, 27])

    def drain_at_step_17(self, saves):
        busy = self.submit_until_halt(resumes=None, halt="step 17", style="waits", saves=saves)
        self.wallaby("drain", busy)
        self.wait_for(lambda: any(it["state"] == "draining" for it in self.json("nodes")))
        (self.notes / "go").touch()

    def test_a_drain_waits_for_a_script_that_has_saved_nothing(self):
        self.drain_at_step_17(saves=99)
        self.check_cluster([0])

    def test_a_drain_moves_a_script_that_has_saved(self):
        self.drain_at_step_17(saves=5)
        self.end_of("study")
        first, second = self.starts()
        self.assertTrue(first == 0 and second >= 20, second)


class Reported(Script):
    def test_a_later_save_is_discarded_and_that_is_said(self):
        self.study("true", halt="step 27")
        self.assertIn('model.resumes = "latest"', self.interrupt(signal.SIGTERM))
        self.check([0, 20])

    def test_a_report_stores_the_folder_without_epochs(self):
        self.study("true", "epochs = 1", halt="step 32")
        self.interrupt(signal.SIGKILL)
        self.check([0, 30], [40])
        self.assertEqual(self.starts(1), [0, 3])
        self.wallaby("verify", "run")

    def test_a_large_checkpoint_counts_once_its_call_has_returned(self):
        self.study("true", halt="saved 5", style="asks large")
        self.interrupt(signal.SIGKILL)
        self.check([0, 5])

    def test_a_finished_script_trains_longer_and_is_cloned(self):
        self.study("true", steps=30)
        self.said()
        self.study("true", steps=50)
        self.said("extend", "run", "--trial", 0, "--epochs", 5, "--accept-changes")
        self.study("true", steps=60)
        self.said("enqueue", "run", "--from", 0, "--weights", "--epochs", "+1", "--accept-changes")
        self.check([0, 30, 50], range(10, 70, 10))

    def test_a_report_after_the_last_save_does_not_rank(self):
        self.study("true", saves=30)
        self.said()
        best = self.json("best", "run")
        self.assertEqual((best["objective"], best.get("files_note")), (-sum(range(31)), None))

    def test_check_proves_the_resuming_or_says_what_differs(self):
        check = ("check", "study.toml", "--trial", "--interrupt")
        self.study("true")
        self.assertIn("has the same results", self.said(*check))
        self.write("train.py", TRAIN.replace("step, weight = map", "step, _ = map"))
        self.assertIn("differs in epoch 3: loss = -255 instead of -465", self.refusal(*check))
        self.write("train.py", TRAIN.replace('(folder / "model").exists()', "False"))
        self.assertIn("it starts over", self.refusal(*check))


class Progress(Script):
    def test_repeated_steps_count_once_and_the_budget_ends_the_trial(self):
        self.study(budget=MARKS, halt="step 29", saves=15, reports=2, steps=99)
        self.assertNotIn("warning", self.interrupt(signal.SIGKILL))
        self.check([0, 15], [20, 40])

    def test_a_mark_that_was_cut_off_is_made_up_for(self):
        self.study(budget=MARKS, halt="saved 20", reports=20)
        self.interrupt(signal.SIGKILL)
        self.check([0, 20, 0], [20, 40])

    def test_a_script_prints_and_saves_after_sigterm(self):
        self.study(budget=MARKS, halt="step 20", saves=99, reports=20)
        printing = 'print(f"step {step}/40 | loss: {-weight}"); time.sleep(0.5)'
        self.write("train.py", TRAIN.replace("wallaby.report(loss=-weight, step=step)", printing))
        self.interrupt(signal.SIGTERM)
        self.check([0, 20], [20, 40])

    def test_a_report_stands_for_the_marks_that_it_has_passed(self):
        self.study("false", 'progress = { name = "step", every = 10, total = 60 }', reports=20, steps=60)
        self.assertIn("unequal progress", self.said())
        self.check([0], [20, 20, 40, 40, 60])

    def test_the_last_report_counts_short_of_its_mark(self):
        self.study("false", MARKS, steps=30)
        self.assertNotIn("warning", self.said())
        self.check([0], [20, 30])

    def test_a_wrong_key_is_explained(self):
        for budget, error in [
            ('progress = "step"', "every = 500"),
            (MARKS.replace("40", "50"), "such as 60"),
            (f"{MARKS}\nepochs = 3", "makes 2 epochs"),
            (MARKS.replace("step", "tokens"), "a report has only: loss, step"),
        ]:
            self.study(budget=budget)
            self.assertIn(error, self.refusal("run", "study.toml"))
