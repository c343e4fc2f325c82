"""Writes shards/: the handwritten digits of ../digits as tar files, four for training and one for validation.

Usage: python make_data.py [IMAGES]    (at most 1,797, which is the default)

As in WebDataset, a sample is two members with one stem: 0042.png is the image, and 0042.cls its class.
"""

import csv
import gzip
import io
import pathlib
import random
import sys
import tarfile

from PIL import Image

HERE = pathlib.Path(__file__).resolve().parent
SHARDS = ["train-000.tar", "train-001.tar", "train-002.tar", "train-003.tar", "val-000.tar"]


def png(pixels: list[int]) -> bytes:
    file = io.BytesIO()
    Image.frombytes("L", (8, 8), bytes(value * 255 // 16 for value in pixels)).save(file, "PNG")
    return file.getvalue()


def add(shard: tarfile.TarFile, name: str, content: bytes) -> None:
    member = tarfile.TarInfo(name)
    member.size = len(content)
    shard.addfile(member, io.BytesIO(content))


def main() -> None:
    with gzip.open(HERE.parent / "digits" / "digits.csv.gz", "rt") as file:
        digits = [[int(cell) for cell in row] for row in csv.reader(file)]
    # A model trains on one shard at a time, so each needs a mix of all classes.
    random.Random(0).shuffle(digits)
    if len(sys.argv) > 1:
        digits = digits[: int(sys.argv[1])]

    folder = HERE / "shards"
    folder.mkdir(exist_ok=True)
    for first, name in enumerate(SHARDS):
        with tarfile.open(folder / name, "w") as shard:
            for at in range(first, len(digits), len(SHARDS)):
                *pixels, label = digits[at]
                add(shard, f"{at:04}.png", png(pixels))
                add(shard, f"{at:04}.cls", str(label).encode())
    print(f"wrote {len(digits)} images to {folder}")


if __name__ == "__main__":
    main()
