"""What all systems do: read a shard, sleep instead of training, and save bytes that always change."""

import os
import pathlib
import time
from typing import Any, NamedTuple, Optional

MB = 1_000_000
BUCKET = "sets"


class Setting(NamedTuple):
    nodes: int = 4
    trials: int = 4
    epochs: int = 4
    shards: int = 128
    shard_bytes: int = 4 * MB
    shard_seconds: float = 0.25
    checkpoint_bytes: int = 10 * MB
    disk_bytes: int = 205 * MB
    #: None is unlimited.
    store_mbit: Optional[int] = None
    #: When the last node is killed. It never returns.
    kill_at: Optional[float] = None

    def names(self) -> list[str]:
        return [f"train-{number:04}" for number in range(self.shards)]


def train(path: Any, seconds: float) -> None:
    pathlib.Path(path).read_bytes()
    time.sleep(seconds)


def save(path: Any, position: list[int], size: int) -> None:
    """`position` is the epoch and the number of shards trained on."""
    with open(path, "wb") as file:
        file.write(f"{position[0]} {position[1]}\n".encode())
        file.write(os.urandom(size))


def load(path: Any) -> list[int]:
    return [int(word) for word in pathlib.Path(path).read_bytes().partition(b"\n")[0].split()]
