#!/usr/bin/env python3
"""Predicts a table in PyTorch with the winner of a run, and prints what `wallaby predict --raw` prints.

    pip install torch safetensors
    python examples/in_pytorch.py runs/titanic-1/best new.csv

Wallaby preprocesses the rows, so `best` must be in its run folder. This covers the networks of the families
`mlp` and `linear` on plain tables, with folds and ensembles.
"""

import csv
import json
import os
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path
from typing import Any

import torch
from safetensors.torch import load, load_file

Tensors = dict[str, torch.Tensor]


def wallaby(*arguments: object) -> bytes:
    command = [os.environ.get("WALLABY_PROGRAM", "wallaby"), *map(str, arguments)]
    done = subprocess.run(command, stdout=subprocess.PIPE)
    return sys.exit(done.returncode) if done.returncode else done.stdout


def networks(file: Path) -> list[Tensors]:
    """A trial's weights, or those of each of its folds."""
    models = [file.read_bytes()]
    if tarfile.is_tarfile(file):
        with tarfile.open(file) as archive:
            models = [it.read() for it in map(archive.extractfile, archive) if it]
    if models[0].startswith(b'{"') or "layers.0.weight" not in load(models[0]):
        sys.exit(f"trial {file.name} is not an MLP or a gradient-trained linear model; use `wallaby predict`")
    return [load(it) for it in models]


def forward(rows: Tensors, weights: Tensors, config: dict[str, Any], problem: dict[str, Any]) -> torch.Tensor:
    """Class probabilities, or values in the units of the file."""
    parts = [rows["numbers"]] if "numbers" in rows else []
    if sizes := [column["classes"] for column in problem["inputs"]["categories"]]:
        # One table has the embeddings of all columns, one column after the other.
        starts = torch.tensor([0, *sizes[:-1]]).cumsum(0)
        parts.append(weights["inputs.embedding.weight"][rows["categories"] + starts].flatten(1))
    values = torch.cat(parts, 1)
    for at in range(sum(name.startswith("layers.") for name in weights) // 2):
        if at:
            values = getattr(torch.nn.functional, config.get("activation", "relu"))(values)
        values = values @ weights[f"layers.{at}.weight"] + weights[f"layers.{at}.bias"]
    if problem["task"] != "Regression":
        return torch.softmax(values, 1)
    scaling: dict[str, float] = problem["target_scaling"]
    return values.double() * scaling["deviation"] + scaling["mean"]


def main(folder: str, data: str) -> None:
    run, problem = Path(folder).resolve().parent, json.loads(Path(folder, "config.json").read_text())["problem"]
    members = []
    with tempfile.TemporaryDirectory() as scratch:
        wallaby("predict", run, "--data", data, "--rows", f"{scratch}/rows")
        rows = load_file(f"{scratch}/rows")
        if {"image", "windows"} & rows.keys():
            sys.exit("this example reads plain tables, not images or windows of a series")
        best = json.loads(wallaby("best", run, "--json"))
        for trial in best["ensemble"] or [best["trial"]]:
            file = Path(scratch, str(trial))
            config = json.loads(wallaby("weights", run, trial, "--out", file, "--json"))["config"]
            members.append(torch.stack([forward(rows, it, config, problem) for it in networks(file)]).mean(0))
    found, table = torch.stack(members).mean(0).tolist(), csv.writer(sys.stdout, lineterminator="\n")
    if problem["task"] == "Regression":
        table.writerows([["value"], *found])
        return
    labels = problem["task"]["Classification"]["labels"]
    table.writerow(["class", *(f"probability_{label}" for label in labels)])
    table.writerows([labels[shares.index(max(shares))], *shares] for shares in found)


if __name__ == "__main__":
    main(*sys.argv[1:])
