"""Cerebro's minimal example: a Keras network on a Spark DataFrame with an ML vector of 692 features."""

from typing import Any

import keras
import numpy as np
from pyspark.ml.linalg import Vectors
from pyspark.sql import SparkSession

import wallaby


class Net(wallaby.KerasModel):
    def build(self, config: dict[str, Any], data: dict[str, Any]) -> None:
        layers = [keras.layers.Dense(100, "relu"), keras.layers.Dense(1, "sigmoid")]
        self.model = keras.Sequential([keras.Input((data["inputs"],)), *layers])
        self.model.compile(keras.optimizers.Adam(config["rate"]), "binary_crossentropy")


def row(seed: int) -> tuple[float, Any]:
    noise = np.random.default_rng(seed)
    values = noise.normal(size=692) * (noise.random(692) < 0.2)
    values[:20] += seed % 2
    return float(seed % 2), Vectors.sparse(692, {at: it for at, it in enumerate(values.tolist()) if it})


if __name__ == "__main__":
    spark = SparkSession.builder.getOrCreate()
    train, test = (
        spark.createDataFrame(map(row, it), ["label", "features"]) for it in (range(900), range(900, 1000))
    )
    space = {"rate": dict(low=1e-4, high=1e-2, scale="log"), "batch_size": [16, 64]}
    with wallaby.spark.cluster(spark) as cluster:
        study = wallaby.run(Net, data=train, target="label", space=space, trials=3, epochs=2, cluster=cluster)
    print(study.best)
    study.best.predict(test, output_columns=["predicted"]).select("label", "predicted").show(5)
