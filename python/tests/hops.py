"""Runs a class's units in this process, as a worker does."""

import pathlib
from unittest import mock

from wallaby._models import determinism
from wallaby._trial import instances, units

DATA = {"format": "files", "task": None, "partitions": 3, "epochs": 3, "rows": None}


class Hops:
    """A trial over the shards "0", "1" and "2". Unless it `stays`, each unit builds and loads a new instance."""

    def __init__(self, cls, folder, config=None, stays=False, **order):
        determinism._warnings.clear()
        self.cls, self.config, self.stays, self.order = cls, config or {}, stays, order
        self.folder = pathlib.Path(folder)
        self.folder.mkdir(exist_ok=True)
        self.worker = units.Units(cls, mock.Mock())
        self.state, self.loaded, self.checkpoints, self.metrics = None, False, [], []

    def unit(self, action, epoch, shard, **more):
        target = self.folder / f"{action}-{epoch}-{shard}"
        order = {"do": action, "config": self.config, "data": DATA, "trial": 0, "trial_seed": 5, "epochs": 3}
        order |= {
            "unit_seed": unit_seed(epoch, shard),
            "epoch": epoch,
            "shards": [str(shard)],
            "next": str(target),
        }
        order |= {"state": self.state, "loaded": self.loaded, "stays": self.stays}
        response = self.worker.run({**order, **self.order, **more})
        determinism._warnings.update(it for it in response.get("warnings", ()) if "grossly" not in it)
        self.loaded = response.get("loaded", False)
        if action != "scores":
            self.state = str(target)
            self.checkpoints.append(target.read_bytes())
        return response["metrics"]

    def train(self, epochs=3):
        for epoch in range(1, epochs + 1):
            for shard in range(3):
                previous = self.metrics[-1] if self.metrics and not shard else None
                self.unit("train", epoch, shard, previous=previous, closes_epoch=shard == 2)
            self.metrics.append(self.unit("scores", epoch, 9))
        return self

    def model(self):
        return instances.trained(self.cls, dict(self.config), DATA, self.state)

    @property
    def warnings(self):
        return "\n".join(sorted(determinism._warnings))


def unit_seed(epoch, shard):
    return 100 * epoch + 2 * shard
