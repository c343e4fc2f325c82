"""Tunes a plain PyTorch script with Wallaby's defaults, and with Optuna's at equal compute.

    pip install optuna torch
    python3 benches/peers/script.py target/release/wallaby MNIST_FOLDER

The script prints its validation loss after each epoch, and saves nothing. Both sides start it once for each trial.
The script also logs its CPU time, starts included. Optuna gets as much of that as Wallaby has used; its result
after as many epochs is printed too.
"""

import argparse
import json
import os
import subprocess
import sys
import tempfile
from pathlib import Path

import optuna

SCRIPT = """import gzip, os, sys, time, torch
folder, lr, momentum, decay, dropout, width = sys.argv[1], *map(float, sys.argv[2:6]), int(sys.argv[6])
torch.manual_seed(0), torch.set_num_threads(1)
def read(name, skip, size):
    values = gzip.open(f"{folder}/train-{name}-ubyte.gz").read(skip + size)[skip:]
    return torch.frombuffer(bytearray(values), dtype=torch.uint8)
x, y = read("images-idx3", 16, 784 * 12000).view(-1, 784) / 255, read("labels-idx1", 8, 12000).long()
nn = torch.nn
model = nn.Sequential(nn.Linear(784, width), nn.ReLU(), nn.Dropout(dropout), nn.Linear(width, 10))
optimizer = torch.optim.SGD(model.parameters(), lr, momentum, weight_decay=decay)
for epoch in range(1, 16):
    model.train()
    for batch in torch.randperm(10000).split(64):
        optimizer.zero_grad()
        nn.functional.cross_entropy(model(x[batch]), y[batch]).backward()
        optimizer.step()
    with open(os.environ["CPU_LOG"], "a") as log:
        print(os.getpid(), time.process_time(), file=log)
    print(f"epoch {epoch} loss: {nn.functional.cross_entropy(model.eval()(x[10000:]), y[10000:]):.5f}", flush=True)
"""
#: The bounds of each hyperparameter, and whether its scale is logarithmic.
SPACE = {
    "lr": (1e-4, 1.0, True),
    "momentum": (0.0, 0.99, False),
    "decay": (1e-6, 1e-1, True),
    "dropout": (0.0, 0.8, False),
    "width": (16, 256, True),
}


def usage() -> tuple[float, int]:
    """The CPU seconds and the epochs of all the script's processes, repeated epochs included."""
    lines = [line.split() for line in Path(os.environ["CPU_LOG"]).read_text().splitlines()]
    return sum({process: float(seconds) for process, seconds in lines}.values()), len(lines)


def run_wallaby(wallaby: str, command: list[str], folder: Path, seed: int) -> tuple[float, int]:
    """Returns the seconds and the epochs that it has used."""
    scales = {True: "log", False: "linear"}
    study = {
        "study": {"seed": seed},
        "model": {"command": " ".join([*command, *(f"{{{name}}}" for name in SPACE)])},
        "search": {"space": {name: dict(low=a, high=b, scale=scales[log]) for name, (a, b, log) in SPACE.items()}},
        "objective": {"metric": "loss"},
    }
    (folder / "study.json").write_text(json.dumps(study))
    arguments = [wallaby, "run", "study.json", "--run", "run", "--slots", "1", "--plain"]
    ran = subprocess.run(arguments, cwd=folder, check=True, capture_output=True, text=True)
    print(ran.stdout[ran.stdout.index("\nbest: ") :], *ran.stderr.splitlines()[-3:], sep="\n")
    return usage()


def run_optuna(command: list[str], folder: Path, seed: int, seconds: float) -> list[float]:
    """Returns the loss of every epoch that it has trained."""
    losses: list[float] = []

    def objective(trial: optuna.Trial) -> float:
        values = [
            trial.suggest_int(name, int(a), int(b), log=log)
            if isinstance(a, int)
            else trial.suggest_float(name, a, b, log=log)
            for name, (a, b, log) in SPACE.items()
        ]
        first = len(losses)
        with subprocess.Popen([*command, *map(str, values)], cwd=folder, stdout=subprocess.PIPE) as process:
            for epoch, line in enumerate(process.stdout or []):
                losses.append(float(line.split()[-1].replace(b"nan", b"inf")))
                trial.report(losses[-1], epoch)
                if trial.should_prune():
                    process.kill()
                    process.wait()
                    raise optuna.TrialPruned
        return min(losses[first:])

    study, end = optuna.create_study(sampler=optuna.samplers.TPESampler(seed=seed)), usage()[0] + seconds
    while usage()[0] < end:
        study.optimize(objective, n_trials=1)
    return losses


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("wallaby", type=Path)
    parser.add_argument("mnist", type=Path)
    parser.add_argument("--seed", type=int, default=0)
    args = parser.parse_args()
    optuna.logging.set_verbosity(optuna.logging.WARNING)
    command = [sys.executable, "train.py", str(args.mnist.resolve())]
    with tempfile.TemporaryDirectory() as name:
        folder, log = Path(name, "project"), Path(name, "cpu.log")
        folder.mkdir()
        log.touch()
        os.environ["CPU_LOG"] = str(log)
        (folder / "train.py").write_text(SCRIPT)
        seconds, epochs = run_wallaby(str(args.wallaby.resolve()), command, folder, args.seed)
        print(f"Wallaby: {epochs} epochs in {seconds:.0f} s", flush=True)
        losses = run_optuna(command, folder, args.seed, seconds)
        print(f"Optuna: {min(losses):.5f} after {len(losses)} epochs, {min(losses[:epochs]):.5f} within {epochs}")


if __name__ == "__main__":
    main()
