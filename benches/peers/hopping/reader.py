"""The peers' reader: it downloads ahead in four threads, and caches shards until the disk is full."""

import collections
import concurrent.futures
import os
import pathlib
import threading
import urllib.request
from collections.abc import Iterator

from workload import BUCKET, Setting

THREADS, AHEAD = 4, 16


def read(names: list[str], setting: Setting) -> Iterator[bytes]:
    """What is read ahead waits in memory, so the whole disk is a cache."""
    folder, lock = pathlib.Path(os.environ["NODE_DISK"]), threading.Lock()

    def fetch(name: str) -> bytes:
        if (folder / name).exists():
            return (folder / name).read_bytes()
        with urllib.request.urlopen(f"{os.environ['AWS_ENDPOINT_URL']}/{BUCKET}/{name}") as response:
            content: bytes = response.read()
        with lock:
            if (len(os.listdir(folder)) + 1) * setting.shard_bytes <= setting.disk_bytes:
                (folder / "partial").write_bytes(content)
                (folder / "partial").rename(folder / name)
        return content

    with concurrent.futures.ThreadPoolExecutor(THREADS) as pool:
        queue: collections.deque[concurrent.futures.Future[bytes]] = collections.deque()
        for name in names:
            queue.append(pool.submit(fetch, name))
            if len(queue) > AHEAD:
                yield queue.popleft().result()
        while queue:
            yield queue.popleft().result()
