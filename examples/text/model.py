"""Fine-tunes MiniLM to classify the `text` column of a raw table.

Wallaby checkpoints the network, the optimizer and the schedule, and seeds dropout and shuffling for each
partition. So a trial gives the same weights wherever it hops, and after a crash.
"""

import math
from collections.abc import Iterator
from typing import Any

import torch
from torch import nn
from torch.optim.lr_scheduler import LinearLR
from transformers import AutoModel, AutoTokenizer

from wallaby import Table, TorchModel

PRETRAINED = "sentence-transformers/all-MiniLM-L6-v2"


class Classifier(nn.Module):  # type: ignore[misc, unused-ignore]
    """A linear layer on the mean of a text's token vectors."""

    def __init__(self, classes: int) -> None:
        super().__init__()
        self.encoder = AutoModel.from_pretrained(PRETRAINED)
        # Half of the weights. Frozen, they are sent to each node once instead of with every hop.
        self.encoder.embeddings.requires_grad_(False)
        self.head = nn.Linear(self.encoder.config.hidden_size, classes)

    def forward(self, tokens: dict[str, torch.Tensor]) -> Any:
        vectors = self.encoder(**tokens).last_hidden_state
        mask = tokens["attention_mask"].unsqueeze(-1)
        return self.head((vectors * mask).sum(1) / mask.sum(1))


class Model(TorchModel):
    def build(self, config: dict[str, Any], data: dict[str, Any]) -> None:
        self.tokenizer = AutoTokenizer.from_pretrained(PRETRAINED)
        self.net = Classifier(data["outputs"])
        groups = [
            {"params": self.net.encoder.parameters(), "lr": config["encoder_rate"]},
            {"params": self.net.head.parameters(), "lr": config["head_rate"]},
        ]
        self.optimizer = torch.optim.AdamW(groups)
        # The rates fall to a tenth over the whole trial. Batches do not span partitions.
        batches = math.ceil(data["rows"] / data["partitions"] / config["batch_size"])
        steps = data["epochs"] * data["partitions"] * batches
        self.schedule = LinearLR(self.optimizer, start_factor=1.0, end_factor=0.1, total_iters=steps)

    def loader(self, rows: Table, training: bool) -> Iterator[tuple[Any, Any]]:
        for x, y in rows.batches(self.config["batch_size"], shuffle=training):
            yield self.tokenizer(x["text"], padding=True, truncation=True, max_length=128, return_tensors="pt"), y

    def step(self, x: Any, y: Any, weights: Any = None) -> Any:
        loss = super().step(x, y, weights)
        self.schedule.step()
        return loss
