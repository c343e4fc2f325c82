"""Simulated: Wallaby's real scheduler in virtual time, against an ideal task-parallel system with full copies.

One configuration per node trains for ten epochs on 250 GB, at one hour per epoch on one node. Links carry
10 Gbit/s without contention. The task-parallel system first copies the data to every node, at link speed, and
then never waits. One epoch is simulated; at 1,000 nodes only its first 20,000 units, which leaves out the idle
time at its end.
"""

import json
import subprocess

EPOCHS, EPOCH_SECONDS = 10, 3600
DATA_BYTES, LINK_BYTES_PER_SECOND = 250e9, 1.25e9

# Saving, storing, restoring and loading a checkpoint, which occupies the slot.
CHECKPOINT_BYTES_PER_SECOND = 200e6

# In `wallaby bench schedule`, a training unit takes 1 s and a validation this long.
VALIDATION = 0.25

UNITS_MAX = 20_000


def ratio(wallaby: str, nodes: int, state: float) -> float:
    unit = EPOCH_SECONDS / nodes + state / CHECKPOINT_BYTES_PER_SECOND
    hop = round(1000 * state / LINK_BYTES_PER_SECOND / unit)
    flags = f"--nodes {nodes} --trials {nodes} --partitions {nodes} --replicas 1 --hop-millis {hop} --json"
    flags += f" --units {UNITS_MAX}"
    output = subprocess.run([wallaby, "bench", "schedule", *flags.split()], check=True, capture_output=True)
    simulated = json.loads(output.stdout)
    scale = max(1.0, nodes * (nodes + VALIDATION) / UNITS_MAX)
    hopping = EPOCHS * float(simulated["simulated_seconds"]) * scale * unit
    return hopping / (DATA_BYTES / LINK_BYTES_PER_SECOND + EPOCHS * EPOCH_SECONDS * (1 + VALIDATION / nodes))


def report(wallaby: str) -> None:
    print("\nSimulated time, relative to full copies:\n\n| Checkpoint | 8 nodes | 64 nodes | 1,000 nodes |")
    print("|---|---|---|---|")
    for state in (15e6, 300e6, 5e9):
        cells = " | ".join(f"{ratio(wallaby, nodes, state):.2f}" for nodes in (8, 64, 1000))
        print(f"| {state / 1e6:,.0f} MB | {cells} |", flush=True)
