"""The data, the model and the training step that all systems share."""

import gzip
import pathlib
from collections.abc import Iterator
from typing import Any

import numpy as np
import torch
from torch import nn

RATES = [2e-3, 1e-3, 5e-4, 2.5e-4]
BATCH = 128
VALIDATION_ROWS = 2_000


def write_shards(mnist: pathlib.Path, folder: pathlib.Path, rows: int, shards: int) -> int:
    """Training images are shifted by up to two pixels. Returns the bytes of the training shards."""

    def read(name: str, header: int) -> Any:
        return np.frombuffer(gzip.decompress((mnist / f"{name}-ubyte.gz").read_bytes()), np.uint8, offset=header)

    def save(name: str, images: Any, labels: Any) -> None:
        np.savez(folder / name, x=images.reshape(-1, 784).astype(np.float32) / 255, y=labels.astype(np.int64))

    folder.mkdir()
    images, labels = read("train-images-idx3", 16).reshape(-1, 28, 28), read("train-labels-idx1", 8)
    save("validation", images[:VALIDATION_ROWS], labels[:VALIDATION_ROWS])
    save("test", read("t10k-images-idx3", 16), read("t10k-labels-idx1", 8))
    random = np.random.default_rng(0)
    chosen = np.resize(random.permutation(np.arange(VALIDATION_ROWS, len(labels))), rows)
    for shard, some in enumerate(np.array_split(chosen, shards)):
        shifted = [np.roll(images[at], random.integers(-2, 3, 2), (0, 1)) for at in some]
        save(f"train-{shard}", np.stack(shifted), labels[some])
    return sum(path.stat().st_size for path in folder.glob("train-*"))


def network() -> nn.Module:
    return nn.Sequential(nn.Linear(784, 1000), nn.ReLU(), nn.Linear(1000, 500), nn.ReLU(), nn.Linear(500, 10))


def load(file: Any) -> tuple[Any, Any]:
    with np.load(file) as arrays:
        return torch.from_numpy(arrays["x"]), torch.from_numpy(arrays["y"])


def batches(shard: tuple[Any, Any], training: bool) -> Iterator[tuple[Any, Any]]:
    x, y = shard
    for rows in (torch.randperm(len(y)) if training else torch.arange(len(y))).chunk(-(-len(y) // BATCH)):
        yield x[rows], y[rows]


def train(net: nn.Module, optimizer: Any, shard: tuple[Any, Any]) -> None:
    for x, y in batches(shard, True):
        optimizer.zero_grad()
        loss: Any = nn.functional.cross_entropy(net(x), y)
        loss.backward()
        optimizer.step()


def accuracy(net: nn.Module, shard: tuple[Any, Any]) -> float:
    with torch.no_grad():
        return sum(int((net(x).argmax(1) == y).sum()) for x, y in batches(shard, False)) / len(shard[1])
