"""The workload under Ray Tune: `with_ray.py ADDRESS STORAGE SHARDS EPOCHS [URL]`. Prints the test accuracy.

Without a URL, each trial holds its node's full copy of the data in memory. With one, it reads each shard in each
epoch from there.
"""

import io
import os
import sys
import tempfile
import urllib.request
from typing import Any

import ray
import torch
import workload
from ray import tune


def trial(config: dict[str, Any]) -> None:
    def read(name: str) -> tuple[Any, Any]:
        if not config["url"] or not name.startswith("train"):
            return workload.load(f"{os.environ['NODE_DATA']}/{name}.npz")
        with urllib.request.urlopen(f"{config['url']}/{name}.npz") as response:
            return workload.load(io.BytesIO(response.read()))

    torch.manual_seed(0)
    net, first = workload.network(), 0
    optimizer = torch.optim.Adam(net.parameters(), lr=config["rate"])
    if checkpoint := tune.get_checkpoint():
        first, weights, moments = torch.load(f"{checkpoint.path}/state.pt")
        net.load_state_dict(weights)
        optimizer.load_state_dict(moments)
    names = [f"train-{shard}" for shard in range(config["shards"])]
    held = {} if config["url"] else {name: read(name) for name in names}
    for epoch in range(first + 1, config["epochs"] + 1):
        for name in names:
            workload.train(net, optimizer, held.get(name) or read(name))
        metrics = {"accuracy": workload.accuracy(net, read("validation"))}
        if epoch == config["epochs"]:
            metrics["test"] = workload.accuracy(net, read("test"))
        with tempfile.TemporaryDirectory() as folder:
            torch.save((epoch, net.state_dict(), optimizer.state_dict()), f"{folder}/state.pt")
            tune.report(metrics, checkpoint=tune.Checkpoint.from_directory(folder))


if __name__ == "__main__":
    address, storage, shards, epochs, *url = sys.argv[1:]
    ray.init(address, log_to_driver=False)
    space = {"rate": tune.grid_search(workload.RATES), "shards": int(shards), "epochs": int(epochs)}
    run = tune.RunConfig(storage_path=storage, verbose=0, failure_config=tune.FailureConfig(max_failures=3))
    config = tune.TuneConfig(reuse_actors=True)
    results = tune.Tuner(
        trial, param_space={**space, "url": "".join(url)}, run_config=run, tune_config=config
    ).fit()
    assert not results.errors, results.errors
    print(results.get_best_result("accuracy", "max").metrics["test"])
