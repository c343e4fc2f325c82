"""The cost of a trial's output folder: time for many small files, and disk space for large ones.

    python3 benches/folders.py WALLABY [--files N] [--megabytes N]

Time is that of `wallaby run` beyond the program's own, beside `cp -r` and one `sync` of the same files.
"""

import argparse
import os
import pathlib
import shutil
import statistics
import subprocess
import sys
import tempfile
import time

ROUNDS = 3
STUDY = f"""
model.command = "{sys.executable} train.py"
objective.metric = "loss"
budget.trials = 1
"""
SMALL = """
import os, pathlib, time

began = time.monotonic()
for number in range({files}):
    path = pathlib.Path(os.environ["WALLABY_FOLDER"], f"d{{number // 200}}", f"{{number}}.png")
    path.parent.mkdir(exist_ok=True)
    path.write_bytes(os.urandom(2000))
print("epoch 1 loss: 1")
pathlib.Path("seconds").write_text(str(time.monotonic() - began))
"""
# Its best epoch is the first of two, and it keeps both checkpoints.
LARGE = """
import os, wallaby

for epoch in (1, 2):
    with open(wallaby.folder() / f"epoch-{{epoch}}.pt", "wb") as file:
        for _ in range({megabytes}):
            file.write(os.urandom(1_000_000))
    wallaby.report(loss=epoch, epoch=epoch)
"""


def seconds_of(command: str, folder: pathlib.Path) -> float:
    os.sync()
    began = time.monotonic()
    subprocess.run(command, shell=True, cwd=folder, check=True, capture_output=True)
    return time.monotonic() - began


def tune(wallaby: str, script: str, folder: pathlib.Path) -> float:
    shutil.rmtree(folder / "run", ignore_errors=True)
    (folder / "study.toml").write_text(STUDY)
    (folder / "train.py").write_text(script)
    return seconds_of(f"{wallaby} run study.toml --run run", folder)


def small_files(wallaby: str, files: int, folder: pathlib.Path) -> None:
    ours, copies = [], []
    for _ in range(ROUNDS):
        ours.append(tune(wallaby, SMALL.format(files=files), folder) - float((folder / "seconds").read_text()))
        copies.append(seconds_of("cp -r run/best/final copy && sync", folder))
        shutil.rmtree(folder / "copy")
    seconds, copy = statistics.median(ours), statistics.median(copies)
    print(f"{files:,} files: {seconds:.2f} s, cp -r and sync {copy:.2f} s, ratio {seconds / copy:.1f}")


def large_files(wallaby: str, megabytes: int, folder: pathlib.Path) -> None:
    tune(wallaby, LARGE.format(megabytes=megabytes), folder)
    used = int(subprocess.check_output(["du", "-sB1", folder / "run"]).split()[0])
    print(f"two checkpoints of {megabytes:,} MB: {used / 1e6:,.0f} MB, {used / 1e6 / megabytes:.1f} checkpoints")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("wallaby", type=os.path.abspath)
    parser.add_argument("--files", type=int, default=20_000)
    parser.add_argument("--megabytes", type=int, default=500)
    options = parser.parse_args()
    with tempfile.TemporaryDirectory() as name:
        if options.files:
            small_files(options.wallaby, options.files, pathlib.Path(name))
        if options.megabytes:
            large_files(options.wallaby, options.megabytes, pathlib.Path(name))


if __name__ == "__main__":
    main()
