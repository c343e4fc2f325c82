"""Hopping over MNIST digits that are sorted by class, beside a shuffled loop: `sorted_data.py MNIST_FOLDER`."""

import gzip
import os
import pathlib
import sys
import tempfile
from collections.abc import Iterator
from typing import Any

import numpy as np
import pyarrow
import pyarrow.parquet
import torch

import wallaby
from wallaby._cluster import frames

RATE, SEEDS, ROWS, PARTITIONS, EPOCHS = 3e-3, range(3), 10_000, 10, 3


class Net(wallaby.TorchModel):
    def build(self, config: dict[str, Any], data: dict[str, Any]) -> None:
        self.net = torch.nn.Sequential(torch.nn.Linear(784, 128), torch.nn.ReLU(), torch.nn.Linear(128, 10))
        self.optimizer = torch.optim.Adam(self.net.parameters(), config["rate"])

    def loader(self, rows: Any, training: bool) -> Iterator[Any]:
        if isinstance(rows, wallaby.Table):
            return ((x["pixels"] / 255, y) for x, y, *_ in rows.batches(32, training))
        return batches(pyarrow.parquet.read_table(rows.paths[0]), rows.seed)


def batches(table: Any, seed: int) -> Iterator[Any]:
    x = table["pixels"].combine_chunks().flatten().to_numpy().reshape(-1, 784).astype(np.float32) / 255
    y = table["label"].to_numpy()
    for at in np.array_split(np.random.default_rng(seed).permutation(len(y)), len(y) // 32):
        yield torch.from_numpy(x[at]), torch.from_numpy(y[at])


def digits(folder: pathlib.Path, name: str, count: int) -> Any:
    def read(kind: str, header: int) -> Any:
        return np.frombuffer(gzip.decompress((folder / f"{name}-{kind}-ubyte.gz").read_bytes()), "u1", -1, header)

    pixels = pyarrow.FixedSizeListArray.from_arrays(read("images-idx3", 16)[: 784 * count], 784)
    return pyarrow.table({"pixels": pixels, "label": read("labels-idx1", 8)[:count].astype(np.int64)})


def hopping(data: str, settings: dict[str, Any]) -> list[float]:
    settings = {**settings, "objective.epoch": "last", "data.validation": "validation.parquet"}
    search: dict[str, Any] = {"sampler": "grid", "metric": "accuracy", "epochs": EPOCHS}
    search.update(data=data, space={"rate": [RATE]}, settings=settings)
    return [wallaby.run(Net, seed=seed, **search).best.value for seed in SEEDS]


def shuffled_loop(train: Any, validation: Any, seed: int) -> float:
    torch.manual_seed(seed)
    model = Net()
    model.build({"rate": RATE}, {})
    for epoch in range(EPOCHS):
        for x, y in batches(train, seed * EPOCHS + epoch):
            model.step(x, y)
    return sum(int((model.net(x).argmax(1) == y).sum()) for x, y in batches(validation, 0)) / len(validation)


def main() -> None:
    mnist = pathlib.Path(sys.argv[1]).absolute()
    train, validation = digits(mnist, "train", ROWS).sort_by("label"), digits(mnist, "t10k", 2000)
    torch.set_num_threads(1)

    def write_all(folder: pathlib.Path) -> list[frames.Shard]:
        blocks = train.to_batches(ROWS // PARTITIONS)
        return [shard for block in blocks for shard in frames.write([block], str(folder))]

    with tempfile.TemporaryDirectory() as folder:
        os.chdir(folder)
        pyarrow.parquet.write_table(train, "train.parquet")
        pyarrow.parquet.write_table(validation, "validation.parquet")
        unmixed = frames.stage(pathlib.Path(folder), write_all)
        mixed = frames.stage(pathlib.Path(folder), write_all, lambda call, count: list(map(call, range(count))))
        table = {"data.raw": True, "data.target": "label", "data.partitions": PARTITIONS}
        results = {
            "shuffled loop": [shuffled_loop(train, validation, seed) for seed in SEEDS],
            "sorted table": hopping("train.parquet", table),
            "sorted shards, staged as on Spark or Ray": hopping(str(mixed), {"data.format": "files"}),
            "sorted shards of your own": hopping(str(unmixed), {"data.format": "files"}),
        }
    for name, accuracies in results.items():
        print(f"| {name} | {np.mean(accuracies):.1%} ± {np.std(accuracies, ddof=1):.1%} |")


if __name__ == "__main__":
    main()
