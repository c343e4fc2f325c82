"""The MNIST example of Cerebro on Ray: `python mnist.py FOLDER`, where FOLDER has the four MNIST files."""

import gzip
import pathlib
import sys
from typing import Any

import keras
import numpy as np
import pyarrow
import ray

import wallaby


class Net(wallaby.KerasModel):
    def build(self, config: dict[str, Any], data: dict[str, Any]) -> None:
        layers = [keras.layers.Rescaling(1 / 255), keras.layers.Conv2D(8, 3, 2, activation="relu")]
        layers += [keras.layers.Flatten(), keras.layers.Dropout(0.2), keras.layers.Dense(10, "softmax")]
        self.model = keras.Sequential([keras.Input((28, 28, 1)), *layers])
        self.model.compile(keras.optimizers.Adam(config["rate"]), "categorical_crossentropy")


def digits(name: str, count: int) -> Any:
    def read(kind: str, header: int) -> Any:
        content = gzip.decompress(pathlib.Path(sys.argv[1], f"{name}-{kind}-ubyte.gz").read_bytes())
        return np.frombuffer(content, np.uint8, offset=header)

    pixels = pyarrow.FixedSizeListArray.from_arrays(read("images-idx3", 16)[: 784 * count], 784)
    return ray.data.from_arrow(pyarrow.table({"pixels": pixels, "label": read("labels-idx1", 8)[:count]}))


if __name__ == "__main__":
    space = {"rate": dict(low=1e-3, high=1e-2, scale="log"), "batch_size": [32, 64]}
    train, test = digits("train", 6000), digits("t10k", 1000)
    search: dict[str, Any] = {"trials": 3, "epochs": 2, "settings": {"data.raw": True}}
    with wallaby.ray.cluster(nodes=3) as cluster:
        study = wallaby.run(Net, data=train, test=test, target="label", space=space, cluster=cluster, **search)
    print(study.best, study.best.test)
    study.best.predict(test).select_columns(["label", "prediction"]).show(5)
