"""Fine-tunes a ResNet-18 on tar shards of images.

Wallaby checkpoints the network and the optimizer, and seeds augmentation and shuffling for each shard. So a trial
gives the same weights wherever it hops, and after a crash.
"""

import io
import tarfile
from collections.abc import Iterable, Iterator
from typing import Any

import timm
import torch
from PIL import Image
from torch.utils.data import DataLoader
from torchvision.transforms import v2

from wallaby import Shards, TorchModel

PRETRAINED = "timm/resnet18.a1_in1k"
CLASSES = 10
SIZE = 64  # enough for digits; the network was pretrained on photographs of 224 pixels


def samples(path: str) -> Iterator[tuple[Image.Image, int]]:
    """The images of a shard, with their classes."""
    with tarfile.open(path) as shard:
        files = {member.name: file.read() for member in shard if (file := shard.extractfile(member))}
    for name, content in files.items():
        if name.endswith(".png"):
            yield Image.open(io.BytesIO(content)).convert("RGB"), int(files[name.removesuffix("png") + "cls"])


class Model(TorchModel):
    def build(self, config: dict[str, Any], data: dict[str, Any]) -> None:
        self.net = timm.create_model(f"hf-hub:{PRETRAINED}", pretrained=True, num_classes=CLASSES)
        self.optimizer = torch.optim.AdamW(self.net.parameters(), lr=config["learning_rate"])

    def loader(self, rows: Shards, training: bool) -> Iterable[Any]:
        transform = v2.Compose(
            [
                v2.Resize((SIZE, SIZE)),
                v2.RandomRotation(self.config["rotation"]) if training else v2.Identity(),
                v2.ToImage(),
                v2.ToDtype(torch.float32, scale=True),
                v2.Normalize(self.net.pretrained_cfg["mean"], self.net.pretrained_cfg["std"]),
            ]
        )
        # These shards fit in memory. For larger ones, write a Dataset that decodes images on demand.
        dataset: Any = [(transform(image), label) for path in rows.paths for image, label in samples(path)]
        batches: Iterable[Any] = DataLoader(dataset, self.config["batch_size"], shuffle=training)
        return batches
