"""Editing a study's code or ranges: what each start says, and `--accept-changes`."""

import json
import os
import re
import shlex
import shutil
import signal
import subprocess

from projects import Project

from wallaby.process import program

STUDY = """
    [model]
    command = "python3 train.py {x}"

    [search]
    sampler = "grid"
    space.x = [1, 2, 3]

    [objective]
    metric = "loss"
"""

WITHOUT_RESUMING = STUDY.replace("[model]", "[model]\nresumes = false")

BUGGY = """
    import sys

    x = int(sys.argv[1])
    print("loss:", {1: 0.5, 2: 0.4}[x] + float(open("offset.txt").read()))
"""

FIXED = BUGGY.replace("2: 0.4}", "2: 0.45, 3: 0.3, 4: 0.2}")

# Reports two epochs, then waits for the file `go`.
WAITING = """
    import os, sys, time

    for epoch in (1, 2, 3):
        if epoch == 3:
            open("waiting", "w").close()
            while not os.path.exists("go"):
                time.sleep(0.02)
        print("epoch", epoch, "loss:", 10 + int(sys.argv[1]) + 1 / epoch)
"""

CLASS = """
    class Line:
        def build(self, config, data): pass
        def train(self, rows): pass
        def scores(self, rows): return [[x[0]] for x in rows.x]
        def save(self, path): open(path, "w").write("line")
        def load(self, path): pass
"""


class Edits(Project):
    def setUp(self):
        super().setUp()
        self.write("study.toml", STUDY)
        self.write("train.py", BUGGY)
        self.write("offset.txt", "0")

    def said(self, *arguments):
        done = self.call(*arguments)
        self.assertEqual(done.returncode, 0, done.stdout + done.stderr)
        return done.stdout + done.stderr

    def rows(self, study="run"):
        """Each trial's x, end, objective and revision."""
        rows = sorted(self.json("trials", study), key=lambda row: row["trial"])
        return [(row["config.x"], row["end"], row["objective"], row.get("revision")) for row in rows]

    def start_waiting(self):
        self.write("train.py", WAITING)
        self.share("waiting", "go")
        self.write("study.toml", WITHOUT_RESUMING + "\n[budget]\nepochs = 3\n[run]\nslots = 1\n")
        command = [program(), "run", "study.toml", "--run", "run", "--plain"]
        options = {"stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
        run = subprocess.Popen(command, cwd=self.project, env=self.environment, **options)
        self.addCleanup(run.kill)
        next(line for line in run.stdout if "epoch 2/3" in line)
        self.wait_for((self.project / "waiting").exists)
        return run


class Local(Edits):
    def test_each_start_says_what_it_is(self):
        self.write("train.py", FIXED)
        run = ("run", "study.toml", "--run", "run", "--set", "budget.trials=2")
        self.assertIn("new study study in run:", self.said(*run))
        self.assertIn("study in run is already finished", self.said(*run))
        self.assertIn("extending study in run:", self.said("extend", "run", "--trials", 3))

    def test_a_new_run_beside_a_similar_one_says_how_to_continue_that(self):
        self.write("train.py", FIXED)
        self.said("run", "study.toml", "--set", "budget.trials=2")
        said = self.said("run", "study.toml", "--set", "budget.trials=3")
        self.assertIn("differs from runs/study-1", said)
        self.assertIn("budget.trials was 2, now 3", said)
        self.said(*shlex.split(re.search(r"`wallaby (extend .*?)`", said)[1]))
        self.assertEqual(len(self.rows("runs/study-1")), 3)

        self.write("study.toml", STUDY.replace("[1, 2, 3]", "[1, 2, 3, 4]"))
        said = self.said("run", "study.toml", "--set", "budget.trials=4")
        self.assertIn("search.space.x was [1,2,3], now [1,2,3,4]", said)
        flags = shlex.split(re.search(r"`(--run .*?)`", said)[1])
        self.said("run", "study.toml", "--set", "budget.trials=4", *flags)
        self.assertEqual([row[3] for row in self.rows("runs/study-2")], [1, 1, 1, 2])

    def test_a_fix_is_refused_without_the_flag_and_retried_with_it(self):
        self.said("run", "study.toml", "--run", "run")
        before = self.rows()
        self.write("train.py", FIXED)
        for command in (["retry", "run"], ["run", "study.toml", "--run", "run"]):
            refusal = self.refusal(*command)
            self.assertIn("train.py", refusal)
            self.assertIn("`--accept-changes`", refusal)
            self.assertEqual(self.rows(), before)

        said = self.said("retry", "run", "--accept-changes")
        self.assertIn("the ranking mixes revisions 1 to 2, which differ in train.py", said)
        self.assertEqual(
            self.rows(), [(1, "completed", 0.5, 1), (2, "completed", 0.4, 1), (3, "completed", 0.3, 2)]
        )
        self.assertEqual(self.json("best", "run")["revision"], 2)
        # Trial 1 gives another loss with today's code.
        for trial in (1, 2):
            self.said("verify", "run", "--trial", trial)
        self.assertIn("already finished", self.said("run", "study.toml", "--run", "run"))

        self.write("train.py", BUGGY)
        self.assertIn("train.py", self.refusal("run", "study.toml", "--run", "run"))

    def test_extend_takes_the_ranges_of_the_study_file(self):
        self.write("train.py", FIXED)
        self.said("run", "study.toml", "--run", "run", "--set", "budget.trials=3")
        self.write("study.toml", STUDY.replace("[1, 2, 3]", "[2, 3, 4]"))
        self.said("extend", "run", "--trials", "+5", "--accept-changes")
        self.assertEqual([(row[0], row[3]) for row in self.rows()], [(1, 1), (2, 1), (3, 1), (4, 2)])

    def test_a_rejected_request_records_no_revision(self):
        self.said("run", "study.toml", "--run", "run")
        before = self.rows()
        self.write("train.py", FIXED)
        self.refusal("extend", "run", "--trials", "many", "--accept-changes")
        refusal = self.refusal("run", "study.toml", "--run", "run", "--accept-changes", "--set", "study.seed=5")
        self.assertIn("study.seed was 0, now 5", refusal)
        self.assertEqual(self.rows(), before)

    def test_a_changed_command_reaches_retried_trials(self):
        self.said("run", "study.toml", "--run", "run")
        self.write("other.py", FIXED)
        self.write("study.toml", STUDY.replace("train.py", "other.py"))
        self.said("retry", "run", "--accept-changes")
        self.assertEqual(self.rows()[2], (3, "completed", 0.3, 2))

    def test_a_snapshot_is_replaced_and_the_old_one_kept(self):
        self.write("study.toml", STUDY + "\n[code]\nsnapshot = true\n")
        self.said("run", "study.toml", "--run", "run")
        self.write("train.py", BUGGY + "    # A comment.\n")
        self.assertIn("already finished", self.said("run", "study.toml", "--run", "run"))
        self.write("train.py", FIXED)
        self.assertIn("--accept-changes", self.said("retry", "run"))
        self.assertEqual(self.rows()[2][1], "failed")
        self.said("retry", "run", "--accept-changes")
        self.assertEqual(self.rows()[2], (3, "completed", 0.3, 2))
        self.said("clean", "run", "--yes")
        self.said("verify", "run", "--trial", 1)

    def test_a_comment_is_no_change(self):
        run = self.start_waiting()
        self.write("train.py", WAITING + "    # TODO: try a schedule\n")
        self.write("go", "")
        output = run.communicate()[0]
        self.assertEqual(run.returncode, 0, output)
        self.assertNotIn("changed", output)

    def test_an_edit_lets_the_running_trial_finish_and_then_pauses(self):
        run = self.start_waiting()
        self.write("train.py", WAITING.replace("10 +", "20 +"))
        self.write("go", "")
        self.assertIn("--accept-changes", run.communicate()[0])
        self.assertEqual([row[1] for row in self.rows()].count("completed"), 1)
        self.assertIn("resuming study in run, revision 2", self.said("resume", "run", "--accept-changes"))
        self.assertEqual([(int(row[2]), row[3]) for row in self.rows()], [(11, 1), (22, 2), (23, 2)])

    def test_a_killed_trial_keeps_no_value_of_the_old_code(self):
        run = self.start_waiting()
        run.send_signal(signal.SIGTERM)
        run.send_signal(signal.SIGINT)
        run.communicate()
        self.write("train.py", WAITING.replace("10 +", "20 +"))
        self.write("go", "")
        said = self.said("run", "study.toml", "--run", "run", "--accept-changes")
        self.assertEqual([(int(row[2]), row[3]) for row in self.rows()], [(21, 2), (22, 2), (23, 2)])
        self.assertNotIn("mixes", said)

    def test_an_edit_that_is_undone_is_said(self):
        run = self.start_waiting()
        self.write("train.py", WAITING.replace("10 +", "20 +"))
        self.write("train.py", WAITING)
        self.write("go", "")
        self.assertIn("train.py was written while trials were running", run.communicate()[0])

    def test_more_epochs_with_new_code_erase_no_completed_trial(self):
        self.write(
            "train.py", "import sys\nfor e in range(1, 9): print('epoch', e, 'loss:', int(sys.argv[1]) / e)"
        )
        self.write("study.toml", WITHOUT_RESUMING)
        self.said("run", "study.toml", "--run", "run", "--set", "budget.epochs=2", "--set", "budget.trials=2")
        before = self.rows()
        self.write("train.py", "raise ValueError")
        said = self.said("extend", "run", "--epochs", 3, "--trials", 3, "--accept-changes")
        self.assertIn("2 completed trials of an earlier revision cannot resume", said)
        self.assertEqual([row[:3] for row in self.rows()[:2]], [row[:3] for row in before])

    def test_a_retried_trial_moves_into_the_new_space(self):
        for edit in ("space.x = [1, 2]", "space.y = [0]"):
            self.write("study.toml", STUDY)
            self.said("run", "study.toml", "--run", edit[6])
            study = STUDY.replace("space.x = [1, 2, 3]", edit)
            self.write("study.toml", study.replace("[model]", "[model]\nx = 2") if "y" in edit else study)
            said = self.said("retry", edit[6], "--accept-changes")
            self.assertEqual(self.rows(edit[6])[2], (2, "completed", 0.4, 2))
            self.assertRegex(said, r"revision +x")

    def test_a_moved_or_copied_project_is_said_and_can_continue(self):
        self.said("run", "study.toml", "--run", "run")
        original, self.project = self.project, shutil.copytree(self.project, self.root / "copy")
        self.write("train.py", FIXED)
        said = self.said("retry", "run", "--accept-changes")
        self.assertIn(f"no change to accept in {original}", said)
        self.assertIn(f"code in {original}", said)

        shutil.rmtree(original)
        for flags in ([], ["--accept-changes"]):
            advice = re.search(r"`wallaby (run FILE .*?)`", self.refusal("retry", "run", *flags))[1]
        self.said(*shlex.split(advice.replace("FILE", "study.toml")))
        self.said("retry", "run")
        self.assertEqual(self.rows()[2], (3, "completed", 0.3, 2))

    def test_the_best_epoch_predicts_with_its_own_code(self):
        self.write("rows.csv", "a,y\n" + "".join(f"{n % 7},{n % 7}\n" for n in range(80)))
        self.write("model.py", CLASS)
        study = '[data]\npath = "rows.csv"\ntarget = "y"\ntask = "regression"\n[model]\nclass = "model.py:Line"\n'
        self.write("study.toml", study + "[budget]\nepochs = 1\ntrials = 1\n")
        self.said("run", "study.toml", "--run", "run")
        before = self.wallaby("predict", "run", "--data", "rows.csv")
        self.write("model.py", CLASS.replace("[x[0]]", "[-x[0]]"))
        self.said("extend", "run", "--epochs", 2, "--accept-changes")
        self.assertEqual(
            [(row["first_revision"], row["revision"]) for row in self.json("trials", "run")], [(1, 2)]
        )
        self.assertEqual(self.json("best", "run")["revision"], 1)
        self.assertEqual(self.wallaby("predict", "run", "--data", "rows.csv"), before)

    def test_a_built_in_model_continues_in_a_wider_range(self):
        self.write("rows.csv", "a,b,label\n" + "".join(f"{n % 7},{n % 5},{'xy'[n % 7 > 3]}\n" for n in range(80)))
        study = '[data]\npath = "rows.csv"\ntarget = "label"\n[budget]\nepochs = 2\n[model]\nhidden = [4]\n'
        self.write("study.toml", study + "[search.space]\nlearning_rate = [0.01, 0.02]\n")
        self.said("run", "study.toml", "--run", "run", "--set", "budget.trials=2")
        self.write("study.toml", study + "[search.space]\nlearning_rate = { low = 0.01, high = 0.5 }\n")
        self.said("run", "study.toml", "--run", "run", "--accept-changes", "--set", "budget.trials=5")
        self.assertEqual(sorted(row["revision"] for row in self.json("trials", "run")), [1, 1, 2, 2, 2])
        self.said("verify", "run")

    def test_a_small_space_is_said(self):
        self.write("train.py", "import sys\nprint('loss:', float(sys.argv[1]))")
        self.write(
            "study.toml", STUDY.replace('sampler = "grid"', "").replace("[1, 2, 3]", "{ low = 0, high = 1 }")
        )
        said = self.said("run", "study.toml", "--set", "budget.trials=5")
        self.assertIn("integer range of two values; write 0.0 and 1.0", said)
        self.assertIn("ended after 2 of 5 trials", said)
        overrides = ("--set", "budget.trials=5", "--set", "search.space.x={ low = 0.0, high = 1.0 }")
        self.assertNotIn("integer", self.said("run", "study.toml", "--run", "run", *overrides))
        self.assertEqual(len(self.rows()), 5)


class Cluster(Edits):
    def test_a_fix_reaches_every_node_and_survives_the_leader(self):
        self.start_cluster(3, lambda name: ["--user", os.geteuid()])
        self.assertIn("new study study in the cluster", self.said("submit", "study.toml"))
        self.end_of("study")
        self.assertIn("already finished", self.said("submit", "study.toml"))

        self.write("train.py", FIXED)
        self.write("study.toml", STUDY.replace("[1, 2, 3]", "[1, 2, 3, 4]"))
        self.assertIn("`--accept-changes` continues study", self.refusal("submit", "study.toml"))
        self.assertIn("revision 2 is recorded", self.said("submit", "study.toml", "--accept-changes"))
        self.end_of("study")
        self.assertNotIn("revision 3", self.said("submit", "study.toml", "--accept-changes"))

        nodes = json.loads(self.wallaby("nodes", "--json"))
        self.nodes[next(node["name"] for node in nodes if node["role"] == "leader")].kill()
        self.write("train.py", FIXED.replace("3: 0.3", "3: 0.1"))
        self.wait_for(lambda: self.call("retry", "study", "--accept-changes").returncode == 0)
        self.wait_for(lambda: self.call("wait", "study").returncode == 0)
        expected = [(1, 0.5, 1), (2, 0.4, 1), (3, 0.1, 3), (4, 0.2, 2)]
        self.assertEqual([(x, loss, revision) for x, _, loss, revision in self.rows("study")], expected)
        self.said("verify", "study", "--trial", 1)

        self.write("train.py", BUGGY)
        self.write("study.toml", STUDY)
        self.assertIn("train.py", self.refusal("submit", "study.toml"))
