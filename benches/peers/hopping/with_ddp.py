"""The workload with data parallelism: `with_ddp.py RANK ADDRESS STEPS SETTING`. Rank 0 prints the shard count.

The trials train one after the other, each rank on its own shards, in `STEPS` steps for each. As in PyTorch's DDP,
a step all-reduces the gradients over Gloo while it computes. They are a third of the checkpoint, as with Adam.
"""

import json
import os
import sys
import time
from typing import Any

import reader
import torch
import workload


def main(rank: int, address: str, steps: int, setting: workload.Setting) -> None:
    distributed: Any = torch.distributed
    distributed.init_process_group("gloo", init_method=address, rank=rank, world_size=setting.nodes)
    gradients, seen = torch.zeros(setting.checkpoint_bytes // 3 // 4), 0
    own = setting.names()[rank :: setting.nodes]
    for _ in reader.read(own * setting.epochs * setting.trials, setting):
        for _ in range(steps):
            exchange = distributed.all_reduce(gradients, async_op=True)
            time.sleep(setting.shard_seconds / steps)
            exchange.wait()
        seen += setting.nodes
        if rank == 0 and seen % setting.shards == 0:
            workload.save(f"{os.environ['NODE_DISK']}/../state", [0, seen], setting.checkpoint_bytes)
    distributed.destroy_process_group()
    print(seen // setting.trials)


if __name__ == "__main__":
    main(int(sys.argv[1]), sys.argv[2], int(sys.argv[3]), workload.Setting(*json.loads(sys.argv[4])))
