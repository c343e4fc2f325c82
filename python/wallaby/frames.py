"""Distributed tables as Parquet shards: the workers write them, and the driver sees only their names."""

import hashlib
import os
import pathlib
import shutil
import uuid
from collections.abc import Iterable
from typing import Any, Callable, Optional

#: A file's name, and the SHA-256 of its content.
Shard = tuple[str, str]


def write(batches: Iterable[Any], folder: str) -> list[Shard]:
    """On a worker: writes Arrow batches or tables as one shard, or none if they are empty."""
    import pyarrow.parquet

    if not os.path.isdir(folder):
        store = os.path.dirname(folder)
        raise FileNotFoundError(f"this worker does not see {store}: pass a folder that all hosts share as store=")
    path, writer = os.path.join(folder, uuid.uuid4().hex), None
    for batch in batches:
        if batch.num_rows:
            writer = writer or pyarrow.parquet.ParquetWriter(path, batch.schema)
            writer.write(batch)
    if writer is None:
        return []
    writer.close()
    digest = hashlib.sha256()
    with open(path, "rb") as file:
        while piece := file.read(1 << 20):
            digest.update(piece)
    return [(os.path.basename(path), digest.hexdigest())]


def stage(
    store: pathlib.Path, write_all: Callable[[pathlib.Path], Optional[list[Shard]]]
) -> Optional[pathlib.Path]:
    """The folder of the shards that `write_all` writes. Equal shards give the same folder, in whichever order."""
    staging = store / f".writing-{uuid.uuid4().hex}"
    staging.mkdir(parents=True)
    try:
        shards = write_all(staging)
        if shards is None:
            return None
        if not shards:
            raise ValueError("data has no rows")
        shards.sort(key=lambda shard: shard[1])
        folder = store / hashlib.sha256("".join(digest for _, digest in shards).encode()).hexdigest()[:16]
        if not folder.exists():
            # Attempts that the engine has discarded stay behind.
            (staging / "whole").mkdir()
            for at, (name, _) in enumerate(shards):
                (staging / name).rename(staging / "whole" / f"part-{at:06}.parquet")
            (staging / "whole").rename(folder)
        return folder
    finally:
        shutil.rmtree(staging, ignore_errors=True)
