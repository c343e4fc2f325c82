"""A URL where only a local path will do is rejected, and creates nothing."""

import contextlib
import os
import pathlib
import subprocess
import sys

from projects import Project

import wallaby
import wallaby.optuna as optuna

URL = "s3://bucket/x"
MESSAGE = "expected a local path, not a URL"

COMMANDS = """run URL; run study.toml --run URL; run study.toml --dir URL; show URL; list --dir URL;
export run --out URL; report run --out URL; weights run 0 --files URL; predict run --data a.csv --out URL;
fetch study URL; backup URL; restore URL; cluster init URL; dev --dir URL; man --out URL; status --cluster URL;
node --data URL; node --cache URL; node --gpu-locks URL; node --secret-file URL;
run study.toml --set model.folder=URL; run study.toml --set search.known=URL;
run table.toml --set data.folder=URL"""


class Urls(Project):
    def setUp(self):
        super().setUp()
        self.write("study.toml", "model.command = 'echo loss: 1'\nobjective.metric = 'loss'\nbudget.trials = 1")
        self.write("table.toml", "data.path = 'a.csv'")

    def assert_nothing_was_created(self):
        self.assertEqual(sorted(os.listdir(self.project)), ["study.toml", "table.toml"])

    def test_arguments_and_keys(self):
        for line in COMMANDS.replace("URL", URL).split(";"):
            done = self.call(*line.split())
            self.assertIn(MESSAGE, done.stderr, line)
            self.assertIn(URL, done.stderr)
            self.assertNotEqual(done.returncode, 0)
        self.assert_nothing_was_created()

    def test_variables(self):
        for name in ("WALLABY_CLUSTER", "XDG_CACHE_HOME"):
            self.environment[name] = URL
            self.assertIn(f"{name}={URL}: {MESSAGE}", self.refusal("run", "study.toml"))
            del self.environment[name]
        self.assert_nothing_was_created()

    def test_data_names_the_schemes_that_it_takes(self):
        error = self.refusal("check", "table.toml", "--set", "data.path=gs://bucket/a.csv")
        self.assertRegex(error, "gs://bucket/a.csv.* https://, http:// or s3://")

    def test_python_arguments(self):
        study = {"space": {"x": [1]}, "metric": "loss"}
        calls = [
            lambda: wallaby.run("echo loss: {x}", folder=URL, **study),
            lambda: wallaby.run("echo loss: {x}", folder=pathlib.Path(URL), **study),
            lambda: wallaby.Loop(folder=URL, **study),
            lambda: wallaby.Study(URL),
            lambda: optuna.create_study(storage=f"sqlite:///{URL}"),
            lambda: optuna.create_study(
                storage=optuna.storages.JournalStorage(optuna.storages.journal.JournalFileBackend(URL))
            ),
        ]
        with contextlib.chdir(self.project):
            for call in calls:
                self.assertRaisesRegex(ValueError, MESSAGE, call)
        slurm = [sys.executable, "-m", "wallaby.slurm", "study.toml", "--run", URL]
        self.assertIn(MESSAGE, subprocess.run(slurm, capture_output=True, text=True).stderr)
        self.assert_nothing_was_created()

    def test_a_local_folder_named_like_a_url_still_opens(self):
        self.wallaby("run", "study.toml", "--run", f"./{URL}")
        self.assertEqual(self.json("best", f"./{URL}")["objective"], 1)
        with contextlib.chdir(self.project):
            self.assertEqual(wallaby.Study(f"./{URL}").best.value, 1)
