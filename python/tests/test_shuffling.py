"""Shards of Spark and Ray are shuffled, and users' own are found out if they are not."""

import numpy as np
import pyarrow
import pyarrow.parquet
from projects import Project

from wallaby._cluster import frames
from wallaby._models import skew

MODEL = """
import numpy, torch, wallaby

class Net(wallaby.TorchModel):
    def build(self, config, data):
        self.net = torch.nn.Linear(1, 2)
        self.optimizer = torch.optim.SGD(self.net.parameters(), 0.1)

    def loader(self, rows, training):
        y = numpy.loadtxt(rows.paths[0], int)
        return [(y[:, None] * 1.0, y)]

class Mean:
    def build(self, config, data):
        self.mean = 0.0

    def train(self, rows):
        self.mean = float(numpy.loadtxt(rows.paths[0]).mean())
        return self.validate(rows)

    def validate(self, rows):
        return {"loss": float(((numpy.loadtxt(rows.paths[0]) - self.mean) ** 2).mean())}

    def save(self, path):
        open(path, "w").write(repr(self.mean))

    def load(self, path):
        self.mean = float(open(path).read())
"""

STUDY = """
data = { format = "files", path = "train-*", validation = "held" }
budget = { trials = 1, epochs = 1 }
run.slots = 1
"""


def labels(values):
    counted = skew.Labels()
    counted.add(np.asarray(values))
    return counted


class Shuffling(Project):
    def test_sorted_shards_give_a_warning_and_mixed_ones_none(self):
        self.write("model.py", MODEL)
        self.write("held", "0\n1\n" * 100)
        for name, shards in [("Net", ["0\n", "1\n"]), ("Mean", ["0\n", "1\n"]), ("Mean", ["0\n1\n", "1\n0\n"])]:
            for at, text in enumerate(shards):
                self.write(f"train-{at}", text * 200)
            self.write("study.toml", f'{STUDY}model.class = "model.py:{name}"')
            done = self.call("run", "study.toml", "--new")
            self.assertEqual(done.returncode, 0, done.stderr)
            self.assertEqual("shuffle the rows" in done.stdout + done.stderr, shards[0] == "0\n", (name, done))

    def test_sampling_noise_is_no_skew(self):
        noise = np.random.default_rng(0)
        for draw in [lambda n, k=k: noise.integers(k, size=n) for k in (2, 10, 1000)] + [
            lambda n: noise.pareto(2, n)
        ]:
            for size in (5, 50, 5000):
                self.assertFalse(any(labels(draw(size)).differs_from(labels(draw(size))) for _ in range(50)), size)
            everything = draw(20_000)
            self.assertTrue(
                labels(
                    np.sort(everything)[-2000:] if everything.dtype == int else np.sort(everything)[-200:]
                ).differs_from(labels(everything))
            )

    def stage(self, order, shuffle=lambda function, count: [function(at) for at in range(count)]):
        def write_all(folder):
            blocks = ({"label": [at] * 300, "row": range(at * 300, at * 300 + 300)} for at in order)
            return [shard for block in blocks for shard in frames.write([pyarrow.table(block)], str(folder))]

        return frames.stage(self.project / "store", write_all, shuffle)

    def test_staged_shards_are_mixed_complete_and_the_same_in_any_order(self):
        self.stage([0, 1, 2], None)
        folder = self.stage([0, 1, 2])
        shards = [pyarrow.parquet.read_table(path).to_pydict() for path in sorted(folder.iterdir())]
        self.assertEqual(sorted(row for shard in shards for row in shard["row"]), list(range(900)))
        self.assertEqual([np.bincount(shard["label"]).tolist() for shard in shards], [[100] * 3] * 3)
        self.assertTrue(all(len(set(shard["label"][:30])) == 3 for shard in shards))
        moved = folder.rename(self.project / "moved")
        again = self.stage([2, 0, 1])
        self.assertEqual(*([path.read_bytes() for path in sorted(it.iterdir())] for it in (moved, again)))
