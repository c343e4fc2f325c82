"""The studies that are measured, and their data as files for Wallaby and as arrays for its peers."""

from __future__ import annotations

import gzip
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

import numpy as np
import pandas as pd

WINDOW = 48
BATCH = 128


@dataclass(frozen=True)
class Workload:
    data: str
    family: str
    model: dict[str, Any]
    epochs: int
    # Multiply-adds of a forward pass over one example, and how many of them are in the first layer,
    # whose input needs no gradient. Zero if matrix products do not dominate.
    products: int = 0
    first_layer: int = 0

    def flops(self, rows: int, held_out: int) -> int:
        """Of one epoch with dense products."""
        return 2 * (rows * (3 * self.products - self.first_layer) + held_out * self.products)


def mlp(hidden: list[int], epochs: int) -> Workload:
    widths = [784, *hidden, 10]
    products = sum(a * b for a, b in zip(widths, widths[1:]))
    return Workload("mnist", "mlp", {"hidden": hidden}, epochs, products, 784 * hidden[0])


def recurrent(cell: str, gates: int) -> Workload:
    return Workload("temperatures", "recurrent", {"cell": cell}, 20, WINDOW * 65 * 64 * gates, WINDOW * 64 * gates)


CNN = 784 * 9 * 32 + 196 * 288 * 64 + 3136 * 128
RESNET = 784 * 9 * 16 * 33 + 196 * 32 * (9 * 48 + 16) + 49 * 64 * (9 * 96 + 32)
TRANSFORMER = WINDOW * (12 * 64 * 64 + 2 * WINDOW * 64)

WORKLOADS = {
    "trees": Workload("diamonds", "trees", {"tree_depth": 6, "rounds": 20}, 50),
    "lstm": recurrent("lstm", 4),
    "gru": recurrent("gru", 3),
    "transformer": Workload("temperatures", "transformer", {"heads": 4}, 10, TRANSFORMER),
    "large-mlp": mlp([1000, 500], 3),
    "mlp": mlp([256, 128], 10),
    "linear": Workload("mnist", "linear", {}, 20),
    "embeddings": Workload("clicks", "mlp", {"hidden": [256, 128], "embedding": 16}, 10),
    "cnn": Workload("mnist", "cnn", {"channels": [32, 64]}, 1, CNN, 784 * 9 * 32),
    "resnet": Workload("mnist-fifth", "resnet", {"width": 16, "depth": 1}, 2, RESNET, 784 * 9 * 16),
}


@dataclass
class Data:
    """Inputs and target, each as a pair of training and validation rows."""

    section: dict[str, Any]
    inputs: list[tuple[Any, Any]]
    target: tuple[Any, Any]
    metric: str
    categories: list[int] = field(default_factory=list)


def resized(rows: Any, factor: float) -> Any:
    """The first rows, or the rows repeated."""
    indices = np.arange(round(len(rows) * factor)) % len(rows)
    return rows.iloc[indices] if isinstance(rows, pd.DataFrame) else rows[indices]


def standardized(training: Any, validation: Any, axis: int | None = 0) -> tuple[Any, Any]:
    mean, deviation = training.mean(axis), training.std(axis)
    return ((training - mean) / deviation).astype("f4"), ((validation - mean) / deviation).astype("f4")


def table(frame: Any, target: str, metric: str, folder: Path, factor: float) -> Data:
    held_out = np.random.default_rng(0).random(len(frame)) < 0.2
    parts = [resized(frame[~held_out], factor), frame[held_out]]
    for part, name in zip(parts, ["training.csv", "validation.csv"]):
        part.to_csv(folder / name, index=False)
    categorical = [name for name in frame if name != target and frame[name].dtype == "category"]
    numbers = standardized(*(part.drop(columns=[target, *categorical]).to_numpy("f8") for part in parts))
    codes = [np.stack([part[name].cat.codes.to_numpy("i8") for name in categorical], 1) for part in parts]
    return Data(
        {"path": "training.csv", "validation": "validation.csv", "target": target},
        [numbers, (codes[0], codes[1])],
        (parts[0][target].to_numpy(), parts[1][target].to_numpy()),
        metric,
        [len(frame[name].cat.categories) for name in categorical],
    )


def diamonds(source: Path, folder: Path, factor: float) -> Data:
    frame = pd.read_csv(source / "diamonds.csv.gz", dtype=dict.fromkeys(["cut", "color", "clarity"], "category"))
    return table(frame, "price", "rmse", folder, factor)


def clicks(folder: Path, factor: float) -> Data:
    """Synthetic: 13 numeric features, and 26 categorical ones of 1,000 levels."""
    random, rows = np.random.default_rng(0), 75_000
    numbers, codes = random.normal(size=(rows, 13)).round(3), random.integers(1000, size=(rows, 26))
    effects = random.normal(size=(26, 1000))[np.arange(26), codes]
    frame = pd.DataFrame(numbers, columns=[f"n{at}" for at in range(13)])
    for at in range(26):
        frame[f"c{at}"] = pd.Categorical.from_codes(codes[:, at], [f"v{level}" for level in range(1000)])
    frame["y"] = (numbers.sum(1) + effects.sum(1) + random.normal(size=rows)).round(3)
    return table(frame, "y", "rmse", folder, factor)


def temperatures(source: Path, folder: Path, factor: float) -> Data:
    values = resized(pd.read_csv(source / "daily-min-temperatures.csv.gz")["Temp"].to_numpy(), factor)
    pd.DataFrame({"day": range(len(values)), "temperature": values}).to_csv(folder / "series.csv", index=False)
    windows, target = np.lib.stride_tricks.sliding_window_view(values[:-1], WINDOW)[..., None], values[WINDOW:]
    end = len(target) - round(len(target) / 5)
    section: dict[str, Any] = {
        "path": "series.csv",
        "target": "temperature",
        "time": "day",
        "window": WINDOW,
        "horizon": 1,
    }
    section["leave_out"] = ["day"]
    return Data(section, [standardized(windows[:end], windows[end:], None)], (target[:end], target[end:]), "rmse")


def mnist(source: Path, folder: Path, factor: float, held_out: float) -> Data:
    def part(name: str, kind: str, shape: tuple[int, ...], factor: float) -> Any:
        file = f"{name}-{kind}-idx{1 + len(shape)}-ubyte"
        content = gzip.decompress((source / f"{file}.gz").read_bytes())
        rows = resized(np.frombuffer(content, "u1", offset=8 + 4 * len(shape)).reshape(-1, *shape), factor)
        (folder / file).write_bytes(content[:4] + np.array(rows.shape, ">u4").tobytes() + rows.tobytes())
        return rows

    sides = [("train", factor), ("t10k", held_out)]
    images = [part(name, "images", (28, 28), share)[:, None].astype("f4") for name, share in sides]
    labels = [part(name, "labels", (), share).astype("i8") for name, share in sides]
    section = {"path": "train-images-idx3-ubyte", "validation": "t10k-images-idx3-ubyte"}
    return Data(section, [standardized(images[0], images[1], None)], (labels[0], labels[1]), "accuracy")


def load(name: str, source: Path, folder: Path, factor: float) -> Data:
    """Writes Wallaby's files to `folder`, with `factor` times the training rows."""
    if name == "mnist":
        return mnist(source / "mnist", folder, factor, 1)
    if name == "mnist-fifth":
        return mnist(source / "mnist", folder, factor / 5, 1 / 5)
    if name == "clicks":
        return clicks(folder, factor)
    return {"diamonds": diamonds, "temperatures": temperatures}[name](source / "raw", folder, factor)
