"""The workload under Ray Tune: `with_ray.py ADDRESS STORAGE SETTING`. Prints how many shards a trial has read.

Checkpoints go to a shared folder, which costs neither traffic nor space on the nodes.
"""

import itertools
import json
import random
import sys
import tempfile
import time
from typing import Any

import ray
import reader
import workload
from ray import tune


def trial(config: dict[str, Any]) -> None:
    setting, checkpoint = workload.Setting(*config["setting"]), tune.get_checkpoint()
    first, seen = workload.load(f"{checkpoint.path}/state") if checkpoint else (0, 0)
    epochs = range(first, setting.epochs)
    orders = [random.Random(f"{config['rate']} {it}").sample(setting.names(), setting.shards) for it in epochs]
    shards = reader.read(list(itertools.chain(*orders)), setting)
    for epoch in epochs:
        for _ in itertools.islice(shards, setting.shards):
            time.sleep(setting.shard_seconds)
            seen += 1
        with tempfile.TemporaryDirectory() as folder:
            workload.save(f"{folder}/state", [epoch + 1, seen], setting.checkpoint_bytes)
            tune.report({"seen": seen}, checkpoint=tune.Checkpoint.from_directory(folder))


if __name__ == "__main__":
    address, storage, values = sys.argv[1], sys.argv[2], json.loads(sys.argv[3])
    ray.init(address, log_to_driver=False)
    space = {"rate": tune.grid_search(list(range(workload.Setting(*values).trials))), "setting": values}
    run = tune.RunConfig(storage_path=storage, verbose=0, failure_config=tune.FailureConfig(max_failures=3))
    config = tune.TuneConfig(reuse_actors=True)
    results = tune.Tuner(trial, param_space=space, run_config=run, tune_config=config).fit()
    assert not results.errors, results.errors
    print(min(result.metrics["seen"] for result in results))
