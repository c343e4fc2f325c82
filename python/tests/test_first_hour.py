"""What a new user's calls are told, and data in memory."""

from scripts_of_users import UserProject

FRAMES = """
import numpy as np, pandas as pd, wallaby
random = np.random.default_rng(0)
x = pd.DataFrame({"age": random.normal(40, 9, 300), "income": random.normal(40, 9, 300)}, range(900, 600, -1))
y = (x["age"] > 40).map({True: "old", False: "young"}).rename("group")
SMALL = dict(trials=1, epochs=2, slots=1)
"""


class FirstHour(UserProject):
    def test_a_call_shows_how_it_was_read_and_what_contradicts_that(self):
        said = self.script("""
            import wallaby
            space = {"alpha": (0.1, 10.0), "rate": dict(low=0.001, high=1.0, scale="log")}
            wallaby.run(lambda config: -config["alpha"], space=space, metric="mse", trials=3, name="ridge")
        """)
        for expected in [
            "minimise mse (no direction is set)",
            "alpha: 2 choices: 0.1 | 10",
            "rate: range from 0.001 to 1, log",
            "write dict(low=0.1, high=10.0) for a range",
            "best: trial ",
        ]:
            self.assertIn(expected, said)
        self.assertEqual(said.count('call it neg_mse, or pass direction="maximize"'), 1, said)

    def test_the_names_of_scikit_learn_have_their_direction(self):
        said = self.script("""
            import wallaby
            study = wallaby.run(lambda it: -it["a"], space={"a": [1, 2]}, metric="neg_mean_squared_error")
            assert study.best.config["a"] == 1
        """)
        self.assertNotIn("warning", said)

    def test_a_failure_shows_the_traceback_once(self):
        said = self.script("""
            import wallaby
            def penalty_of(config):
                return config["wieght"]
            try:
                wallaby.run(lambda config: penalty_of(config), space={"weight": [1, 2, 3]}, metric="loss")
            except wallaby.StudyFailed as error:
                assert str(error).endswith("fix the cause, and repeat the call") and "retry" not in str(error)
        """)
        self.assertEqual((said.count('return config["wieght"]'), said.count("KeyError")), (1, 1), said)

    def test_the_command_line_shows_the_first_traceback(self):
        self.write("train.py", "def objective(config):\n    return config['wieght']\n")
        said = self.study({"function": "train.py:objective"})
        self.assertEqual(said.count("return config['wieght']"), 1, said)

    def test_the_traceback_and_the_states_of_trials_are_shown_while_the_study_runs(self):
        self.share("waits", "go")
        self.write(
            "train.py",
            """
import os, time
def objective(config):
    while config["x"] == 2 and not os.path.exists("go"):
        open("waits", "w").close()
        time.sleep(0.05)
    return 1 / (config["x"] - 1)
""",
        )
        self.write(
            "study.toml",
            'model.function = "train.py:objective"\nobjective.metric = "loss"\nsearch.space.x = [1, 2]\n'
            "run.slots = 1\n",
        )
        self.script("""
            import os, subprocess, time, wallaby.process
            program = wallaby.process.program()
            command = [program, "run", "study.toml", "--run", "run"]
            run = subprocess.Popen(command, stderr=subprocess.PIPE, text=True)
            try:
                assert any("1 / (config" in line for line in run.stderr)
                while not os.path.exists("waits"):
                    time.sleep(0.05)
                table = subprocess.check_output([program, "trials", "run", "--where", "state=running"], text=True)
                rows = [row.split()[1:3] for row in table.splitlines()]
                assert rows == [["trial", "state"], ["1", "running"]], table
            finally:
                open("go", "w").close()
            assert "Traceback" not in run.communicate()[1]
        """)

    def test_a_scorer_that_built_in_models_lack_gets_their_name_for_it(self):
        said = self.script(
            FRAMES,
            """
            for metric in ("neg_mean_absolute_error", "f1_macro"):
                try:
                    wallaby.run("trees", data=(x, y), metric=metric, **SMALL)
                except wallaby.StudyFailed as error:
                    print(error)
            """,
        )
        self.assertRegex(said, '(?s)minimise it.*"mean_absolute_error".*macro average.*"f1"')

    def test_an_error_names_no_file_of_a_kernel_and_no_stored_copy(self):
        from wallaby.process import without_generated_files

        said = 'File "/a/runs/f-1.study/study_code.py", line 17, in f\nKeyError (/tmp/ipykernel_9/64.py, line 3)'
        self.assertEqual(without_generated_files(said), "Your code, in f\nKeyError")
        self.assertEqual(without_generated_files("KeyError (train.py, line 3)"), "KeyError (train.py, line 3)")

    def test_an_invalid_call_names_its_argument_and_leaves_no_folder(self):
        said = self.script("""
            import wallaby
            try:
                wallaby.run(lambda config: 1, space={"a": [1, 2]}, metric="fitness", name="s")
            except wallaby.StudyFailed as error:
                print(error)
        """)
        self.assertRegex(said, r"^objective.direction: missing.*\(the argument direction=\)\n$")
        self.assertEqual(list(self.project.glob("runs/*")), [])

    def test_a_pair_keeps_its_columns_and_predictions_keep_the_index(self):
        self.script(
            FRAMES,
            """
            x["size"] = [1, "large", 2] * 100
            held = x[200:][["size", "income", "age"]], y[200:]
            best = wallaby.run("trees", data=(x[:200], y[:200]), validation=held, metric="roc_auc", **SMALL).best
            assert best.value > 0.95 and "age" in best.column_importances, best
            assert (best.predict(held[0])["class"] == y[200:]).mean() > 0.95
            assert (best.predict(x.to_numpy())["class"].to_numpy() == y.to_numpy()).mean() > 0.95
            """,
        )

    def test_a_model_of_arrays_predicts_a_frame_and_its_stored_study_resumes(self):
        self.script(
            FRAMES,
            """
            first = wallaby.run("trees", data=(x.to_numpy(), (y == "old").to_numpy()), **SMALL)
            again = wallaby.run("trees", data=(x, y == "old"), **SMALL)
            assert again.path == first.path
            assert (again.best.predict(x)["class"] == (y == "old")).mean() > 0.95
            """,
        )

    def test_a_named_index_is_a_column_if_the_study_names_it(self):
        said = self.script(
            FRAMES,
            """
            frame = x.set_axis(pd.date_range("2020-01-01", periods=300, name="day"))
            wallaby.run("trees", data=frame, target="age", **SMALL)
            best = wallaby.run("trees", data=frame, target=-2, settings={"data.time": "day"}, **SMALL).best
            assert best.predict(frame).index.equals(frame.index) and "age" not in best.column_importances
            """,
        )
        self.assertEqual(said.count("pass settings={'data.time': 'day'}"), 1, said)
        self.assertIn("split by time", said)

    def test_a_named_optuna_study_gives_its_attributes_back_as_they_are(self):
        self.script("""
            import numpy as np, wallaby.optuna as optuna
            def objective(trial):
                buffer[:] = trial.number
                trial.set_user_attr("weights", {0: buffer})
                return trial.suggest_float("x", 0, 1)
            study = optuna.create_study(study_name="named")
            buffer = np.zeros(2)
            study.optimize(objective, n_trials=2)
            assert [it.user_attrs["weights"][0].tolist() for it in study.trials] == [[0, 0], [1, 1]]
        """)

    def test_an_interrupt_stops_a_long_epoch_and_counts_as_no_failure(self):
        self.share("again")
        self.write("train.sh", '[ -e again ] || { touch again; kill -INT "$(cat pid)"; sleep 600; }; echo loss=1')
        self.write("study.toml", 'model.command = "sh train.sh"\nobjective.metric = "loss"\nbudget.trials = 1\n')
        said = self.script("""
            import subprocess, wallaby.process
            command = ["sh", "-c", 'echo $$ > pid; exec "$0" run study.toml --run run --json']
            for code in (12, 0):
                assert subprocess.run([*command, wallaby.process.program()]).returncode == code
        """)
        self.assertNotIn("unit_failed", said)
