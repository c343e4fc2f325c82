"""The Criteo example of Cerebro on Ray, on synthetic clicks. No row passes through the driver."""

from collections.abc import Iterator
from typing import Any

import keras
import numpy as np
import pyarrow.parquet
import ray

import wallaby

COUNTS, CATEGORIES, BUCKETS = 13, 26, 50


class Net(wallaby.KerasModel):
    def build(self, config: dict[str, Any], data: dict[str, Any]) -> None:
        counts, ids = keras.Input((COUNTS,), name="counts"), keras.Input((CATEGORIES,), dtype="int32", name="ids")
        embedded = keras.layers.Flatten()(keras.layers.Embedding(CATEGORIES * BUCKETS, 4)(ids))
        x = keras.layers.Concatenate()([counts, embedded])
        x = keras.layers.Dense(64, "relu", kernel_regularizer=keras.regularizers.L2(config["decay"]))(x)
        self.model = keras.Model([counts, ids], keras.layers.Dense(1, "sigmoid")(x))
        self.model.compile(keras.optimizers.Adam(config["rate"]), "binary_crossentropy", metrics=["auc"])

    def loader(self, rows: wallaby.Shards, training: bool) -> Iterator[Any]:
        for path in rows.paths:
            for batch in pyarrow.parquet.ParquetFile(path).iter_batches(128):
                counts, ids = (np.array(batch[name].to_pylist()) for name in ("counts", "ids"))
                x = {"counts": np.log1p(counts), "ids": ids + np.arange(CATEGORIES) * BUCKETS}
                yield x, batch["click"].to_numpy()


def clicks(seed: int) -> Any:
    noise = np.random.default_rng(seed)
    counts, ids = noise.poisson(3, (3000, COUNTS)), noise.integers(BUCKETS, size=(3000, CATEGORIES))
    click = counts[:, 0] - 5 + 2 * (ids[:, 0] % 2) + noise.logistic(size=3000) > 0
    return pyarrow.table({"counts": counts.tolist(), "ids": ids.tolist(), "click": click.astype(int)})


if __name__ == "__main__":
    train, validation = ray.data.from_arrow([clicks(seed) for seed in range(3)]), ray.data.from_arrow(clicks(3))
    search: dict[str, Any] = {
        "space": {"rate": [1e-3, 1e-2], "decay": [1e-4, 1e-5]},
        "sampler": "grid",
        "epochs": 2,
    }
    with wallaby.ray.cluster(nodes=3) as cluster:
        study = wallaby.run(Net, data=train, validation=validation, metric="auc", cluster=cluster, **search)
    print(study.best)
