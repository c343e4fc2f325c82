"""What is recorded equals what current libraries computed. Run by `.ci/full frameworks`."""

import json
import os
import pathlib
import sys
import tempfile
import unittest

import wallaby

SCRIPTS = pathlib.Path(__file__).resolve().with_name("scripts.py")


def recorded(study, metric, trial=0):
    table = study.epochs
    rows = table if isinstance(table, list) else table.to_dict("records")
    return [row[metric] for row in rows if row["trial"] == trial]


def truth(trial=0):
    return [float(line) for line in pathlib.Path(f"truth-{trial}").read_text().split()]


class Frameworks(unittest.TestCase):
    def setUp(self):
        folder = tempfile.TemporaryDirectory()
        self.addCleanup(folder.cleanup)
        self.addCleanup(os.chdir, os.getcwd())
        os.chdir(folder.name)

    def study(self, name, mode, metric, rates=(0.05,), launcher="", epochs=3, **more):
        for old in pathlib.Path().glob("truth-*"):
            old.unlink()
        command = f"{sys.executable} {launcher} {SCRIPTS} {name} {{lr}} {mode}"
        more["settings"] = {"code.working_directory": "shared", **more.get("settings", {})}
        return wallaby.run(command, space={"lr": rates}, metric=metric, epochs=epochs, slots=1, **more)

    def test_printed_metrics_are_those_that_the_library_computed(self):
        for name, mode, metric, epochs in [
            ("lightning", "tqdm", "val_loss", 3),
            ("lightning", "rich", "val_loss", 1),
            ("transformers", "printed", "eval_loss", 9),
            ("keras", "val_loss", "val_loss", 3),
            ("keras", "loss", "loss", 3),
            ("xgboost", "printed", "eval-rmse", 3),
        ]:
            with self.subTest(name=name, mode=mode):
                values = recorded(self.study(name, mode, metric, epochs=epochs), metric)
                self.assertEqual(len(values), min(epochs, 3))
                for value, expected in zip(values, truth()[-epochs:]):
                    self.assertAlmostEqual(value, expected, delta=0.005 * expected)

    def test_a_parked_trial_resumes_through_the_callback_as_if_it_had_never_stopped(self):
        for name, metric in [("lightning", "val_loss"), ("transformers", "eval_loss")]:
            with self.subTest(name):
                whole = recorded(self.study(name, "callback", metric, (0.02,)), metric)
                parks = dict(policy="halving", settings={"model.resumes": True})
                study = self.study(name, "callback", metric, (0.02, 20.0), **parks)
                self.assertEqual([recorded(study, metric), truth()], [whole, whole])
                self.assertEqual((len(whole), len(truth(1))), (3, 1))

    def test_only_rank_zero_reports(self):
        launcher = "-m torch.distributed.run --standalone --local-addr 127.0.0.1 --nproc-per-node 2"
        self.assertEqual(recorded(self.study("torchrun", "gloo", "loss", launcher=launcher), "loss"), [0, 1, 2])

    def test_values_keep_their_types_in_hydra_and_yaml(self):
        pathlib.Path("app.py").write_text(
            "import hydra, json, omegaconf, os, yaml\n@hydra.main(version_base=None)\ndef main(config):\n"
            "    found = [omegaconf.OmegaConf.to_object(config)['x'], yaml.safe_load(os.environ['Y'])['x']]\n"
            "    print('loss: 1, got', json.dumps(found))\nmain()"
        )
        values = [1e-7, 2.0, 3, True, None, "4", "a, b", [1, "c"]]
        command = f"Y='x: {{x:json}}' {sys.executable} app.py +x={{x:json}}"
        study = wallaby.run(command, space={"x": values}, metric="loss")
        self.assertEqual(
            [study.log(at) for at in range(8)], [f"loss: 1, got {json.dumps([it, it])}" for it in values]
        )

    def test_a_torch_model_trains_and_is_moved_with_its_optimizer(self):
        import numpy
        import torch

        from wallaby.models import move_to_device

        class Net(wallaby.TorchModel):
            def build(self, config, data):
                self.net, self.weights = torch.nn.Linear(2, 2), torch.ones(2)
                self.optimizer = torch.optim.Adagrad(self.net.parameters(), 0.5)

        x = numpy.random.default_rng(0).normal(size=(400, 2))
        for cpus in (1, 2):
            study = wallaby.run(Net, data=(x, (x[:, 0] > 0) * 1), trials=1, epochs=2, resources={"cpus": cpus})
            self.assertGreater(study.best.value, 0.9)
        # Without a GPU, another dtype stands in for the device: `to` converts both in the same way.
        model = study.best.model()
        model.device = torch.float64
        self.addCleanup(os.environ.pop, "WALLABY_GPUS")
        os.environ["WALLABY_GPUS"] = "1"
        move_to_device(model)
        moved = [model.net.weight, model.weights, model.optimizer.state[model.net.weight]["sum"]]
        self.assertEqual({tensor.dtype for tensor in moved}, {torch.float64})
