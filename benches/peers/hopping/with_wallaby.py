"""The workload as a Wallaby class."""

from collections.abc import Iterator
from typing import Any

import torch
import workload

from wallaby import Shards, TorchModel


class Model(TorchModel):
    def build(self, config: dict[str, Any], data: dict[str, Any]) -> None:
        self.net = workload.network()
        self.optimizer = torch.optim.Adam(self.net.parameters(), lr=config["rate"])

    def loader(self, rows: Shards, training: bool) -> Iterator[Any]:
        for path in rows.paths:
            yield from workload.batches(workload.load(path), training)
