"""`KerasModel` hops bit for bit. The backend is that of `KERAS_BACKEND`; frameworks/ runs the others."""

import importlib.util
import json
import os
import random
import subprocess
import sys
import unittest

from projects import Project

EMBEDDINGS = """
import keras, wallaby

class Net(wallaby.KerasModel):
    def build(self, config, data):
        numbers = keras.Input((len(data["numbers"]),), name="numbers")
        shops = keras.Input((1,), dtype="int32", name="categories")
        embedded = keras.layers.Flatten()(keras.layers.Embedding(data["categories"][0], 2)(shops))
        x = keras.layers.Concatenate()([numbers, embedded])
        x = keras.layers.Dropout(0.1)(keras.layers.Dense(16, "relu")(x))
        self.model = keras.Model({"numbers": numbers, "categories": shops}, keras.layers.Dense(1, "sigmoid")(x))
        hits = keras.metrics.BinaryAccuracy("hits")
        self.model.compile(keras.optimizers.Adam(0.05), "binary_crossentropy", metrics=[hits])
        self.keep_loaded = False

if __name__ == "__main__":
    import json, numpy, pandas
    table = pandas.read_csv("table.csv")[["a", "shop", "label"]]
    rows = dict(data=table[:300], validation=table[300:], settings={"data.partitions": 2})
    best = wallaby.run(Net, target="label", trials=1, epochs=2, slots=1, **rows).best
    new, model = table[300:], best.model()
    own = numpy.asarray(model.model.predict(next(best.rows(new).batches(999, False, False))[0], verbose=0))[:, 0]
    predicted = best.predict(new, output_columns={"probability_yes": "p"})["p"]
    print(json.dumps([str(best.study.path), best.metrics, float(abs(predicted - own).max())]))
"""

PRICES = """
import keras, wallaby

class Pair(keras.metrics.Mean):
    def update_state(self, y, predicted, sample_weight=None):
        super().update_state(y)

    def result(self):
        return keras.ops.stack([super().result()] * 2)

class Net(wallaby.KerasModel):
    def build(self, config, data):
        self.model = keras.Sequential([keras.Input((1,)), keras.layers.Dense(1)])
        percent = keras.metrics.MeanAbsolutePercentageError("percent")
        metrics = [percent, keras.metrics.RootMeanSquaredError("root"), Pair("both")]
        self.model.compile("sgd", "mse", metrics=metrics)

if __name__ == "__main__":
    import json, pandas
    table = pandas.read_csv("table.csv").eval("price = 5000 + 300 * a + 100 * b")[["a", "price"]]
    rows = dict(data=table[:300], validation=table[300:], settings={"data.partitions": 1})
    best = wallaby.run(Net, target="price", trials=1, epochs=1, slots=1, **rows).best
    errors = best.predict(table[300:])["value"].to_numpy() / table["price"][300:].to_numpy() - 1
    print(json.dumps([best.metrics, 100 * float(abs(errors).mean())]))
"""

TWO_OUTPUTS = """
import keras, wallaby

class Net(wallaby.KerasModel):
    def build(self, config, data):
        b, a = keras.Input((1,), name="b"), keras.Input((1,), name="a")
        x = keras.layers.Concatenate()([a, b])
        outputs = [keras.layers.Dense(1, name=name)(x) for name in ("sum", "gap")]
        self.model = keras.Model([b, a], outputs)
        self.model.compile(keras.optimizers.Adam(config["rate"]), ["mse", "mse"])

if __name__ == "__main__":
    import json, pandas
    table = pandas.read_csv("table.csv")[["a", "b"]].eval("sum = a + b").eval("gap = a - b")
    search = dict(space={"rate": [0.1, 1e-9], "batch_size": 8}, sampler="grid", epochs=2, slots=1)
    search["settings"] = {"data.raw": True, "data.partitions": 1}
    study = wallaby.run(Net, data=table, target=["gap", "sum"], **search)
    predicted = study.best.predict(pandas.DataFrame({"a": [1.0], "b": [0.25]})).iloc[0].to_dict()
    print(json.dumps([predicted, sorted(study.best.metrics), study.model(1 - study.best.trial).config["rate"]]))
"""

# Trains twice in one process, and through a checkpoint, as after a hop.
RESTORED = """
import keras, numpy, wallaby
from wallaby import keras_model, units

class Net(wallaby.KerasModel):
    def build(self, config, data):
        layers = [keras.layers.Dense(8), keras.layers.BatchNormalization(), keras.layers.Dropout(0.5)]
        self.model = keras.Sequential([keras.Input((3,)), *layers, keras.layers.Dense(4, "softmax")])
        self.model.compile("adam", "categorical_crossentropy")
        self.passes = 0

    def loader(self, rows, training):
        self.passes += 1
        return [(numpy.sin(numpy.arange(24.0)).reshape(8, 3), numpy.arange(8) % 4)]

def built(seed):
    units.seed(seed)
    model = Net()
    model.build({}, {})
    keras_model.finish_build(model)
    return model

stayed, hopped = built(0), built(1)
stayed.train(None)
stayed.save("first")
hopped.load("first")
for name, model in [("stayed", stayed), ("hopped", hopped)]:
    units.seed(2)
    model.train(None)
    model.save(name)
first, stayed_bytes, hopped_bytes = (open(name, "rb").read() for name in ("first", "stayed", "hopped"))
assert first != stayed_bytes == hopped_bytes and hopped.passes == 2
hopped.model.layers[0].trainable = False
try:
    hopped.save("frozen")
except ValueError as error:
    print(error)
"""


@unittest.skipUnless(importlib.util.find_spec("keras"), "Keras is not here")
class Keras(Project):
    backend = os.environ.get("KERAS_BACKEND", "jax")

    def setUp(self):
        super().setUp()
        self.environment["KERAS_BACKEND"] = self.backend
        noise = random.Random(0)
        rows = [(noise.gauss(0, 1), noise.gauss(0, 1), noise.randrange(6)) for _ in range(400)]
        lines = (f"{a},{b},s{shop},{'yes' if a + 3 * (shop % 2) > 1.5 else 'no'}\n" for a, b, shop in rows)
        self.write("table.csv", "a,b,shop,label\n" + "".join(lines))

    def last_line(self, script):
        command = [sys.executable, self.write("script.py", script)]
        done = subprocess.run(command, cwd=self.project, env=self.environment, capture_output=True, text=True)
        self.assertEqual(done.returncode, 0, done.stderr)
        self.stderr = done.stderr
        return done.stdout.splitlines()[-1]

    def test_a_checkpoint_has_the_optimizer_and_the_generators(self):
        self.assertIn("freeze layers only in build", self.last_line(RESTORED))

    def test_embeddings_compiled_metrics_and_probabilities(self):
        run, metrics, error = json.loads(self.last_line(EMBEDDINGS))
        self.assertGreater(metrics["accuracy"], 0.85)
        self.assertAlmostEqual(metrics["hits"], metrics["accuracy"], 5)
        self.assertLess(error, 1e-5)
        self.assertIn("every bit equal", self.wallaby("verify", run))

    def test_compiled_metrics_are_in_the_units_of_the_target_and_arrays_give_a_warning(self):
        metrics, mape = json.loads(self.last_line(PRICES))
        self.assertAlmostEqual(metrics["root"] / metrics["rmse"], 1, 3)
        self.assertAlmostEqual(metrics["percent"] / mape, 1, 3)
        self.assertNotIn("both", metrics)
        self.assertIn("the metric both is not reported", self.stderr)

    def test_named_inputs_and_outputs_and_the_model_of_any_trial(self):
        predicted, metrics, rate = json.loads(self.last_line(TWO_OUTPUTS))
        self.assertEqual(
            {name: round(it * 4) for name, it in predicted.items()}, {"prediction_gap": 3, "prediction_sum": 5}
        )
        self.assertLessEqual({"loss", "gap_loss", "sum_loss"}, set(metrics))
        self.assertEqual(rate, 1e-9)
