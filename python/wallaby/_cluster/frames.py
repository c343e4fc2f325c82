"""Distributed tables as Parquet shards: the workers write them, and the driver sees only their names."""

import functools
import hashlib
import os
import pathlib
import shutil
import uuid
from collections.abc import Iterable
from typing import Any, Callable, Optional

from .._study.scoring import writable

#: A file's name, and the SHA-256 of its content.
Shard = tuple[str, str]

#: Has the workers call a function with each index below a count, and returns the results.
Map = Callable[[Callable[[int], Any], int], list[Any]]


def write(batches: Iterable[Any], folder: str) -> list[Shard]:
    """On a worker: writes Arrow batches or tables as one shard, or none if they are empty."""
    import pyarrow.parquet

    if not os.path.isdir(folder):
        store = os.path.dirname(folder)
        raise FileNotFoundError(f"this worker does not see {store}: pass a folder that all hosts share as store=")
    path, writer = os.path.join(folder, uuid.uuid4().hex), None
    for batch in batches:
        if batch.num_rows:
            batch = writable(batch)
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
    store: pathlib.Path, write_all: Callable[[pathlib.Path], Optional[list[Shard]]], shuffle: Optional[Map] = None
) -> Optional[pathlib.Path]:
    """The folder of the shards that `write_all` writes. Equal shards give the same folder, in whichever order.
    With `shuffle`, the rows are mixed across all shards, once."""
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
        if shuffle:
            folder = folder.with_name(f"{folder.name}-shuffled")
            shards = shards if folder.exists() else _shuffled(staging, shards, shuffle)
        if not folder.exists():
            # Attempts that the engine has discarded stay behind.
            (staging / "whole").mkdir()
            for at, (name, _) in enumerate(shards):
                (staging / name).rename(staging / "whole" / f"part-{at:06}.parquet")
            (staging / "whole").rename(folder)
        return folder
    finally:
        shutil.rmtree(staging, ignore_errors=True)


def _shuffled(staging: pathlib.Path, shards: list[Shard], run: Map) -> list[Shard]:
    """As many shards, each with an equal part of every input. The seeds are the shards' positions."""
    names = [name for name, _ in shards]
    run(functools.partial(_scatter, str(staging), names), len(names))
    gathered = run(functools.partial(_gather, str(staging), len(names)), len(names))
    return [shard for written in gathered for shard in written]


def _permuted(table: Any, *seed: int) -> Any:
    import numpy as np

    return table.take(np.random.default_rng(seed).permutation(table.num_rows))


def _scatter(folder: str, names: list[str], index: int) -> None:
    """Cuts a shuffled shard into one record batch for each output."""
    import pyarrow
    import pyarrow.parquet

    table = _permuted(pyarrow.parquet.ParquetFile(os.path.join(folder, names[index])).read(), 0, index)
    partial = os.path.join(folder, uuid.uuid4().hex)
    with pyarrow.ipc.new_file(partial, table.schema) as writer:
        for output in range(len(names)):
            # Rotated, so that the remainders of small shards are spread.
            piece = (output + index) % len(names)
            start, end = (table.num_rows * at // len(names) for at in (piece, piece + 1))
            columns = [column.slice(start, end - start).combine_chunks() for column in table.columns]
            writer.write_batch(pyarrow.RecordBatch.from_arrays(columns, schema=table.schema))
    os.replace(partial, os.path.join(folder, f"pieces-{index}"))


def _gather(folder: str, count: int, index: int) -> list[Shard]:
    import pyarrow

    pieces = []
    for source in range(count):
        with pyarrow.OSFile(os.path.join(folder, f"pieces-{source}")) as file:
            pieces.append(pyarrow.table(pyarrow.ipc.open_file(file).get_batch(index)))
    return write([_permuted(pyarrow.concat_tables(pieces, promote_options="permissive"), 1, index)], folder)
