"""What a hop costs LoRA on distilgpt2: the checkpoint's size, and the worker's CPU time between two passes.

    pip install . torch transformers peft
    python3 benches/lora.py [--model openai-community/gpt2]

Each partition builds and loads a new instance, as on another node.
"""

import argparse
import contextlib
import json
import os
import pathlib
import statistics
import tempfile
import time
from typing import Any

import peft
import torch
import transformers

import wallaby

SHARDS = 8


class Lora(wallaby.TorchModel):
    keep_loaded = False

    def build(self, config: dict[str, Any], data: dict[str, Any]) -> None:
        load, name = transformers.AutoModelForCausalLM.from_pretrained, config["name"]
        base = self.pretrained(load, name) if config["way"] == "pretrained" else load(name)
        self.save_frozen = config["way"] == "save_frozen"
        self.net = peft.get_peft_model(base, peft.LoraConfig(r=8, fan_in_fan_out=True))
        self.optimizer = torch.optim.AdamW([it for it in self.net.parameters() if it.requires_grad], 1e-3)

    def loader(self, rows: Any, training: bool) -> Any:
        tokens = torch.arange(17)[None] + int(pathlib.Path(rows.paths[0]).read_text())
        return [(tokens[:, :-1], tokens[:, 1:])]

    def loss(self, output: Any, y: Any, weights: Any = None) -> Any:
        return torch.nn.functional.cross_entropy(output.logits[0], y[0])

    def train(self, rows: Any) -> Any:
        began, metrics = time.process_time(), super().train(rows)
        print("pass", json.dumps([began, time.process_time()]))
        return metrics

    def save(self, path: str) -> None:
        super().save(path)
        print("saved", os.path.getsize(path))


def measure(name: str, way: str) -> str:
    space = {"name": name, "way": way}
    settings = {"data.format": "files", "data.validation": "held", "data.partitions": SHARDS}
    study = wallaby.run(
        Lora, data="train-*", space=space, trials=1, epochs=1, slots=1, settings=settings, name=way
    )
    lines = [it.partition(" ") for it in study.log(0).splitlines()]
    passes, sizes = ([json.loads(rest) for word, _, rest in lines if word == it] for it in ("pass", "saved"))
    # The first unit also tests the checkpoint.
    gaps = [after[0] - before[1] for before, after in zip(passes, passes[1:])][2 - SHARDS :]
    kept = (study.best.folder / "model.state").stat().st_size
    figures = f"{sizes[-1] / 1e6:.2f} | {statistics.median(gaps):.2f} | {kept / 1e6:.0f} | {study.best.value}"
    return f"| {way} | {figures} |"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawTextHelpFormatter)
    parser.add_argument("--model", default="distilbert/distilgpt2")
    name = parser.parse_args().model
    with tempfile.TemporaryDirectory() as folder, contextlib.chdir(folder):
        for number, file in enumerate(["held", *(f"train-{it}" for it in range(SHARDS))]):
            pathlib.Path(file).write_text(str(100 * number))
        rows = [measure(name, way) for way in ("save_frozen", "default", "pretrained")]
    print("| | Checkpoint, MB | CPU seconds per hop | Winner, MB | Loss |\n|---|---|---|---|---|", *rows, sep="\n")


if __name__ == "__main__":
    main()
