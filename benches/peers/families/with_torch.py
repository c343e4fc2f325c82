"""The networks of the workloads in PyTorch's eager mode, with fused Adam, on one thread."""

from __future__ import annotations

import importlib
import time
from pathlib import Path
from typing import Any

import numpy as np
from workloads import BATCH, WINDOW, Data, Workload

# Untyped, as the annotations differ between the versions that check and run this file.
torch: Any = importlib.import_module("torch")
nn: Any = torch.nn
Module: Any = nn.Module


def head(widths: list[int]) -> Any:
    layers = [layer for a, b in zip(widths, widths[1:]) for layer in (nn.Linear(a, b), nn.ReLU(inplace=True))]
    return nn.Sequential(nn.Flatten(), *layers[:-1])


class Embeddings(Module):  # type: ignore[misc]
    def __init__(self, numbers: int, categories: list[int], hidden: list[int], width: int) -> None:
        super().__init__()
        self.starts = torch.tensor([0, *categories[:-1]]).cumsum(0)
        self.table = nn.Embedding(sum(categories), width)
        nn.init.normal_(self.table.weight, std=0.1)
        self.head = head([numbers + len(categories) * width, *hidden, 1])

    def forward(self, numbers: Any, codes: Any) -> Any:
        return self.head(torch.cat([numbers, self.table(codes + self.starts).flatten(1)], 1))


class Recurrent(Module):  # type: ignore[misc]
    def __init__(self, cell: str) -> None:
        super().__init__()
        cells: dict[str, Any] = {"lstm": nn.LSTM, "gru": nn.GRU}
        self.layer, self.head = cells[cell](1, 64, batch_first=True), head([64, 128, 1])

    def forward(self, windows: Any) -> Any:
        return self.head(self.layer(windows)[0][:, -1])


class Transformer(Module):  # type: ignore[misc]
    def __init__(self, heads: int) -> None:
        super().__init__()
        self.entry, self.positions = nn.Linear(1, 64), nn.Embedding(WINDOW, 64)
        self.block = nn.TransformerEncoderLayer(64, heads, 256, dropout=0.0, batch_first=True, norm_first=True)
        self.norm, self.head = nn.LayerNorm(64), head([64, 128, 1])

    def forward(self, windows: Any) -> Any:
        return self.head(self.norm(self.block(self.entry(windows) + self.positions.weight)).mean(1))


def normalized(inputs: int, outputs: int, kernel: int = 3, stride: int = 1) -> Any:
    convolution = nn.Conv2d(inputs, outputs, kernel, stride, kernel // 2, bias=False)
    return nn.Sequential(convolution, nn.BatchNorm2d(outputs))


class Residual(Module):  # type: ignore[misc]
    def __init__(self, inputs: int, outputs: int) -> None:
        super().__init__()
        stride = outputs // inputs
        first, second = normalized(inputs, outputs, 3, stride), normalized(outputs, outputs)
        self.branch = nn.Sequential(first, nn.ReLU(inplace=True), second)
        self.shortcut = nn.Identity() if stride == 1 else normalized(inputs, outputs, 1, stride)

    def forward(self, images: Any) -> Any:
        return (self.branch(images) + self.shortcut(images)).relu_()


def network(workload: Workload, data: Data) -> Any:
    family, model = workload.family, workload.model
    if family == "recurrent":
        return Recurrent(model["cell"])
    if family == "transformer":
        return Transformer(model["heads"])
    if family == "cnn":
        pairs = zip([1, *model["channels"]], model["channels"])
        blocks = [(nn.Conv2d(a, b, 3, padding=1), nn.MaxPool2d(2), nn.ReLU(inplace=True)) for a, b in pairs]
        return nn.Sequential(*(layer for block in blocks for layer in block), head([64 * 7 * 7, 128, 10]))
    if family == "resnet":
        stages = [Residual(16, 16), Residual(16, 32), Residual(32, 64)]
        entry = [normalized(1, 16), nn.ReLU(inplace=True)]
        return nn.Sequential(*entry, *stages, nn.AdaptiveAvgPool2d(1), head([64, 128, 10]))
    if data.categories:
        return Embeddings(data.inputs[0][0].shape[1], data.categories, model["hidden"], model["embedding"])
    return head([784, *model.get("hidden", []), 10])


def train(workload: Workload, data: Data, seed: int, folder: Path, channels_last: bool) -> tuple[float, float]:
    """CPU seconds, and the best epoch's validation metric. Each epoch is validated and checkpointed."""
    torch.set_num_threads(1)
    torch.set_flush_denormal(True)
    torch.manual_seed(seed)
    inputs, held_out = ([torch.from_numpy(pair[side]) for pair in data.inputs] for side in (0, 1))
    classifies = data.metric == "accuracy"
    mean, deviation = data.target[0].mean(), data.target[0].std()
    values = data.target[0] if classifies else ((data.target[0] - mean) / deviation).astype("f4")[:, None]
    target = torch.from_numpy(values)
    criterion: Any = nn.functional.cross_entropy if classifies else nn.functional.mse_loss
    model = network(workload, data)
    if channels_last:
        model = model.to(memory_format=torch.channels_last)
    optimizer = torch.optim.Adam(model.parameters(), fused=True)
    began, scores = time.process_time(), []
    for _ in range(workload.epochs):
        model.train()
        for rows in torch.randperm(len(target)).split(BATCH):
            optimizer.zero_grad()
            criterion(model(*(each.index_select(0, rows) for each in inputs)), target[rows]).backward()
            optimizer.step()
        model.eval()
        with torch.inference_mode():
            outputs = torch.cat([model(*batch) for batch in zip(*(it.split(256) for it in held_out))]).numpy()
        if classifies:
            scores.append((outputs.argmax(1) == data.target[1]).mean())
        else:
            scores.append(np.sqrt(np.mean((outputs[:, 0] * deviation + mean - data.target[1]) ** 2)))
        torch.save([model.state_dict(), optimizer.state_dict()], folder / "checkpoint.pt")
    return time.process_time() - began, float(max(scores) if classifies else min(scores))
