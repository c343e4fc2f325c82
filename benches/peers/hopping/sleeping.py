"""A class that sleeps instead of training, so that nodes which share cores behave like separate machines."""

import pathlib
import random
import time
from typing import Any

CHECKPOINT_BYTES = 15 << 20


class Model:
    keep_loaded = True

    def build(self, config: dict[str, Any], data: dict[str, Any]) -> None:
        self.seconds = config["seconds"]

    def train(self, rows: Any) -> None:
        time.sleep(self.seconds)

    def validate(self, rows: Any) -> dict[str, float]:
        return {"accuracy": 0.0}

    def save(self, path: str) -> None:
        pathlib.Path(path).write_bytes(random.randbytes(CHECKPOINT_BYTES))

    def load(self, path: str) -> None:
        pass
