"""Named studies of `wallaby.optuna`: their run folders, other processes, kills and clusters."""

import ast
import os
import pathlib
import re
import subprocess
import sys
import tarfile
import textwrap

from projects import Project

import wallaby

HEADER = """
import os, sys
import wallaby.optuna as optuna

def objective(trial):
    x = trial.suggest_float("x", -10, 10)
    trial.set_user_attr("sizes", [1, trial.number])
    trial.report(x, 5)
    if trial.number in KILLED:
        os.kill(os.getpid(), 9)
    return (x - 2) ** 2

KILLED = ()
DB = dict(study_name="my study/1", storage="sqlite:///my.db")
"""


class Stored(Project):
    def start(self, code, flags=()):
        """With `-S`, Python finds no package but ours."""
        if not (self.root / "wallaby").exists():
            (self.root / "wallaby").symlink_to(pathlib.Path(wallaby.__file__).parent)
        environment = {**self.environment, "PYTHONPATH": str(self.root)}
        script = self.write(
            f"script_{len(list(self.project.glob('script_*')))}.py", HEADER + textwrap.dedent(code)
        )
        pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
        environment.setdefault("WALLABY_PROGRAM", wallaby.process.program())
        return subprocess.Popen([sys.executable, *flags, script], cwd=self.project, env=environment, **pipes)

    def python(self, code, flags=(), status=0):
        """What it prints, as a Python value."""
        with self.start(code, flags) as process:
            printed, self.errors = process.communicate(timeout=400)
        self.assertEqual(process.returncode, status, printed + self.errors)
        return ast.literal_eval(printed or "None")

    def test_a_kill_loses_no_finished_trial_and_the_interrupted_one_is_tried_again_once(self):
        run = "KILLED = (4, 5)\noptuna.create_study(**DB, load_if_exists=True).optimize(objective, n_trials=6)"
        self.python(run, status=-9)
        self.python(run, status=-9)
        self.python(run)
        trials = self.python("print([(it.state.name, it.params['x']) for it in optuna.load_study(**DB).trials])")
        self.assertEqual([state for state, _ in trials], ["COMPLETE"] * 4 + ["FAIL"] * 2 + ["COMPLETE"] * 6)
        self.assertTrue(trials[4][1] == trials[5][1] != trials[6][1])
        (folder,) = (self.project / "my.db.wallaby").glob("*-1")
        about = self.json("show", folder)
        self.assertEqual((about["state"], about["trials_by_end"]), ("ended", {"completed": 10, "failed": 2}))
        self.assertIn("attribute.sizes", (folder / "trials.csv").read_text())
        self.assertIn("load the study in Python", self.refusal("extend", folder, "--trials", "+1"))
        self.wallaby("label", folder, "--trial", about["best"]["trial"], "--excluded", "true")
        runner_up = self.python("print(optuna.load_study(**DB).best_trial.number)")
        self.assertTrue(about["best"]["trial"] != runner_up == self.json("best", folder)["trial"])

    def test_processes_share_a_study_and_no_grid_point_is_tried_twice(self):
        code = """
            sampler = optuna.samplers.GridSampler({"x": [at / 10 for at in range(60)]})
            optuna.create_study(**DB, sampler=sampler, load_if_exists=True).optimize(objective)
        """
        for process in [self.start(code) for _ in range(3)]:
            _, errors = process.communicate(timeout=400)
            self.assertEqual(process.returncode, 0, errors)
        points = self.python("print(sorted(it.params['x'] for it in optuna.load_study(**DB).trials))")
        self.assertEqual(points, [at / 10 for at in range(60)])

    def test_one_process_asks_and_another_tells(self):
        asked = self.python("print(optuna.create_study(**DB).ask().suggest_int('n', 1, 1000))")
        told = self.python("study = optuna.load_study(**DB); study.tell(0, 1.5); print(study.best_params)")
        self.assertEqual(told, {"n": asked})

    def test_a_study_is_new_unless_it_is_named_and_loaded(self):
        counts = self.python("""
            def count(**arguments):
                study = optuna.create_study(**arguments)
                study.optimize(objective, n_trials=2)
                return len(study.trials)

            counts = [count(study_name="a"), count(study_name="a"), count(study_name="a", load_if_exists=True)]
            counts += [count(**DB), count(**DB, load_if_exists=True)]
            try:
                count(**DB)
            except optuna.exceptions.DuplicatedStudyError:
                os.remove("my.db")
            counts.append(count(**DB, load_if_exists=True))
            optuna.delete_study(**DB)
            print([*counts, count(**DB), optuna.get_all_study_names("sqlite:///my.db")])
        """)
        self.assertEqual(counts, [2, 2, 4, 2, 4, 2, 2, ["my study/1"]])
        self.assertEqual(sorted(os.listdir(self.project / "runs")), ["a-1", "a-2"])
        self.python("optuna.create_study(**DB, load_if_exists=True, direction='maximize')", status=1)
        self.assertIn("has the directions ['minimize'], not ['maximize']", self.errors)

    def test_a_study_in_optunas_own_database_continues(self):
        theirs = self.python("""
            import optuna
            study = optuna.create_study(**DB)
            study.set_user_attr("by", "Optuna")
            study.optimize(objective, n_trials=12)
            print([(it.value, it.params, it.user_attrs, it.intermediate_values) for it in study.trials])
        """)
        self.python("optuna.load_study(**DB)", flags=["-S"], status=1)
        self.assertIn("needs Optuna itself: install `optuna` once", self.errors)
        trials, attributes = self.python("""
            study = optuna.create_study(**DB, load_if_exists=True)
            study.optimize(objective, n_trials=3)
            trials = [(it.value, it.params, it.user_attrs, it.intermediate_values) for it in study.trials]
            print((trials, study.user_attrs))
        """)
        self.assertEqual((trials[:12], len(trials), attributes), (theirs, 15, {"by": "Optuna"}))
        self.assertEqual(self.python("import optuna; print(len(optuna.load_study(**DB).trials))"), 12)

    def test_a_deleted_file_does_not_take_the_folder_from_a_process_that_uses_it(self):
        code = "import time; study = optuna.create_study(**DB); print(flush=True); time.sleep(400)"
        with self.start(code) as process:
            try:
                process.stdout.readline()
                (self.project / "my.db").unlink()
                self.python("optuna.create_study(**DB)", status=1)
            finally:
                process.kill()
        self.assertIn("another process still uses it", self.errors)

    def test_without_optuna_its_other_imports_work_and_its_add_ons_say_what_to_install(self):
        code = """
            from optuna.samplers import TPESampler
            from optuna.storages.journal import JournalFileBackend
            from optuna.trial import TrialState

            storage = optuna.storages.JournalStorage(JournalFileBackend("my.log"))
            study = optuna.create_study(sampler=TPESampler(), storage=storage)
            study.optimize(objective, n_trials=3)
            print(len(study.get_trials(states=[TrialState.COMPLETE])), flush=True)
            from optuna.visualization import plot_slice
        """
        self.assertEqual(self.python(code, flags=["-S"], status=1), 3)
        self.assertIn("optuna.visualization needs Optuna itself: install `optuna` and `plotly`", self.errors)

    def test_a_cluster_runs_the_trials_of_a_local_study(self):
        self.start_cluster(3, lambda _: ["--user", os.geteuid()])
        config = self.root / "cluster/cluster.toml"
        config.write_text(
            re.sub(r"(?m)^seeds = .*", f"seeds = {list(self.addresses.values())}", config.read_text())
        )
        states, first, pids = self.python("""
            def remote(trial):
                trial.set_user_attr("pid", os.getpid())
                return (trial.suggest_float("x", -10, 10) - 2) ** 2

            study = optuna.create_study(**DB)
            study.optimize(remote, n_trials=2)
            study.enqueue_trial({"x": 2.0})
            study.optimize(remote, n_trials=3, cluster=os.environ["WALLABY_CLUSTER"])
            is_here = [it.user_attrs["pid"] == os.getpid() for it in study.trials]
            print(([it.state.name for it in study.trials], study.best_trial.number, is_here))
        """)
        self.assertEqual((states, first, pids), (["COMPLETE"] * 5, 2, [True] * 2 + [False] * 3))

    def test_one_slot_of_a_cluster_records_and_prunes_as_a_local_run(self):
        self.wallaby("dev", "--nodes=1", "--slots=1", "--dir=../one", "--detach", f"--set=cache={self.root}/cache")
        self.addCleanup(self.wallaby, "dev", "stop", "--dir=../one")
        code = """
            import time

            def remote(trial):
                x = trial.suggest_float("x", 0, 1)
                if trial.number % 2:
                    trial.suggest_categorical("depth", [None, 5])
                trial.set_user_attr("file", trial.number or None)
                trial.set_user_attr("more", {"sizes": [2**70, float("inf")], "text": "1"})
                time.sleep(0.01)
                for step in range(0, 700, 200 if trial.number % 3 else 100):
                    trial.report(x + step / 1e4, step)
                    if trial.should_prune():
                        trial.set_user_attr("stopped", None)
                        raise optuna.TrialPruned()
                return float("inf") if trial.number == 2 else x

            def facts(study):
                assert all(it.duration.total_seconds() >= 0.01 for it in study.trials)
                fields = "state values params distributions user_attrs intermediate_values".split()
                return [[getattr(it, field) for field in fields] for it in study.trials]

            pruned = []
            for pruner in optuna.pruners.MedianPruner(3, 200), optuna.pruners.SuccessiveHalvingPruner(100, 2):
                there = optuna.create_study(sampler=optuna.samplers.RandomSampler(1), pruner=pruner)
                there.optimize(remote, n_trials=2)
                there.optimize(remote, n_trials=8, cluster="../one")
                here = optuna.create_study(pruner=pruner)
                for trial in there.trials:
                    here.enqueue_trial(trial.params)
                here.optimize(remote, n_trials=10)
                for local, other in zip(facts(here), facts(there), strict=True):
                    assert local == other, (local, other)
                pruned.append(any(it.state.name == "PRUNED" for it in there.trials[2:]))
            print(pruned)
        """
        self.assertEqual(self.python(code), [True, True])

    def test_a_study_of_format_6_opens_whole_and_continues(self):
        with tarfile.open(pathlib.Path(__file__).parents[2] / "tests/fixtures/format-6-optuna.tar.gz") as archive:
            archive.extractall(self.project, filter="data")
        expected = (self.project / "expected.txt").read_text()
        found = self.python("""
            study = optuna.load_study(study_name="stored")
            fields = "state values params distributions user_attrs system_attrs intermediate_values".split()
            text = repr([study.user_attrs, [[getattr(it, field) for field in fields] for it in study.trials]])
            study.optimize(objective, n_trials=2)
            print((text, study.trials[-2].params))
        """)
        found = re.sub(r"<(TrialState\.\w+): \d>", r"\1", found[0]), found[1]
        self.assertEqual(found, (expected, {"x": 3.0}))
