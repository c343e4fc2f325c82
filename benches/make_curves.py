"""Writes learning curves with a warm-up, and those of LCBench with their durations.

    pip install scikit-learn onnxruntime
    python3 benches/make_curves.py DIR [--lcbench FOLDER]

The warm-up curves are trained here, and again in DIR/small with a quarter of the width and data. FOLDER is lcbench
of github.com/slds-lmu/yahpo_data: YAHPO Gym's surrogate of LCBench (Zimmer, Lindauer and Hutter). The default
tables are held out; `--tuning` writes the others.
"""

import argparse
import json
from pathlib import Path
from typing import Any

import numpy as np
import onnxruntime
from make_tables import write
from sklearn.datasets import load_digits, make_classification

EPOCHS = 50
TRAINING_ROWS = 1280
#: OpenML task numbers, by whether settings may be chosen on them.
LCBENCH_TASKS = {
    True: [3945, 126026, 167168, 168330, 189354, 189908],
    False: [7593, 34539, 146212, 167152, 167185, 168329, 168910, 189873],
}


def log_uniform(random: Any, low: float, high: float, count: int) -> Any:
    return np.exp(random.uniform(np.log(low), np.log(high), count))


def write_lcbench(folder: Path, source: Path, task: int, count: int = 3000) -> None:
    """Each line has the hyperparameters, the validation errors, and the seconds of an epoch."""
    random = np.random.default_rng(task)
    columns = {
        "batch_size": log_uniform(random, 16, 512, count).round(),
        "learning_rate": log_uniform(random, 1e-4, 0.1, count),
        "momentum": random.uniform(0.1, 0.99, count),
        "weight_decay": random.uniform(1e-5, 0.1, count),
        "num_layers": random.integers(1, 6, count),
        "max_units": log_uniform(random, 64, 1024, count).round(),
        "max_dropout": random.uniform(0, 1, count),
    }
    settings = np.column_stack(list(columns.values()))
    code = json.loads((source / "encoding.json").read_text())["OpenML_task_id"][str(task)]
    model, errors = onnxruntime.InferenceSession(source / "model.onnx"), []
    # LCBench's first entry is the untrained model.
    for entry in range(1, EPOCHS + 2):
        numbers = np.column_stack([np.full(count, entry), settings]).astype(np.float32)
        outputs = model.run(None, {"x_cat": np.full((count, 1), code, np.int32), "x_cont": numbers})[0]
        errors.append(100 - outputs[:, 1])
    rows = zip(settings, np.column_stack(errors), outputs[:, 0] / EPOCHS, strict=True)
    write(folder / f"lcbench-{task}.txt.gz", ([*row, "|", *curve, "|", seconds] for row, curve, seconds in rows))


def softmax(logits: Any) -> Any:
    odds = np.exp(logits - logits.max(-1, keepdims=True))
    return odds / odds.sum(-1, keepdims=True)


def train(settings: Any, inputs: Any, labels: Any, width: int, rows: int, random: Any) -> Any:
    """The validation losses of one MLP for each row of settings, with AdamW, a linear warm-up and cosine decay."""
    rate, warmup, decay, dropout, beta = settings.T[:, :, None, None].astype(np.float32)
    shapes = [(len(settings), inputs.shape[1], width), (len(settings), width, labels.max() + 1)]
    weights = [random.standard_normal(shape, np.float32) * (3 * shape[1]) ** -0.5 for shape in shapes]
    means, squares = ([np.zeros_like(it) for it in weights] for _ in range(2))
    targets, losses, batches = np.eye(labels.max() + 1, dtype=np.float32)[labels], [], 10
    for step in range(EPOCHS * batches + 1):
        if step % batches == 0:
            predicted = softmax(np.maximum(inputs[TRAINING_ROWS:] @ weights[0], 0) @ weights[1])
            losses.append(-np.log((predicted * targets[TRAINING_ROWS:]).sum(-1) + 1e-12).mean(-1))
            order = random.permutation(rows).reshape(batches, -1)
        batch, done = order[step % batches], (step + 1) / (EPOCHS * batches)
        hidden = inputs[batch] @ weights[0]
        gate = ((hidden > 0) & (random.random(hidden.shape[1:], np.float32) >= dropout)) / (1 - dropout)
        hidden *= gate
        error = (softmax(hidden @ weights[1]).round(7) - targets[batch]) / len(batch)
        gradients = [inputs[batch].T @ (error @ weights[1].mT * gate), hidden.mT @ error]
        now = rate * np.where(
            done < warmup, done / warmup, (1 + np.cos(np.pi * (done - warmup) / (1 - warmup))) / 2
        )
        for weight, mean, square, gradient in zip(weights, means, squares, gradients, strict=True):
            mean += (1 - beta) * (gradient - mean)
            square += 0.001 * (gradient**2 - square)
            scale = (1 - beta ** (step + 1)) * (np.sqrt(square / (1 - 0.999 ** (step + 1))) + 1e-8)
            weight -= now * (mean / scale + decay * weight)
    return np.column_stack(losses)


def write_warmup(folder: Path, seed: int, count: int = 1024, divisor: int = 1) -> None:
    """Even seeds learn the digits, and odd ones a synthetic problem. `divisor` shrinks the width and the data."""
    random = np.random.default_rng(seed)
    if seed % 2:
        inputs, labels = make_classification(1800, 24, n_informative=12, n_classes=5, random_state=seed)
    else:
        inputs, labels = load_digits(return_X_y=True)
    order = random.permutation(len(labels))
    inputs = np.column_stack([inputs / inputs.std() / 2, np.ones(len(labels))]).astype(np.float32)
    rate, decay = log_uniform(random, 1e-4, 0.5, count), log_uniform(random, 1e-4, 1, count)
    warmup, dropout, beta = random.uniform([0.001, 0, 0.5], [0.3, 0.5, 0.98], (count, 3)).T
    settings = np.column_stack([rate, warmup, decay, dropout, beta])
    size = 32 // divisor, TRAINING_ROWS // divisor
    parts = [train(part, inputs[order], labels[order], *size, random) for part in np.split(settings, count // 32)]
    rows = zip(settings, np.concatenate(parts), strict=True)
    write(folder / f"warmup-{seed}.txt.gz", ([*row, "|", *curve] for row, curve in rows))


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("folder", type=Path)
    parser.add_argument("--lcbench", type=Path, help="also write the curves of this surrogate")
    parser.add_argument("--tuning", action="store_true", help="the tables that settings may be chosen on")
    arguments = parser.parse_args()
    (arguments.folder / "small").mkdir(parents=True, exist_ok=True)
    for task in LCBENCH_TASKS[arguments.tuning] if arguments.lcbench else []:
        write_lcbench(arguments.folder, arguments.lcbench, task)
    for seed in [1, 4] if arguments.tuning else [2, 3, 5, 6]:
        write_warmup(arguments.folder, seed)
        write_warmup(arguments.folder / "small", seed, divisor=4)


if __name__ == "__main__":
    main()
