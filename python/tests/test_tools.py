"""What other tools read of a run, as these tools tell it themselves."""

import importlib.util
import json
import os
import pathlib
import re
import shutil
import subprocess
import sys
import tempfile
import time
import unittest
import urllib.request

from servers import free_ports, listening, relay

os.environ["MLFLOW_DISABLE_TELEMETRY"] = "true"
PROGRAMS = os.path.dirname(sys.executable)
WALLABY = shutil.which("wallaby", path=PROGRAMS)
STUDY = """
[study]
name = "people"
[data]
path = "people.csv"
target = "group"
[search.space]
learning_rate = {low = 1e-3, high = 1e-1, scale = "log"}
activation = ["relu", "gelu"]
[budget]
trials = 4
epochs = 3
"""
PROGRAM = """
[model]
command = "python3 train.py {features}"
[search.space]
features = [0.5, "sqrt"]
[objective]
metric = "recall@10"
direction = "maximize"
[budget]
trials = 2
"""
SCRIPT = """
import os, pathlib, wallaby
pathlib.Path(os.environ["WALLABY_FOLDER"], "my model #1?.txt").write_text("weights")
wallaby.report(**{"recall@10": 0.25})
"""


@unittest.skipUnless(WALLABY, "the program is not here")
class Tools(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.folder = pathlib.Path(folder.name)
        rows = "".join(f"{i % 97},{i % 13},{'ab'[i % 97 + 3 * (i % 13) > 66]}\n" for i in range(500))
        (self.folder / "people.csv").write_text("age,height,group\n" + rows)
        (self.folder / "people.toml").write_text(STUDY)
        (self.folder / "program.toml").write_text(PROGRAM)
        (self.folder / "train.py").write_text(SCRIPT)

    def wallaby(self, *arguments, **variables):
        command = [WALLABY, *arguments]
        environment = os.environ | variables
        done = subprocess.run(command, cwd=self.folder, env=environment, capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stderr)
        return done

    def begin(self, *command):
        process = subprocess.Popen(command, cwd=self.folder, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        self.addCleanup(process.wait)
        self.addCleanup(process.terminate)

    def ask(self, address, body=None):
        """The answer of a server that may just be starting."""
        headers = {"Content-Type": "application/json"}
        request = urllib.request.Request(address, body and json.dumps(body).encode(), headers)
        until = time.monotonic() + 180
        while True:
            try:
                with urllib.request.urlopen(request) as answer:
                    return answer.read()
            except OSError:
                if time.monotonic() > until:
                    raise
                time.sleep(0.1)

    def test_tensorboard_shows_curves_and_configurations(self):
        if not importlib.util.find_spec("tensorboard"):
            self.skipTest("no tensorboard")
        self.wallaby("run", "people.toml", "--set", "run.tensorboard=true")
        trials = json.loads(self.wallaby("trials", "runs/people-1", "--json").stdout)
        port = free_ports(1)[0]
        arguments = ["--logdir", "runs/people-1/tensorboard", "--port", str(port), "--load_fast", "false"]
        self.begin(f"{PROGRAMS}/tensorboard", *arguments)
        root = f"http://127.0.0.1:{port}/data"
        until = time.monotonic() + 180
        while len(json.loads(self.ask(f"{root}/runs"))) < 5 and time.monotonic() < until:
            time.sleep(0.1)
        curve = json.loads(self.ask(f"{root}/plugin/scalars/scalars?tag=accuracy&run=trial-{trials[0]['trial']}"))
        self.assertEqual([point[1] for point in curve], [1, 2, 3])
        self.assertAlmostEqual(max(point[2] for point in curve), trials[0]["accuracy"], places=5)
        about = json.loads(self.ask(f"{root}/plugin/hparams/experiment", {"experimentName": ""}))
        self.assertEqual({info["name"] for info in about["hparamInfos"]}, {"learning_rate", "activation"})
        asked = {"allowedStatuses": ["STATUS_SUCCESS"], "startIndex": 0, "sliceSize": 10}
        groups = json.loads(self.ask(f"{root}/plugin/hparams/session_groups", asked))["sessionGroups"]
        found = {group["name"]: group["hparams"]["learning_rate"] for group in groups}
        expected = {f"trial-{trial['trial']}": trial["config.learning_rate"] for trial in trials}
        self.assertEqual(found, expected)

    def test_tensorboard_filters_a_column_of_mixed_types(self):
        if not importlib.util.find_spec("tensorboard"):
            self.skipTest("no tensorboard")
        self.wallaby("run", "program.toml", "--run", "r", "--set", "run.tensorboard=true")
        port = free_ports(1)[0]
        self.begin(f"{PROGRAMS}/tensorboard", "--logdir", "r", "--port", str(port), "--load_fast", "false")
        root = f"http://127.0.0.1:{port}/data/plugin/hparams"
        column = {"hparam": "features", "filterRegexp": "^0"}
        asked = {"allowedStatuses": ["STATUS_SUCCESS"], "startIndex": 0, "sliceSize": 9, "colParams": [column]}
        until = time.monotonic() + 180
        while not (groups := json.loads(self.ask(f"{root}/session_groups", asked)).get("sessionGroups")):
            self.assertLess(time.monotonic(), until)
            time.sleep(0.1)
        self.assertEqual([group["hparams"] for group in groups], [{"features": "0.5"}])
        (info,) = json.loads(self.ask(f"{root}/experiment", {"experimentName": ""}))["hparamInfos"]
        self.assertEqual(info["type"], "DATA_TYPE_STRING")

    def start_mlflow(self):
        if not importlib.util.find_spec("mlflow"):
            self.skipTest("no mlflow")
        port = free_ports(1)[0]
        store = ["--backend-store-uri", "sqlite:///store.db", "--artifacts-destination", "artifacts"]
        self.begin(f"{PROGRAMS}/mlflow", "server", "--port", str(port), "--workers", "1", *store)
        server = f"http://127.0.0.1:{port}"
        self.assertEqual(self.ask(f"{server}/health"), b"OK")
        return server, port

    def test_mlflow_gets_everything_despite_errors_and_odd_names(self):
        server, port = self.start_mlflow()
        import mlflow

        client, name = mlflow.MlflowClient(server), "Ann's 100% & more"

        def statuses():
            runs = client.search_runs([client.get_experiment_by_name(name).experiment_id])
            return {run.info.run_name: run.info.status for run in runs}, runs

        def export(url, **variables):
            variables = os.environ | {"MLFLOW_TRACKING_URI": url, "MLFLOW_EXPERIMENT_NAME": name} | variables
            command = [WALLABY, "export", "r", "--format", "mlflow"]
            return subprocess.run(command, cwd=self.folder, env=variables, capture_output=True, text=True)

        self.wallaby("run", "program.toml", "--run", "r")
        busy = [429, 503]

        def interfere(path, body):
            return 400 if b'"params":[' in body else busy.pop() if busy and "create" in path else None

        with relay(port, interfere) as url:
            self.assertIn("MLflow rejected 2 of the updates", export(url).stderr)
        finished = dict.fromkeys(["r", "trial 0", "trial 1"], "FINISHED")
        self.assertEqual((statuses()[0], busy), (finished, []))
        self.assertEqual(export(server).stderr, "")
        found, runs = statuses()
        self.assertEqual((found, len(runs)), (finished, 3))
        (parent,) = [run for run in runs if run.info.run_name == "r"]
        trials = [run.data for run in runs if run is not parent]
        self.assertEqual({data.params["features"] for data in trials}, {"0.5", "sqrt"})
        self.assertEqual([data.metrics for data in trials], [{"recall_at_10": 0.25}] * 2)
        files = [file.path for file in client.list_artifacts(parent.info.run_id, "best/files")]
        self.assertEqual(files, ["best/files/my model _1?.txt"])

        def follow(advice, folder):
            command = re.search(r"`mlflow ([^`]*)`", advice)[1].split()
            variables = os.environ | {"MLFLOW_TRACKING_URI": server}
            subprocess.run([f"{PROGRAMS}/mlflow", *command], cwd=folder, env=variables, check=True)

        client.delete_experiment(parent.info.experiment_id)
        follow(export(server).stderr, self.folder)
        self.assertEqual(export(server).returncode, 0)

        client.create_experiment("on disk", (self.folder / "disk").as_uri())
        done = export(server, MLFLOW_EXPERIMENT_NAME="on disk")
        self.assertIn("the best model is not in MLflow", done.stderr)
        follow(done.stderr, self.folder / "r")
        self.assertEqual(len(list((self.folder / "disk").glob("*/artifacts/best/files/*"))), 1)

    def test_an_mlflow_server_has_the_study_once(self):
        server, _ = self.start_mlflow()
        told = self.wallaby("run", "people.toml", MLFLOW_TRACKING_URI=server)
        self.assertEqual(told.stderr, "")
        # Told again, nothing is there twice.
        self.wallaby("export", "runs/people-1", "--format", "mlflow", MLFLOW_TRACKING_URI=server)
        import mlflow

        client = mlflow.MlflowClient(server)
        experiment = client.get_experiment_by_name("people")
        runs = client.search_runs([experiment.experiment_id])
        self.assertEqual(len(runs), 5)
        self.assertEqual({run.info.status for run in runs}, {"FINISHED"})
        (parent,) = [run for run in runs if "mlflow.parentRunId" not in run.data.tags]
        files = {file.path for file in client.list_artifacts(parent.info.run_id, "best")}
        self.assertEqual(files, {"best/config.json", "best/model.safetensors", "best/validation.json"})
        best = json.loads(self.wallaby("best", "runs/people-1", "--json").stdout)
        self.assertAlmostEqual(parent.data.metrics["best_accuracy"], best["objective"])
        (trial,) = [run for run in runs if run.info.run_name == f"trial {best['trial']}"]
        self.assertEqual(trial.data.params["activation"], best["config"]["activation"])
        history = client.get_metric_history(trial.info.run_id, "accuracy")
        self.assertEqual([metric.step for metric in history], [1, 2, 3])
        # A study of a cluster is told while it goes on, by whoever wants that.
        self.begin(WALLABY, "dev", "--dir", "dev", "--nodes", "1")
        cluster = ["--cluster", "dev"]
        while subprocess.run([WALLABY, "nodes", *cluster], cwd=self.folder, capture_output=True).returncode:
            time.sleep(0.05)
        self.wallaby("submit", "people.toml", "--name", "shared", "--set", "study.seed=5", *cluster)
        self.wallaby("export", "shared", "--format", "tensorboard", "--out", "tb", "--follow", *cluster)
        self.assertEqual(len(list((self.folder / "tb").glob("trial-*/events.*"))), 4)
        self.wallaby("export", "shared", "--format", "mlflow", "--follow", *cluster, MLFLOW_TRACKING_URI=server)
        runs = client.search_runs([client.get_experiment_by_name("shared").experiment_id])
        self.assertEqual(len(runs), 5)
        self.assertEqual({run.info.status for run in runs}, {"FINISHED"})
        (parent,) = [run for run in runs if run.info.run_name == "shared"]
        files = {file.path for file in client.list_artifacts(parent.info.run_id, "best")}
        self.assertEqual(files, {"best/config.json", "best/model.safetensors"})

    def test_a_server_that_is_gone_does_not_disturb_a_run(self):
        server = f"http://127.0.0.1:{free_ports(1)[0]}"
        webhook = f'run.webhook="{server}/chat"'
        done = self.wallaby("run", "people.toml", "--set", webhook, MLFLOW_TRACKING_URI=server)
        self.assertIn("`wallaby export runs/people-1 --format mlflow` logs what is missing", done.stderr)
        self.assertIn(f"run.webhook failed: {server}: ", done.stderr)
        self.assertNotIn("/chat", done.stderr)

    def test_an_address_is_told_of_the_end(self):
        with listening([429]) as (address, heard):
            self.wallaby("run", "people.toml", "--set", f'run.webhook="{address}"')
        rejected, told = heard
        self.assertEqual(rejected, told)
        self.assertEqual((told["run"], told["state"]), ("runs/people-1", "ended"))
        self.assertTrue(told["text"].startswith("runs/people-1 ended; best accuracy "), told["text"])


if __name__ == "__main__":
    unittest.main()
