"""Several users on one cluster: preemption, owners, trust, cleaning and labels."""

import collections
import json
import os
import pathlib
import shutil
import tarfile
import time
import urllib.error
import urllib.request

from accounts import python_for_other_accounts
from projects import Project, stored_bytes
from servers import free_port

# Takes a step every 0.1 s. Its arguments: the tally, its style and its hyperparameter.
TRAIN = """
import os, pathlib, signal, sys, time, wallaby

tally, style, x = pathlib.Path(sys.argv[1]), sys.argv[2], sys.argv[3]
model, stopping = wallaby.folder() / "model", []
if style == "handler":
    signal.signal(signal.SIGTERM, lambda *_: stopping.append(1))
step = int(model.read_text()) if model.exists() and style != "forgets" else 0
print("start", x, file=open(tally, "a"))
while not stopping and not (step % 10 == 0 and (tally.parent / "end").exists()):
    time.sleep(0.1)
    step += 1
    print(x, step, file=open(tally, "a"))
    if style != "never" and (step == 10 or stopping or step % 30 == 0 and style != "handler"):
        model.write_text(str(step))
    if step % 10 == 0 and (style != "handler" or step == 10):
        wallaby.report(loss=-step, step=step)
"""
# Saves and prints every ten steps, which take 6 s.
SHELL = """
step=$(cat "$WALLABY_FOLDER/step" 2>/dev/null || echo 0)
while [ $((step += 1)) -le 30 ]; do
  sleep 0.6
  echo "$2 $step" >>"$1"
  [ $((step % 10)) != 0 ] || { echo $step >"$WALLABY_FOLDER/step"; echo "epoch $((step / 10)) loss: 1"; }
done
"""
GRID = 'search = { sampler = "grid", space.x = %s }\nobjective.metric = "loss"\n'
# Each trial saves 1 MB, and continues from it.
SAVER = """
import os, sys, wallaby

model = wallaby.folder() / "model"
first = int(model.read_bytes()[:1]) if model.exists() else 0
for epoch in range(first + 1, int(os.environ["WALLABY_BUDGET"]) + 1):
    model.write_bytes(b"%d" % epoch + os.urandom(1_000_000))
    print("trained", epoch, flush=True)
    wallaby.report(loss=int(sys.argv[1]) - epoch / 10, epoch=epoch)
"""


class Lab(Project):
    def start(self, *flags, count=1, slots=2):
        self.python = python_for_other_accounts() or "python3"
        self.notes = self.root / "notes"
        self.notes.mkdir()
        self.notes.chmod(0o777)
        self.environment["USER"] = "ann"
        self.start_cluster(count, lambda name: [it.format(name) for it in flags], python=self.python, slots=slots)

    def study(self, name, command, values, more=""):
        return self.write(f"{name}.toml", f"{more}\nmodel.command = {json.dumps(command)}\n{GRID % values}")


class Preemption(Lab):
    def sweep(self, style, more=""):
        self.write("train.py", TRAIN)
        command = f"{self.python} train.py {self.notes}/tally {style} {{x}}"
        self.wallaby("submit", self.study("sweep", command, [1, 2], more), "--priority", 1)
        self.wait_for(lambda: {"1 12", "2 12"} <= set(self.tally()))

    def tally(self):
        return (self.notes / "tally").read_text().splitlines() if (self.notes / "tally").exists() else []

    def urgent(self, name="urgent", *flags, more=""):
        self.wallaby("submit", self.study(name, "echo loss: {x}", [1], more), "--priority", 100, *flags)

    def finish(self, starts):
        """Returns the repeated steps."""
        self.wait_for(lambda: sum(it.startswith("start") for it in self.tally()) == starts)
        time.sleep(1.5)
        (self.notes / "end").touch()
        self.end_of("sweep")
        self.assertEqual(sum(it.startswith("start") for it in self.tally()), starts)
        counts = collections.Counter(it for it in self.tally() if not it.startswith("start"))
        return sorted(it for it, count in counts.items() if count > 1)

    def await_wait(self, study, words):
        self.wait_for(lambda: words in self.wallaby("status", study), interval=0.5)

    def test_a_trial_leaves_at_a_report_with_a_save_and_repeats_no_step(self):
        self.start()
        self.sweep("periodic")
        self.urgent()
        self.end_of("urgent")
        self.assertEqual(self.finish(3), [])

    def test_a_trial_that_saves_on_sigterm_leaves_between_its_saves(self):
        self.start()
        self.sweep("handler")
        self.urgent()
        self.end_of("urgent")
        self.assertEqual(self.finish(3), [])

    def test_a_program_that_prints_its_metrics_leaves_at_a_print_and_repeats_no_step(self):
        self.start()
        self.write("train.sh", SHELL)
        # Right after a print, Wallaby waits for a save that may follow.
        for name, more, step in [("sweep", "", 11), ("stated", "model.resumes = true", 17)]:
            (self.notes / "tally").unlink(missing_ok=True)
            command = f"sh train.sh {self.notes}/tally {{x}}"
            self.wallaby("submit", self.study(name, command, [1, 2], more), "--priority", 1)
            self.wait_for(lambda it=step: {f"1 {it}", f"2 {it}"} <= set(self.tally()))
            self.urgent(f"before-{name}")
            self.end_of(name)
            self.assertEqual(len(self.tally()), len(set(self.tally())))
            self.assertIn(f"of {name} is preempted", self.wallaby("events"))

    def test_a_study_within_its_share_of_slots_gives_up_the_cpus_that_an_urgent_trial_needs(self):
        self.start("--cpus", "4", slots=4)
        self.sweep("periodic", "resources.cpus = 2")
        self.urgent(more="resources.cpus = 4")
        self.end_of("urgent")
        self.assertEqual(self.finish(4), [])

    def test_a_study_gives_up_the_only_node_with_a_label(self):
        self.start("--labels", "rack={}", count=3)
        selects = 'resources.labels.rack = "n1"'
        self.sweep("periodic", selects)
        self.urgent(more=selects)
        self.end_of("urgent")
        self.assertEqual(self.finish(3), [])

    def test_a_program_that_has_saved_nothing_keeps_its_slot(self):
        self.start()
        self.sweep("never")
        self.urgent()
        self.await_wait("urgent", "sweep is not preempted, since its program cannot resume")
        self.assertNotIn("wallaby priority", self.wallaby("status", "urgent"))
        self.assertEqual(self.finish(2), [])

    def test_a_program_that_has_started_over_is_not_preempted_again(self):
        self.start()
        self.sweep("forgets")
        self.urgent()
        self.wait_for(lambda: self.tally().count("1 25") + self.tally().count("2 25") == 3)
        self.urgent("second")
        # The restart shows that only once it is past the steps that were recorded.
        self.await_wait("second", "cannot resume")
        self.finish(3)

    def test_a_study_that_is_not_preemptible_is_preempted_only_for_an_operator(self):
        self.start()
        self.sweep("periodic", "run.preemptible = false")
        self.urgent()
        self.await_wait("urgent", "run.preemptible")
        self.wallaby("cancel", "urgent")
        self.urgent("second", "--preempt")
        self.end_of("second")
        self.assertEqual(self.finish(3), [])


class Owners(Lab):
    def test_a_colleague_gets_neither_the_study_nor_its_variables(self):
        def study(values):
            return self.study("study", "sh train.sh {x}", values, "budget.epochs = 1")

        self.start()
        self.write("train.sh", 'echo "ann sees ${#TOKEN}"; echo "loss: $1"')
        self.environment["TOKEN"] = "0123456789"
        self.wallaby("submit", study([1]), "--env", "TOKEN")
        self.end_of("study")
        self.write("train.sh", 'echo "ann still sees ${#TOKEN}"; echo "loss: $1"')
        self.wallaby("submit", study([1, 2]), "--accept-changes")
        self.wallaby("wait", "study")
        self.assertIn("ann still sees 10", self.wallaby("logs", "study", 1))

        self.environment["USER"] = "bob"
        self.write("train.sh", 'echo "bob sees ${#TOKEN}"; echo "loss: $1"')
        file = study([1, 2, 3])
        clash = self.refusal("submit", file)
        self.assertRegex(clash, "belongs to ann.*--name study-bob")
        self.assertNotIn("--accept-changes", clash)
        changes = [("submit", file, "--accept-changes"), ("extend", "study", "--epochs", 2), ("pause", "study")]
        changes += [("label", "study", "--note", "x"), ("priority", "study", 5), ("enqueue", "study", "x=1")]
        for change in [*changes, ("delete", "study", "--yes"), ("clean", "study", "--yes")]:
            self.assertIn("study belongs to ann; --force", self.refusal(*change))
        self.assertIn(
            "does not get the variables", self.call("submit", file, "--accept-changes", "--force").stderr
        )
        self.wallaby("wait", "study")
        self.assertIn("bob sees 0", self.wallaby("logs", "study", 2))
        self.wallaby("submit", file, "--accept-changes", "--force", "--env", "TOKEN")

        self.environment["USER"] = "ann"
        self.write("train.sh", 'echo "ann now sees ${#TOKEN}"; echo "loss: $1"')
        self.wallaby("submit", study([1, 2, 3, 4]), "--accept-changes")
        self.wallaby("wait", "study")
        self.assertIn("ann now sees 0", self.wallaby("logs", "study", 3))
        self.assertRegex(
            self.wallaby("list"), r"owner +size\nstudy .* 20\d\d-\d\d-\d\d \d\d:\d\d +ann +[\d.]+ k?B\n"
        )

    def test_a_token_s_user_needs_force_too_and_is_warned_of_a_shared_account(self):
        web = f"127.0.0.1:{free_port()}"
        self.start("--web", web, "--user", str(os.getuid()))
        self.wallaby("submit", self.study("study", "echo loss: {x}", [1]))
        added = self.call("user", "add", "bob")
        self.assertRegex(added.stderr, "on n0, .* can read each other's --env variables.* as root")
        self.assertNotIn("each other's", self.call("user", "add", "eve", "--role", "viewer").stderr)
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))

        def post(query):
            url, headers = f"http://{web}/api/v1/studies/study/priority/7{query}", {"Authorization": token}
            try:
                return opener.open(urllib.request.Request(url, b"", headers)).status
            except urllib.error.HTTPError as error:
                return error.code

        token = f"Bearer {added.stdout.strip()}"
        self.assertEqual(self.wait_for(lambda: (it := post("")) != 401 and it), 403)
        self.assertEqual([post(f"?force={it}") for it in ("false", "yes", "true")], [403, 400, 200])
        self.assertEqual(self.json("status", "study")["priority"], 7)


class Cleaning(Lab):
    def saver(self, more=""):
        self.write("save.py", SAVER)
        more += "\nmodel.resumes = true\nbudget.epochs = 2\nobjective.keep = 2"
        return self.study("saver", f"{self.python} save.py {{x}}", [1, 2, 3, 4, 5, 6], more)

    def await_kept_only(self, *folders):
        for folder in folders:
            self.wait_for(lambda it=folder: 2_000_000 < stored_bytes(it) < 2_500_000, interval=0.5)

    def test_clean_frees_the_nodes_and_the_mirror_and_the_study_can_still_be_extended(self):
        self.start("--mirror", str(self.root / "mirror"))
        self.wallaby("submit", self.saver())
        self.end_of("saver")
        self.wait_for(lambda: stored_bytes(self.root / "mirror") > 6_000_000)
        trials = self.json("trials", "saver")
        self.assertIn("saver: would remove 4 files, 4.0 MB", self.wallaby("clean"))
        self.assertGreater(self.json("list")[0]["bytes"], 6_000_000)
        self.wallaby("clean", "saver", "--yes")
        self.await_kept_only(self.root / "mirror", self.root / "n0/blobs")
        self.assertLess(self.json("list")[0]["bytes"], 2_500_000)
        self.assertEqual(self.json("trials", "saver"), trials)
        self.assertIn("the files of 4 cleaned trials", self.call("wait", "saver").stderr)
        self.assertIn("trained 2", self.wallaby("logs", "saver", 5))
        self.wallaby("weights", "saver", 1, "--files", "second")
        self.wallaby("fetch", "saver", "fetched")
        self.assertEqual((self.project / "fetched/best/files/model").stat().st_size, 1_000_001)
        for trial, starts in [(1, 1), (5, 2)]:
            self.wallaby("extend", "saver", "--trial", trial, "--epochs", 3)
            self.wallaby("wait", "saver")
            self.assertEqual(self.json("trials", "saver")[trial]["loss"], trial + 1 - 0.3)
            self.assertEqual(self.wallaby("logs", "saver", trial).count("trained 1"), starts)

    def test_a_cleaned_study_of_a_built_in_model_is_extended_to_the_same_weights(self):
        self.start()
        self.write("rows.csv", "a,b,y\n" + "".join(f"{it % 7},{it % 5},{it % 2}\n" for it in range(200)))
        text = 'data = { path = "rows.csv", target = "y" }\nbudget = { trials = 4, epochs = 2 }'
        for name in ["cleaned", "whole"]:
            self.wallaby("submit", self.write("rows.toml", text), "--name", name)
            self.end_of(name)
        self.assertIn("cleaned: removed 3 files", self.wallaby("clean", "cleaned", "--yes"))
        for name in ["cleaned", "whole"]:
            self.wallaby("extend", name, "--epochs", 3)
            self.wallaby("wait", name)
        self.assertEqual(self.states("cleaned"), self.states("whole"))

    def test_a_stored_study_is_still_cleaned_and_keeps_its_owner_and_labels(self):
        with tarfile.open(pathlib.Path(__file__).parents[2] / "tests/fixtures/format-11-shared.tar.gz") as archive:
            archive.extractall(self.root, filter="tar")
        self.environment["WALLABY_CLUSTER_SECRET_FILE"] = f"{self.root}/stored/cluster.secret"
        self.start("--user", str(os.geteuid()))
        self.end_of("s")
        stored = json.loads((self.root / "trials.json").read_text())
        self.assertEqual([{key: row[key] for key in stored[0]} for row in self.json("trials", "s")], stored)
        self.assertEqual(self.json("status", "s")["cleanable"], [0, 0])
        self.assertIn("s was cleaned by operator", self.wallaby("events"))
        self.assertIn("belongs to operator", self.refusal("enqueue", "s", "--from", 0))
        self.wallaby("enqueue", "s", "--from", 0, "--force")
        self.wait_for(lambda: "no live node has the labels zone=a" in self.wallaby("status", "s"), interval=0.5)

    def test_the_retention_key_cleans_unasked(self):
        self.start("--clean-after", "8s")
        self.wallaby("submit", self.saver())
        self.end_of("saver")
        self.assertIn("cluster.clean_after cleans it at", self.wallaby("clean"))
        self.await_kept_only(self.root / "n0/blobs")
        self.assertIn("saver was cleaned", self.wallaby("events"))

    def test_a_run_s_mirror_is_cleaned_with_or_without_its_folder_and_still_restores(self):
        self.python, mirror = "python3", self.root / "mirror"
        self.environment["PATH"] = f"{os.path.dirname(self.environment['WALLABY_PYTHON'])}:{os.environ['PATH']}"
        file = self.saver(f'run.mirror = "{mirror}"')
        self.wallaby("run", file)
        self.wallaby("run", file, "--new")
        self.wallaby("clean", "runs/saver-1", "--yes")
        self.await_kept_only(mirror / "saver-1")
        shutil.rmtree(self.project / "runs")
        self.assertIn("saver-2: would remove 4 files", self.wallaby("clean", "--mirror", mirror))
        self.wallaby("clean", "--mirror", mirror, "--yes")
        self.await_kept_only(mirror / "saver-2")
        self.wallaby("run", file)
        self.assertEqual((self.project / "runs/saver-2/best/files/model").stat().st_size, 1_000_001)
        self.assertEqual(len(self.json("trials", "runs/saver-2")), 6)


class Labels(Lab):
    def test_a_study_runs_only_on_the_nodes_that_it_selects(self):
        tools = self.root / "tools"
        tools.mkdir()
        (tools / "nvidia-smi").write_text("#!/bin/sh\necho 'GPU 0: NVIDIA A100-SXM4-80GB (UUID: GPU-1)'")
        (tools / "nvidia-smi").chmod(0o755)
        self.environment["PATH"] = f"{tools}:{os.environ['PATH']}"
        self.start("--labels", "rack={},tier=spot", count=3, slots=1)
        labels = {"gpu": "NVIDIA A100-SXM4-80GB", "rack": "n1", "tier": "spot"}
        self.assertEqual(self.json("nodes")[1]["labels"], labels)

        def study(selector):
            return self.study("picky", "echo loss: {x}", [1, 2, 3, 4, 5, 6], f"resources.labels = {selector}")

        self.assertRegex(
            self.refusal("submit", study('{ gpu = "A10" }')), "no node has gpu=A10; n0 has gpu=NVIDIA"
        )
        self.assertIn("resources.labels.rack", self.refusal("submit", study("{ rack = 1 }")))
        self.wallaby("submit", study('{ gpu = "a100", rack = ["n1", "n7"] }'))
        self.end_of("picky")
        self.assertEqual({self.wallaby("logs", "picky", it).splitlines()[0] for it in range(6)}, {"-- n1 --"})
        self.nodes["n1"].terminate()
        self.nodes["n1"].wait()
        self.wallaby("enqueue", "picky", "--from", 0, "x=2")
        self.wait_for(lambda: "no live node has the labels" in self.wallaby("status", "picky"), interval=0.5)
        self.wallaby("submit", study('{ rack = "n2" }'), "--accept-changes")
        self.end_of("picky")
        self.assertIn("-- n2 --", self.wallaby("logs", "picky", 6))
