"""The workload as a Wallaby class, and as a function."""

from typing import Any

import workload

import wallaby


class Model:
    def build(self, config: dict[str, Any], data: dict[str, Any]) -> None:
        self.config, self.seen = config, 0

    def train(self, rows: wallaby.Shards) -> None:
        for path in rows.paths:
            workload.train(path, self.config["seconds"])
            self.seen += 1

    def validate(self, rows: wallaby.Shards) -> dict[str, float]:
        return {"seen": self.seen}

    def save(self, path: str) -> None:
        workload.save(path, [0, self.seen], self.config["bytes"])

    def load(self, path: str) -> None:
        _, self.seen = workload.load(path)


def train(config: dict[str, Any]) -> None:
    file = wallaby.folder() / "state"
    first, seen = workload.load(file) if file.exists() else (0, 0)
    for epoch in range(first, config["passes"]):
        for path in wallaby.shards(save=lambda: workload.save(file, [epoch, seen], config["bytes"])):  # noqa: B023
            workload.train(path, config["seconds"])
            seen += 1
        wallaby.report(seen=seen)
