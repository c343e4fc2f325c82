"""Files that trials write: their metrics, and what a later trial reads."""

import csv
import sys

from projects import Project

# It writes its table again for each epoch, as pandas would.
TABLE = """
import pathlib, sys, time

path, rows = pathlib.Path(sys.argv[2], "metrics.csv"), ["epoch,loss", "0,nan"]
path.parent.mkdir(parents=True, exist_ok=True)
for epoch in (1, 2, 3):
    print("loss is not printed")
    rows.append(f"{epoch},{int(sys.argv[1]) - epoch}")
    path.write_text("\\n".join(rows) + "\\n")
    time.sleep(0.1)
"""

INHERITS = """
import pathlib, sys

path = pathlib.Path(f"state-{sys.argv[2]}")
if not path.exists():
    path.write_text(sys.argv[1])
print("loss:", path.read_text())
"""


class WrittenFiles(Project):
    def study(self, script, argument, more="", values=(10, 20)):
        self.write("train.py", script)
        model = f'model.command = "{sys.executable} train.py {{x}} {argument}"\nsearch.space.x = {list(values)}'
        return self.write("study.toml", f'{model}\nobjective.metric = "loss"\nbudget.epochs = 3\n{more}')

    def losses(self, study):
        self.wallaby("run", study, "--new")
        rows = csv.DictReader(max(self.project.glob("runs/*/metrics.csv")).read_text().splitlines())
        return sorted(float(row["loss"]) for row in rows)

    def test_the_error_names_the_key_that_reads_the_file(self):
        for folder, name in [("$WALLABY_FOLDER", "metrics.csv"), ("out/{trial}", "out/{trial}/metrics.csv")]:
            key = f'objective.file = "{name}"'
            self.assertIn(key, self.refusal("run", self.study(TABLE, folder, values=(70, 80)), "--new"))
            self.assertEqual(self.losses(self.study(TABLE, folder, key)), [7, 8, 9, 17, 18, 19])

    def test_rows_that_are_moved_by_a_rewrite_do_not_count_again(self):
        script = TABLE.replace(
            "    time.sleep(0.1)", "    time.sleep(0.3)\n    rows = [it for it in rows if it[0] != '0']"
        )
        study = self.study(script, "$WALLABY_FOLDER", 'objective.file = "metrics.csv"', [10])
        self.assertEqual(self.losses(study), [7, 8, 9])

    def test_a_file_that_holds_only_the_newest_value_is_warned_of(self):
        script = TABLE.replace("join(rows)", "join([rows[0], rows[-1]])").replace("0.1)", "1.5)")
        done = self.call("run", self.study(script, "$WALLABY_FOLDER", 'objective.file = "metrics.csv"', [10]))
        self.assertIn("overwritten with each value", done.stdout + done.stderr)

    def test_concurrent_trials_need_a_file_each(self):
        keys = 'objective.file = "metrics.csv"\nrun.slots = 2\n'
        shared = self.study(TABLE, ".", keys + 'code.working_directory = "shared"')
        self.assertIn("concurrent trials share this file", self.refusal("run", shared))
        self.assertEqual(self.losses(self.study(TABLE, ".", keys)), [7, 8, 9, 17, 18, 19])

    def test_tensorboard_events_are_read(self):
        keys = 'objective.file = "metrics.csv"\nrun.tensorboard = true'
        self.losses(self.study(TABLE, "$WALLABY_FOLDER", keys, [10]))
        copy = 'import shutil, sys\nshutil.copytree("runs/study-1/tensorboard", sys.argv[2] + "/board")'
        study = self.study(copy, "$WALLABY_FOLDER", 'objective.file = "**/*tfevents*"', [0])
        self.assertEqual(self.losses(study), [7, 8, 9])

    def test_a_trial_does_not_read_the_output_of_another_trial_or_run(self):
        for argument, values in [("{trial}", [10, 20]), ("{trial}", [30, 40]), ("all", [50, 60])]:
            self.assertEqual(self.losses(self.study(INHERITS, argument, "run.slots = 1", values)), values)
        self.assertEqual((self.project / "state-1").read_text(), "40")
