"""The workload under PyTorch DDP: `with_ddp.py RANK NODES EPOCHS ADDRESS CHECKPOINT`.

The configurations train one after the other, each node on its own shard. Rank 0 prints the test accuracy.
"""

import os
import sys
from typing import Any

import torch
import workload


def main(rank: int, nodes: int, epochs: int, address: str, checkpoint: str) -> None:
    distributed: Any = torch.distributed
    distributed.init_process_group("gloo", init_method=address, rank=rank, world_size=nodes)
    data = os.environ["NODE_DATA"]
    shard = workload.load(f"{data}/train-{rank}.npz")
    saved: Any = torch.load(checkpoint) if os.path.exists(checkpoint) else (0, [], {}, {})
    done, results, weights, moments = saved
    for index, rate in list(enumerate(workload.RATES))[done // epochs :]:
        torch.manual_seed(0)
        net = workload.network()
        optimizer = torch.optim.Adam(net.parameters(), lr=rate)
        if done % epochs:
            net.load_state_dict(weights)
            optimizer.load_state_dict(moments)
        parallel: Any = torch.nn.parallel.DistributedDataParallel
        model = parallel(net)
        while done < (index + 1) * epochs:
            workload.train(model, optimizer, shard)
            done += 1
            if rank == 0:
                accuracy = workload.accuracy(net, workload.load(f"{data}/validation.npz"))
                if done % epochs == 0:
                    results.append((accuracy, workload.accuracy(net, workload.load(f"{data}/test.npz"))))
                torch.save((done, results, net.state_dict(), optimizer.state_dict()), f"{checkpoint}.new")
                os.replace(f"{checkpoint}.new", checkpoint)
    distributed.barrier()
    distributed.destroy_process_group()
    if rank == 0:
        print(max(results)[1])


if __name__ == "__main__":
    main(int(sys.argv[1]), int(sys.argv[2]), int(sys.argv[3]), sys.argv[4], sys.argv[5])
