"""Draws the README's chart from the table of the default search in docs/benchmarks.md. Needs Matplotlib."""

from __future__ import annotations

from pathlib import Path

import matplotlib.pyplot as plt

DOCS = Path(__file__).resolve().parents[1]
# The table's first three columns, in trainings on one slot.
TRAININGS = [5, 10, 20]
# The start of a row's name, its label and its colour.
SYSTEMS = [
    ("Optuna", "Optuna, TPE and successive halving", "#8a8f98"),
    ("Wallaby", "Wallaby, default settings", "#1f6fd0"),
]


def regrets(system: str) -> list[list[float]]:
    """The mean and the standard error for each of `TRAININGS`."""
    table = (DOCS / "benchmarks.md").read_text().split("| Regret at slots × time |")[1]
    row = next(line for line in table.splitlines() if line.startswith(f"| {system}"))
    return [[float(number) for number in cell.split("±")] for cell in row.split("|")[2 : 2 + len(TRAININGS)]]


def main() -> None:
    plt.rcParams.update({"svg.fonttype": "none", "svg.hashsalt": "regret", "font.size": 11})
    figure, axes = plt.subplots(figsize=(6.4, 2.8), layout="constrained")
    for system, label, colour in SYSTEMS:
        means, errors = zip(*regrets(system))
        axes.errorbar(TRAININGS, means, errors, label=label, color=colour, marker="o", capsize=3)
    axes.set(xlabel="Time on one slot, in full trainings", ylabel="Regret (lower is better)", xticks=TRAININGS)
    axes.set_ylim(bottom=0)
    axes.spines[["top", "right"]].set_visible(False)
    axes.legend(frameon=False)
    figure.savefig(DOCS / "images/regret.svg", metadata={"Date": None, "Creator": None})


if __name__ == "__main__":
    main()
