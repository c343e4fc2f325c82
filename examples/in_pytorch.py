#!/usr/bin/env python3
"""Answers for the rows of a CSV file by the best model of a run, in PyTorch.

    pip install torch safetensors
    python examples/in_pytorch.py runs/titanic-1/best new.csv

Reads what `wallaby` leaves in the folder `best`: the weights, and in `config.json` the transform,
which says what becomes of each column (docs/data.md). Prints what `wallaby predict` prints. It
treats tables with a header and the family `mlp`; images and series need a few lines more.
"""

import csv
import json
import math
import re
import sys
from datetime import datetime, timezone
from decimal import Decimal
from pathlib import Path

import torch
from safetensors.torch import load_file
from torch.nn import functional

ACTIVATIONS = {
    "relu": functional.relu,
    "leaky_relu": functional.leaky_relu,
    "elu": functional.elu,
    "gelu": functional.gelu,
    "silu": functional.silu,
    "tanh": torch.tanh,
    "sigmoid": torch.sigmoid,
}
CYCLES = {"year": 365.2425 * 86_400, "week": 7 * 86_400, "day": 86_400}
FLAGS = {"true": 1.0, "yes": 1.0, "false": 0.0, "no": 0.0}


def decimal_mark(cell, notation):
    """What parts the decimals of a number: most can be read in one way only."""
    for mark, thousands in (".,", ",."):
        whole, found, decimals = cell.strip(" $€£¥%+-").rpartition(mark)
        is_number = decimals.isdigit() and re.fullmatch(rf"[\d{thousands}]*", whole)
        is_open = len(decimals) == 3 and re.fullmatch(r"[1-9]\d{0,2}", whole)
        if found and is_number and not is_open:
            return mark
    return "." if "e" in cell.lower() and "," not in cell else notation["decimal"]


def number(cell, notation):
    """The number, the date in seconds or the flag in a cell; None for a word or a missing cell."""
    if cell == "" or cell in notation["missing"]:
        return None
    decimal = decimal_mark(cell, notation)
    thousands = "," if decimal == "." else "."
    if re.fullmatch(rf"[-$€£¥% ]*[1-9]\d{{0,2}}(\{thousands}\d{{3}})*\D?\d*[$€£¥% ]*", cell):
        cell = re.sub(rf"[$€£¥% {thousands}]", "", cell)
    digits = cell.lstrip("+-")
    is_code = len(digits) > 1 and digits[0] == "0" and digits[1].isdigit()
    odd = "_" in cell or ("." in cell and decimal == ",")
    if not is_code and not odd and digits[:1] in set("0123456789.,"):
        try:
            return float(cell.replace(decimal, ".", 1))
        except ValueError:
            pass
    # `%B` also stands for short names of months.
    short = [form.replace("%B", "%b") for form in notation["dates"]]
    for form in [None, *notation["dates"], *short]:
        try:
            moment = datetime.strptime(cell, form) if form else datetime.fromisoformat(cell)
        except ValueError:
            continue
        return float(math.floor(moment.replace(tzinfo=moment.tzinfo or timezone.utc).timestamp()))
    return FLAGS.get(cell.lower())


def word(cell, notation):
    """The word in a cell: the same number is the same word however it is written."""
    if cell.lower() in FLAGS:
        return "true" if FLAGS[cell.lower()] else "false"
    value = number(cell, notation)
    if value is None or "-" in cell[1:] and "e" not in cell.lower():
        return cell
    if abs(value) >= 2**53 and cell.lstrip("-").isdigit():
        return cell
    text = f"{Decimal(repr(value)):f}"
    return text.removesuffix(".0")


def scaled(value, scale):
    """A number as the model is given it."""
    kind = scale["scaling"]
    if kind == "logarithm":
        value = math.copysign(math.log1p(abs(value)), value)
    if kind in ("deviation", "logarithm"):
        return (value - scale["mean"]) / scale["deviation"]
    if kind == "range":
        return (value - scale["low"]) / (scale["high"] - scale["low"])
    if kind == "quantiles":
        return rank(value, scale["knots"])
    return value


def rank(value, knots):
    """Where a number lies among the knots, from -1.7 to 1.7."""
    low, high = sum(knot < value for knot in knots), sum(knot <= value for knot in knots)
    if low < high:
        place = (low + high - 1) / 2
    elif low in (0, len(knots)):
        place = max(low - 1, 0)
    else:
        place = low - 1 + (value - knots[low - 1]) / (knots[low] - knots[low - 1])
    return (2 * place / (len(knots) - 1) - 1) * math.sqrt(3)


def inputs(row, transform):
    """The numbers and the categories that a row becomes."""
    numbers, categories, notation = [], [], transform["notation"]
    for column in transform["columns"]:
        becomes, cell = column["becomes"], row.get(column["name"], "").strip()
        if becomes in ("number", "date"):
            spelling = column.get("spelling", {})
            if spelling.get("time_of_day"):
                sys.exit("this example does not read times of day")
            value = number(cell.removesuffix(spelling.get("unit", "")).strip(), notation)
            numbers.append(0.0 if value is None else scaled(value, column["scale"]))
            for cycle in column.get("cycles", []):
                angle = None if value is None else 2 * math.pi * (value / CYCLES[cycle] % 1)
                numbers += [0.0, 0.0] if angle is None else [math.sin(angle), math.cos(angle)]
            if column["gaps"]:
                numbers.append(float(value is None))
        elif becomes == "category":
            words = column["words"]
            known = word(cell, notation)
            categories.append(words.index(known) + 1 if known in words else 0)
        elif becomes == "image":
            sys.exit("this example reads tables, not images")
    return numbers, categories


def answers(rows, best, weights):
    """What the network says, row after row: probabilities, or values in the units of the file."""
    problem, config = best["problem"], best["config"]
    made = [inputs(row, best["transform"]) for row in rows]
    values = torch.tensor([numbers for numbers, _ in made], dtype=torch.float32)
    columns = problem["inputs"]["categories"]
    if columns:
        # One table has the rows of all columns, one column after the other.
        starts = [sum(c["classes"] for c in columns[:at]) for at in range(len(columns))]
        ids = torch.tensor([ids for _, ids in made]) + torch.tensor(starts)
        embedded = weights["inputs.embedding.weight"][ids].flatten(1)
        values = torch.cat([values, embedded], 1)
    layers = sum(name.startswith("layers.") and name.endswith(".weight") for name in weights)
    for at in range(layers):
        values = values @ weights[f"layers.{at}.weight"] + weights[f"layers.{at}.bias"]
        if at + 1 < layers:
            values = ACTIVATIONS[config["activation"]](values)
    if problem["task"] == "Regression":
        scaling = problem["target_scaling"]
        return values.double() * scaling["deviation"] + scaling["mean"]
    return torch.softmax(values, 1)


def main(folder, data):
    best = json.loads((Path(folder) / "config.json").read_text())
    weights = load_file(Path(folder) / "model.safetensors")
    with open(data, newline="", encoding="utf-8-sig") as file:
        rows = list(csv.DictReader(file))
    found = answers(rows, best, weights).tolist()
    if best["problem"]["task"] == "Regression":
        print("value", *(value for [value] in found), sep="\n")
        return
    labels = best["problem"]["task"]["Classification"]["labels"]
    table = csv.writer(sys.stdout, lineterminator="\n")
    table.writerow(["class", *(f"probability_{label}" for label in labels)])
    table.writerows([labels[shares.index(max(shares))], *shares] for shares in found)


if __name__ == "__main__":
    main(*sys.argv[1:])
