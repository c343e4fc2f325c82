"""What a class gets in a local run: shards, raw tables, the epoch's context, and a population's changes."""

import importlib.util
import json
import re
import unittest

from projects import Project, stored_bytes

import wallaby

needs_torch = unittest.skipUnless(importlib.util.find_spec("torch"), "PyTorch is not here")

SUMS = """
import json, os

class Sums:
    def build(self, config, data):
        self.seen = []
    def train(self, rows):
        self.seen += [[rows.epoch, rows.epochs, os.path.basename(path)] for path in rows.paths]
    def validate(self, rows):
        values = [float(word) for path in rows.paths for word in open(path).read().split()]
        more = {"median": sorted(values)[len(values) // 2]} if self.config["median"] else {}
        return {"loss": sum(values) / len(values), "samples": len(values), **more}
    def save(self, path):
        json.dump(self.seen, open(path, "w"))
    def load(self, path):
        self.seen = json.load(open(path))
"""

SHARDS = """
study.name = "s"
data = { format = "files", path = "data/train-*.bin", validation = "data/val-*.bin", test = "data/test.bin" }
model = { class = "model.py:Sums", median = false }
budget = { trials = 1, epochs = 2 }
"""

NET = """
import torch
from wallaby import TorchModel

class Net(TorchModel):
    def build(self, config, data):
        self.net = torch.nn.Sequential(torch.nn.Linear(data["inputs"], 4), torch.nn.Linear(4, data["outputs"]))
        self.optimizer = torch.optim.Adam(self.net.parameters(), lr=config["rate"])
"""

TABLE = """
study.name = "s"
data = { path = "rows.csv", target = "y", partitions = 2 }
model.class = "model.py:Model"
search.space.rate = [0.1]
objective.metric = "loss"
budget.epochs = 4
run.slots = 1
"""


class Shards(Project):
    def setUp(self):
        super().setUp()
        self.write("model.py", SUMS)
        self.write("study.toml", SHARDS)
        for number in (1, 2, 10):
            self.write(f"data/train-{number}.bin", f"{number} " * 50_000)
        self.write("data/val-0.bin", "1 1 1")
        self.write("data/val-1.bin", "9")
        self.write("data/test.bin", "7")

    def test_each_shard_is_trained_once_per_epoch_in_place_and_validation_is_weighted(self):
        self.wallaby("run", "study.toml", "--run", "r")
        best = self.json("best", "r")
        self.assertEqual((best["metrics"], best["test"]["loss"]), ({"loss": 3, "samples": 4}, 7))
        seen = json.loads(self.wallaby("weights", "r", 0, "--last"))
        self.assertCountEqual(seen[:3], [[1, 2, f"train-{it}.bin"] for it in (1, 2, 10)])
        self.assertCountEqual(seen[3:], [[2, 2, f"train-{it}.bin"] for it in (1, 2, 10)])
        self.assertLess(stored_bytes(self.project / "r/blobs"), 10_000)
        self.assertIn("every bit equal", self.wallaby("verify", "r"))
        self.wallaby("clean", "--all", "--yes", "r")
        self.assertEqual(len(list(self.project.glob("data/*"))), 6)

    def test_a_metric_that_is_no_mean_is_computed_over_all_shards(self):
        self.wallaby("run", "study.toml", "--run", "r", "--set", "model.median=true")
        self.assertEqual(self.json("best", "r")["metrics"]["median"], 1)

    def test_a_changed_or_missing_shard_is_named_and_the_study_resumes_once_it_is_back(self):
        self.wallaby("run", "study.toml", "--run", "r")
        shard = self.project / "data/train-2.bin"
        original = shard.read_text()
        shard.write_text(original.replace("2", "3"))
        self.assertIn("changed: train-2.bin", self.refusal("run", "study.toml", "--run", "r"))
        self.assertRegex(self.refusal("extend", "r", "--epochs", 3), r"train-2\.bin.* has changed")
        shard.unlink()
        self.assertIn("train-2.bin", self.refusal("resume", "r"))
        self.assertIn("missing: ", self.refusal("check", "study.toml", "--set", "data.path=data/train-{1,2}.bin"))
        shard.write_text(original)
        self.wallaby("resume", "r")
        self.assertEqual(len(json.loads(self.wallaby("weights", "r", 0, "--last"))), 9)

    @needs_torch
    def test_ignored_labels_do_not_count(self):
        model = """
        import torch, wallaby

        class Sums(wallaby.TorchModel):
            def build(self, config, data):
                self.net = torch.nn.Identity()
                self.net.unused = torch.nn.Parameter(torch.zeros(1))
            def step(self, x, y):
                return self.loss(x, y)
            def loader(self, rows, training):
                for y in ([0, 0, 0, 1, -100], [-100]):
                    yield torch.tensor([[1.0, 0.0]] * len(y)), torch.tensor(y)
        """
        self.write("model.py", model)
        self.wallaby("run", "study.toml", "--run", "r")
        self.assertEqual(self.json("best", "r")["metrics"]["accuracy"], 0.75)

    def test_a_winner_that_scores_differently_in_a_new_instance_is_reported(self):
        lossy = SUMS.replace("self.seen = json.load(open(path))", "pass").replace("sum(values)", "len(self.seen)")
        self.write("model.py", f"{lossy}    keep_loaded = True\n")
        done = self.call("run", "study.toml", "--run", "r", "--set", "run.slots=1")
        self.assertIn("ranked by loss 1, but its checkpoint gives 0 in a new instance", done.stderr)
        self.assertIn("training changes self.seen, which your save and load", done.stderr)
        self.assertEqual(self.json("best", "r")["reloaded_objective"], 0)

    @needs_torch
    def test_the_kept_winner_has_its_frozen_weights(self):
        model = """
        import torch, wallaby

        class Sums(wallaby.TorchModel):
            def build(self, config, data):
                self.net = torch.nn.Sequential(torch.nn.Linear(600, 600), torch.nn.Linear(600, 1))
                self.optimizer = torch.optim.SGD(self.net[1].parameters(), 0.001)
                self.net[0].requires_grad_(False)
            def loader(self, rows, training):
                return [(torch.ones(2, 600), torch.ones(2))]
        """
        self.write("model.py", model)
        self.assertNotIn("warning", self.call("run", "study.toml", "--run", "r").stderr)
        self.assertIn("lacks the frozen weights", self.call("weights", "r", 0, "--out", "stored").stderr)
        sizes = [(self.project / it).stat().st_size for it in ("stored", "r/best/model.state")]
        self.assertTrue(sizes[0] < 20_000 and sizes[1] > 1_440_000, sizes)
        best = self.json("best", "r")
        self.assertEqual(best["reloaded_objective"], best["objective"])
        self.wallaby("verify", "r")

    def test_a_trial_stays_loaded_within_an_epoch(self):
        counted = SUMS.replace("self.seen = json.load", "print('load'); self.seen = json.load")
        for run, attribute, loads in [("a", "True", 1), ("b", "False", 7)]:
            self.write("model.py", f"{counted}    keep_loaded = {attribute}\n")
            self.wallaby("run", "study.toml", "--run", run, "--set", "run.slots=1")
            # Without `keep_loaded`, the checkpoint test loads once more. So does the test of `self.seen`.
            self.assertEqual(self.wallaby("logs", run, 0).split().count("load"), loads + 1 + (run == "b"))
        self.assertEqual(self.states("a"), self.states("b"))


class Tables(Project):
    def setUp(self):
        super().setUp()
        self.write("study.toml", TABLE)
        self.write("rows.csv", "a,b,y\n" + "".join(f"{at % 7}.5,{at % 5},{at % 2}\n" for at in range(60)))

    def rates(self, trial=0):
        return [float(it) for it in re.findall(r"^rate (\S+)", self.wallaby("logs", "r", trial), re.MULTILINE)]

    @unittest.skipUnless(importlib.util.find_spec("pyarrow"), "pyarrow is not here")
    def test_parquet_columns_arrive_as_they_are(self):
        import pyarrow.parquet

        row = {"text": " é\n", "ids": [101, 7], "tags": ["a"], "blob": b"\xff", "big": 2**60 + 1, "u": 0.1, "v": 2}
        pyarrow.parquet.write_table(pyarrow.Table.from_pylist([row] * 10), self.project / "rows.parquet")
        check = f"""
        class Model:
            def build(self, config, data):
                assert (data["rows"], data["epochs"], data["outputs"], data["task"]) == (8, 4, 2, None), data
            def train(self, rows):
                for x, y in rows.batches(2):
                    found = {{name: it[0].tolist() if hasattr(it, "dtype") else it[0] for name, it in x.items()}}
                    assert {{**found, "u": rows["u"][0], "v": y[0][1]}} == {row!r}, found
            def validate(self, rows): return {{"loss": len(rows)}}
            def save(self, path): open(path, "w").close()
            def load(self, path): pass
        """
        self.write("model.py", check)
        self.wallaby(
            "run", "study.toml", "--run", "r", "--set", "data.path=rows.parquet", "--set", "data.target=['u','v']"
        )
        self.assertEqual(self.json("best", "r")["objective"], 2)

    @needs_torch
    def test_sample_weights_and_text_train_and_predict(self):
        # Without the weights, the wrong labels would win.
        lines = ["good,pos,1", "bad,neg,1", *["good,neg,0", "bad,pos,0"] * 2] * 20
        self.write("rows.csv", "text,y,w\n" + "\n".join(lines) + "\n")
        model = """
        import torch
        from wallaby import TorchModel

        class Model(TorchModel):
            def build(self, config, data):
                self.net = torch.nn.Linear(1, data["outputs"])
                self.optimizer = torch.optim.Adam(self.net.parameters(), lr=0.5)
            def loader(self, rows, training):
                for x, *rest in rows.batches(16, shuffle=training):
                    yield torch.tensor([[len(text) - 3.5] for text in x["text"]]), *rest
        """
        self.write("model.py", model)
        keys = ["data.raw=true", "data.weight=w", "objective.epoch=last"]
        self.wallaby("run", "study.toml", "--run", "r", *(f"--set={key}" for key in keys))
        new = self.write("new.csv", "id,text\n1,bad\n2,good\n")
        predicted = self.wallaby("predict", "r", "--data", new, "--keep", "id").splitlines()[1:]
        self.assertEqual([line.split(",")[:2] for line in predicted], [["1", "neg"], ["2", "pos"]])
        best = wallaby.Study(self.project / "r").best
        self.assertEqual(best.model().scores(best.rows(new)).argmax(1).tolist(), [0, 1])

    @needs_torch
    def test_what_end_epoch_changes_is_kept(self):
        model = """
class Model(Net):
    mixed_precision = "bf16"
    def build(self, config, data):
        super().build(config, data)
        self.net[0].requires_grad_(False)
        self.dropout = torch.nn.Dropout(0.8)
        self.optimizer = torch.optim.Adam(self.net[1].parameters(), lr=config["rate"])
        self.plateau = torch.optim.lr_scheduler.ReduceLROnPlateau(self.optimizer, factor=0.5, patience=0)
        self.net[1].register_forward_hook(lambda layer, x, output: print("dtype", output.dtype))
    def train(self, rows):
        result = super().train(rows)
        print("rate", self.optimizer.param_groups[0]["lr"], "frozen", self.net[0].weight.grad is None)
        return result
    def end_epoch(self, epoch, metrics):
        self.plateau.step(epoch + 0 * metrics["loss"])
        self.dropout.p /= 2
        print("dropout", self.dropout.p)
        if epoch == 3:
            self.optimizer.add_param_group({"params": self.net[0].requires_grad_(True).parameters()})
"""
        self.write("model.py", NET + model)
        self.wallaby("run", "study.toml", "--run", "r")
        self.assertEqual(self.rates()[-8:], [0.1] * 4 + [0.05] * 2 + [0.025] * 2)
        log = self.wallaby("logs", "r", 0)
        self.assertEqual(re.findall(r"frozen (\w+)", log)[-4:], ["True", "True", "False", "False"])
        self.assertEqual(re.findall(r"dropout (\S+)", log), ["0.4", "0.2", "0.1"])
        self.assertEqual(set(re.findall(r"dtype (\S+)", log)), {"torch.bfloat16"})
        self.write("model.py", NET + model + "    keep_loaded = False\n")
        self.wallaby("run", "study.toml", "--run", "reloaded")
        self.assertEqual(self.states("r"), self.states("reloaded"))

    @needs_torch
    def test_a_scheduler_that_steps_in_validate_gets_a_warning(self):
        model = """
class Model(Net):
    def validate(self, rows):
        self.optimizer.param_groups[0]["lr"] /= 2
        return {"loss": 1}
"""
        self.write("model.py", NET + model)
        done = self.call("run", "study.toml")
        self.assertIn("step the scheduler in end_epoch", done.stdout + done.stderr)

    def population(self, policy, *more):
        keys = ["search.space.rate={low=1e-4,high=0.1,scale='log'}", f"search.policy={policy}", "budget.trials=4"]
        self.wallaby("run", "study.toml", "--run", "r", *(f"--set={key}" for key in [*keys, *more]))
        trials = self.json("trials", "r")
        self.assertGreater(len(trials), 4)
        for trial in trials:
            self.assertTrue(self.rates(trial["trial"]))
            for rate in self.rates(trial["trial"]):
                self.assertAlmostEqual(rate / trial["config.rate"], 1, 6)
        self.assertNotIn("DIFFERENT", self.wallaby("verify", "r"))

    @needs_torch
    def test_a_population_of_classes_trains_with_the_changed_learning_rate(self):
        model = """
class Model(Net):
    def build(self, config, data):
        super().build(config, data)
        self.scheduler = torch.optim.lr_scheduler.ExponentialLR(self.optimizer, 0.5)
        self.criterion = torch.nn.CrossEntropyLoss(torch.tensor([1.0, config["rate"]]))
    def train(self, rows):
        print("rate", self.optimizer.param_groups[0]["lr"] * 2**self.scheduler.last_epoch)
        print("rate", self.criterion.weight[1].item())
        result = super().train(rows)
        self.scheduler.step()
        return result
"""
        self.write("model.py", NET + model)
        self.population("pb2")

    @needs_torch
    def test_a_population_of_functions_trains_with_the_changed_learning_rate(self):
        function = """
        import json, torch, wallaby

        def train(config):
            weight, path = torch.nn.Parameter(torch.ones(1)), wallaby.folder() / "state.json"
            optimizer = torch.optim.SGD([weight], lr=config["rate"])
            scheduler = torch.optim.lr_scheduler.LambdaLR(optimizer, lambda epoch: 0.5**epoch)
            if path.exists():
                states = json.loads(path.read_text())
                optimizer.load_state_dict(states[0])
                scheduler.load_state_dict(states[1])
            for epoch in range(wallaby.context().epoch, 4):
                print("rate", optimizer.param_groups[0]["lr"] * 2**epoch)
                optimizer.step()
                scheduler.step()
                path.write_text(json.dumps([optimizer.state_dict(), scheduler.state_dict()]))
                wallaby.report(loss=config["rate"] / (epoch + 1))
        """
        self.write("model.py", function)
        self.write("study.toml", "model.function = 'model.py:train'\nobjective.metric = 'loss'\nbudget.epochs = 4")
        keys = ["search.space.rate={low=0.1,high=1.0}", "search.policy=pbt", "budget.trials=4"]
        self.assertIn("model.resumes = true", self.refusal("check", "study.toml", *(f"--set={it}" for it in keys)))
        self.population("pbt", "model.resumes=true")


if __name__ == "__main__":
    unittest.main()
