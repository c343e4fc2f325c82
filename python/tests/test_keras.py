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
        self.model.compile(keras.optimizers.SGD(0.0), "mae", metrics=metrics)

if __name__ == "__main__":
    import json, pandas
    table = pandas.read_csv("table.csv").eval("price = 5000 + 300 * a + 100 * b")[["a", "price"]]
    rows = dict(data=table[:300], validation=table[300:], settings={"data.partitions": 1})
    best = wallaby.run(Net, target="price", trials=1, epochs=1, slots=1, **rows).best
    errors = best.predict(table[300:])["value"].to_numpy() / table["price"][300:].to_numpy() - 1
    train_mae = (best.predict(table[:300])["value"] - table["price"][:300]).abs().mean()
    print(json.dumps([best.metrics, 100 * float(abs(errors).mean()), train_mae]))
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
from wallaby import keras_model
from wallaby._trial import units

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

# Runs units in this process. Each assertion names its case.
LOSSES = """
import keras, numpy as np, wallaby
from keras import layers, losses
from wallaby._models import keras_batches, keras_losses
from wallaby._trial import instances, output_checks, units

x = np.linspace(-3, 3, 40, dtype="f")[:, None]

def compiled(loss, *tail):
    model = keras.Sequential([keras.Input((1,)), *tail])
    model.compile("sgd", loss)
    return model

def own_log_loss(y, p):
    return -(y * keras.ops.log(p) + (1 - y) * keras.ops.log(1 - p))

sigmoid = lambda: layers.Lambda(keras.ops.sigmoid)
for loss, tail, is_probability in [
    ("mse", [keras.Sequential([layers.Dense(1, "sigmoid")])], True),
    ("mae", [layers.Dense(1, "sigmoid"), layers.Flatten()], True),
    (own_log_loss, [layers.Dense(1), sigmoid()], True),
    ("kld", [layers.Dense(3, "softmax"), layers.Identity()], True),
    ("sparse_categorical_crossentropy", [layers.Dense(3, "softmax"), layers.Identity()], True),
    (losses.BinaryCrossentropy(from_logits=True), [layers.Dense(1)], False),
    (losses.SparseCategoricalCrossentropy(from_logits=True), [layers.Dense(3)], False),
    ("hinge", [layers.Dense(1)], False),
]:
    model = compiled(loss, *tail)
    output = keras.ops.convert_to_numpy(model(x))
    logits = keras_batches.logits(model, output)
    back = np.exp(logits) / (1 + np.exp(logits) if output.shape[1] == 1 else 1) if is_probability else logits
    assert np.allclose(back, output, atol=1e-5), loss
    model.test_on_batch(x, keras_batches.as_targets(model, np.arange(40) % 2))
linear = keras_batches.logits(compiled("mse", layers.Dense(1)), np.c_[[-2, -1, 0.4, 0.6, 3]])[:, 0]
assert (np.diff(linear) > 0).all() and linear[2] < 0 < linear[3]

degrees = [keras_losses.degree(losses.get(it)) for it in ("mae", "mse", "huber", "mape")]
assert degrees == [1, 2, None, None], degrees

net = wallaby.KerasModel()
for loss, scores, expected in [
    ("mse", x, ""),
    ("mae", x, ""),
    ("huber", x, "train_loss is your loss"),
    ("mape", x, "the loss needs the target's own values"),
    ("poisson", x, "the loss needs the target's own values"),
    ("mse", np.maximum(x, 0), "no prediction is below"),
    ("mse", np.ones_like(x), ""),
]:
    net.model = compiled(loss, layers.Dense(1))
    found = "".join(output_checks.for_regression(net, x[:, 0], scores))
    assert found.startswith(expected) and bool(found) == bool(expected), (loss, found)

labels, p = (x[:, 0] > 0).astype(int), 1 / (1 + np.exp(-x))
cases = [np.c_[1 - p, p], np.c_[0 * p, p], np.log(np.c_[1 - p, p]), np.c_[0 * x, x], np.c_[0 * p, p[::-1]]]
assert [len(output_checks.for_classes(labels, it)) for it in cases] == [1, 1, 0, 0, 0]

class Net(wallaby.KerasModel):
    def build(self, config, data):
        self.model = compiled("mse", layers.Dropout(0.1, name="drop"), layers.Dense(1, name="head"))
        self.weights, self.rate = np.ones(2), 0

def settings(net):
    return [float(net.model.optimizer.learning_rate), net.rate, net.model.layers[0].rate, net.weights.tolist()]

def after_epoch(change):
    global net
    net, hopped = (instances.built(Net, {}, {"epochs": 2}, 0) for _ in range(2))
    net.end_epoch = lambda epoch, metrics: change()
    try:
        units._end_epoch(net, {"previous": {}, "data": {"epochs": 2}, "unit_seed": 0, "epoch": 2})
        net.save("state")
        built = settings(hopped)
        hopped.load("state")
        return "kept" if built != settings(net) == settings(hopped) else "lost"
    except units.StateLost as error:
        return str(error).split(",")[0].removeprefix("end_epoch changes ")

print([after_epoch(it) for it in [
    lambda: setattr(net.model.optimizer, "learning_rate", 0.5),
    lambda: setattr(net, "rate", 0.5),
    lambda: setattr(net.model.layers[0], "rate", 0.5),
    lambda: net.weights.fill(2),
    lambda: net.model.compile(net.model.optimizer, "mae"),
]])
"""

CALLBACKS = """
import sys
sys.path.insert(0, TESTS)
import keras, numpy as np, wallaby
from hops import Hops

x = np.sin(np.arange(144, dtype="f")).reshape(4, 12, 3)
y = (x.sum(2) > 0).astype(int)

class Decay(keras.callbacks.Callback):
    def on_train_begin(self, logs):
        self.losses = []

    def on_train_batch_end(self, batch, logs):
        self.losses.append(batch)
        self.model.layers[0].seen.append(batch)
        self.model.layers[0].bias.assign(self.model.layers[0].bias + sum(self.losses) / 1e3)

def parts():
    keras.utils.set_random_seed(0)
    model = keras.Sequential([keras.Input((3,)), keras.layers.Dense(4), keras.layers.Dense(2, "softmax")])
    model.compile("adam", "sparse_categorical_crossentropy")
    model.layers[0].seen = []
    plateau = keras.callbacks.ReduceLROnPlateau(patience=1, min_delta=9)
    return model, [Decay(), plateau, keras.callbacks.LearningRateScheduler(lambda epoch, rate: rate * 3)]

class Net(wallaby.KerasModel):
    class_weight = {1: 3.0}

    def build(self, config, data):
        self.model, self.callbacks = parts()
        self.total = keras.Variable(0.0)

    def loader(self, rows, training):
        self.total.assign_add(int(training))
        at = min(3, int(rows.paths[0]))
        return zip(np.split(x[at], 2), np.split(y[at], 2))

plain, callbacks = parts()
options = dict(class_weight=Net.class_weight, callbacks=callbacks, validation_data=(x[3], y[3]))
plain.fit(np.concatenate(x[:3]), np.concatenate(y[:3]), 6, 3, verbose=0, shuffle=False, **options)
hops = Hops(Net, "hopped").train()
model = hops.model()
for ours, theirs in zip(model.model.get_weights(), plain.get_weights()):
    np.testing.assert_allclose(ours, theirs, atol=1e-6)
assert hops.checkpoints == Hops(Net, "stayed", stays=True).train().checkpoints
print(model.total.numpy(), len(model.model.layers[0].seen), repr(hops.warnings))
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

    def test_the_loss_says_what_outputs_mean_and_no_setting_is_lost_in_silence(self):
        expected = ["kept", "kept", "kept", "kept", "the compiled loss"]
        self.assertEqual(self.last_line(LOSSES), str(expected))

    def test_embeddings_compiled_metrics_and_probabilities(self):
        run, metrics, error = json.loads(self.last_line(EMBEDDINGS))
        self.assertGreater(metrics["accuracy"], 0.85)
        self.assertAlmostEqual(metrics["hits"], metrics["accuracy"], 5)
        self.assertLess(error, 1e-5)
        self.assertIn("every bit equal", self.wallaby("verify", run))

    def test_compiled_metrics_are_in_the_units_of_the_target_and_arrays_give_a_warning(self):
        metrics, mape, train_mae = json.loads(self.last_line(PRICES))
        self.assertAlmostEqual(metrics["train_loss"] / train_mae, 1, 3)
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

    def test_callbacks_and_class_weights_give_the_weights_of_fit(self):
        script = CALLBACKS.replace("TESTS", repr(os.path.dirname(__file__)))
        self.assertEqual(self.last_line(script), "9.0 18 ''")
