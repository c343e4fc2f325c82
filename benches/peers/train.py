"""Times the training of the same four networks in Wallaby and in PyTorch, one after the other.

    pip install torch
    python3 benches/peers/train.py target/release/wallaby

`wallaby bench train --help` says which networks. With two cores Wallaby trains two networks, one on each;
PyTorch trains one network on both, which is its way, and two in two processes.
"""

import argparse
import json
import os
import statistics
import subprocess
import sys
import time

BATCH = {"mlp": 128, "cnn": 128, "table": 128, "small": 32}


def networks(torch):
    nn = torch.nn

    class Table(nn.Module):
        def __init__(self):
            super().__init__()
            self.embedding = nn.Embedding(26 * 1000, 16)
            self.layers = nn.Sequential(
                nn.Linear(13 + 26 * 16, 256), nn.ReLU(), nn.Linear(256, 128), nn.ReLU(), nn.Linear(128, 1)
            )

        def forward(self, numbers, categories):
            return self.layers(torch.cat([numbers, self.embedding(categories).flatten(1)], 1))

    def mlp():
        return nn.Sequential(nn.Linear(784, 256), nn.ReLU(), nn.Linear(256, 128), nn.ReLU(), nn.Linear(128, 10))

    def cnn():
        return nn.Sequential(
            nn.Conv2d(1, 32, 3, padding=1), nn.ReLU(), nn.MaxPool2d(2),
            nn.Conv2d(32, 64, 3, padding=1), nn.ReLU(), nn.MaxPool2d(2),
            nn.Flatten(), nn.Linear(64 * 7 * 7, 128), nn.ReLU(), nn.Linear(128, 10),
        )  # fmt: skip

    def small():
        return nn.Sequential(nn.Linear(64, 32), nn.ReLU(), nn.Linear(32, 10))

    classes = lambda rows: torch.randint(0, 10, (rows,))  # noqa: E731
    offsets = torch.arange(26) * 1000
    return {
        "mlp": (mlp, [torch.randn(12_800, 784)], classes(12_800), nn.functional.cross_entropy),
        "cnn": (cnn, [torch.randn(1_280, 1, 28, 28)], classes(1_280), nn.functional.cross_entropy),
        "table": (
            Table,
            [torch.randn(12_800, 13), torch.randint(0, 1000, (12_800, 26)) + offsets],
            torch.randn(12_800, 1),
            nn.functional.mse_loss,
        ),
        "small": (small, [torch.randn(12_800, 64)], classes(12_800), nn.functional.cross_entropy),
    }


def measure(name, threads, seconds, device):
    """Samples for each second of the processor, and for each second."""
    import torch

    torch.set_num_threads(threads)
    torch.set_flush_denormal(True)
    torch.manual_seed(0)
    build, inputs, target, criterion = networks(torch)[name]
    inputs, target = [each.to(device) for each in inputs], target.to(device)
    network = build().to(device, memory_format=torch.channels_last)
    optimizer = torch.optim.Adam(network.parameters(), lr=1e-3, fused=True)

    def one_pass():
        for rows in torch.randperm(len(target), device=device).split(BATCH[name]):
            optimizer.zero_grad()
            criterion(network(*(each[rows] for each in inputs)), target[rows]).backward()
            optimizer.step()
        if device != "cpu":
            torch.cuda.synchronize()

    one_pass()
    began, processor, samples = time.perf_counter(), time.process_time(), 0
    while time.perf_counter() - began < seconds:
        one_pass()
        samples += len(target)
    return samples / (time.process_time() - processor), samples / (time.perf_counter() - began)


def pytorch(args, name, processes, threads):
    """What so many processes do at once."""
    arguments = [
        f"--seconds={args.seconds}",
        f"--device={args.device}",
        f"--measure={name}",
        f"--threads={threads}",
    ]
    command = [sys.executable, __file__, args.wallaby, *arguments]
    # The library below PyTorch has threads of its own.
    environment = os.environ | dict.fromkeys(["OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS"], str(threads))
    start = lambda: subprocess.Popen(command, stdout=subprocess.PIPE, env=environment)  # noqa: E731
    running = [start() for _ in range(processes)]
    found = [json.loads(process.communicate()[0]) for process in running]
    return statistics.fmean(it[0] for it in found), sum(it[1] for it in found)


def wallaby(args, name, slots):
    device = "cpu" if args.device == "cpu" else "auto"
    command = [args.wallaby, "bench", "train", "--json", "--model", name, "--slots", str(slots)]
    command += ["--seconds", str(args.seconds), "--device", device]
    found = json.loads(subprocess.run(command, check=True, stdout=subprocess.PIPE).stdout)[0]
    return found["samples_per_cpu_second"], found["samples_per_second"]


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("wallaby", help="the program")
    parser.add_argument("--device", default="cpu", choices=["cpu", "cuda"])
    parser.add_argument("--models", nargs="+", default=list(BATCH))
    parser.add_argument("--seconds", type=int, default=3, help="of each measurement")
    parser.add_argument("--rounds", type=int, default=3, help="the medians of so many are shown")
    parser.add_argument("--measure", help=argparse.SUPPRESS)
    parser.add_argument("--threads", type=int, default=1, help=argparse.SUPPRESS)
    args = parser.parse_args()
    if args.measure:
        print(json.dumps(measure(args.measure, args.threads, args.seconds, args.device)))
        return

    ways = {
        "1 core": (lambda name: wallaby(args, name, 1), lambda name: pytorch(args, name, 1, 1)),
        "2 cores": (lambda name: wallaby(args, name, 2), lambda name: pytorch(args, name, 1, 2)),
        "2 cores, 2 processes": (lambda name: wallaby(args, name, 2), lambda name: pytorch(args, name, 2, 1)),
    }
    if args.device != "cpu":
        ways = {"1 card": ways["1 core"]}
    print(f"{'samples a second':<28}{'Wallaby':>10}{'PyTorch':>10}{'ratio':>8}{'ratio by CPU time':>20}")
    for name in args.models:
        for way, (ours, theirs) in ways.items():
            rounds = [(ours(name), theirs(name)) for _ in range(args.rounds)]
            rate = [statistics.median(it[who][1] for it in rounds) for who in (0, 1)]
            ratio = [statistics.median(it[0][which] / it[1][which] for it in rounds) for which in (0, 1)]
            label = f"{name}, {way}"
            print(f"{label:<28}{rate[0]:>10.0f}{rate[1]:>10.0f}{ratio[1]:>8.2f}{ratio[0]:>20.2f}", flush=True)


if __name__ == "__main__":
    main()
