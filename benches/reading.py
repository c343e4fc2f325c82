"""CPU time and peak memory of `wallaby check`, beside `pandas.read_csv` and `polars.read_csv`.

    pip install pandas polars
    python3 benches/reading.py target/release/wallaby

A table has 70 % decimals, 15 % integers and 15 % categorical columns. The peers' times leave out
their import; all figures are medians of interleaved runs.
"""

import argparse
import os
import pathlib
import random
import statistics
import subprocess
import sys
import tempfile

SHAPES = [(100_000, 20), (1_000_000, 20), (10_000_000, 20), (100, 10_000), (100, 100_000)]
PEER = "import time, {0}; t = time.process_time(); {0}.read_csv('t.csv'); print(time.process_time() - t)"


def write_table(path: pathlib.Path, rows: int, columns: int) -> None:
    rng = random.Random(0)

    def cell(column: int) -> str:
        if column % 20 < 14:
            return f"{rng.gauss(0, 100):.4f}"
        return str(rng.randrange(10_000)) if column % 20 < 17 else f"kind_{rng.randrange(12)}"

    distinct = [",".join(map(cell, range(columns))) + "\n" for _ in range(min(rows, 100_000))]
    with path.open("w") as file:
        file.write(",".join(f"c{column}" for column in range(columns)) + "\n")
        file.writelines(distinct[row % len(distinct)] for row in range(rows))


def measure(command: list[str], folder: pathlib.Path) -> tuple[float, float]:
    """CPU seconds and peak megabytes. GNU time starts the command, which so inherits no memory of ours."""
    timed = ["/usr/bin/time", "-f", "%U %S %M", *command]
    done = subprocess.run(timed, cwd=folder, capture_output=True, text=True, check=True)
    user, system, kilobytes = map(float, done.stderr.split()[-3:])
    return float(done.stdout) if command[0] == sys.executable else user + system, kilobytes / 1000


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("wallaby", help="the binary")
    parser.add_argument("--runs", type=int, default=3)
    parser.add_argument("--max-rows", type=int, default=10_000_000)
    arguments = parser.parse_args()
    commands = [[os.path.abspath(arguments.wallaby), "check", "study.toml"]]
    commands += [[sys.executable, "-c", PEER.format(peer)] for peer in ("pandas", "polars")]
    print("| Rows × columns | Wallaby | pandas | polars | Time over pandas |\n|---|---|---|---|---|")
    for rows, columns in (shape for shape in SHAPES if shape[0] <= arguments.max_rows):
        with tempfile.TemporaryDirectory() as name:
            folder = pathlib.Path(name)
            write_table(folder / "t.csv", rows, columns)
            (folder / "study.toml").write_text('[data]\npath = "t.csv"\ntarget = "c0"\n')
            runs = [[measure(command, folder) for command in commands] for _ in range(arguments.runs)]
        medians = [[statistics.median(figures) for figures in zip(*each)] for each in zip(*runs)]
        cells = " | ".join(f"{seconds:.2f} s, {megabytes:,.0f} MB" for seconds, megabytes in medians)
        ratios = [ours[0] / pandas[0] for ours, pandas, _ in runs]
        ratio = f"{statistics.median(ratios):.2f} ({min(ratios):.2f} to {max(ratios):.2f})"
        print(f"| {rows:,} × {columns:,} | {cells} | {ratio} |", flush=True)


if __name__ == "__main__":
    main()
