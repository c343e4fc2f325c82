"""Slow links for network namespaces, on kernels without netem.

    slow_link.py DELAY_MS MBIT LOSS NAME...

Creates the TAP devices NAME and NAME-far for each name, and relays frames between them with this
one-way delay, bandwidth and loss. Prints "ready", and exits when its standard input closes.
"""

import collections
import fcntl
import os
import random
import select
import struct
import sys
import time

TUNSETIFF, IFF_TAP, IFF_NO_PI = 0x400454CA, 0x0002, 0x1000
QUEUE_SECONDS = 0.1


def tap(name: str) -> int:
    device = os.open("/dev/net/tun", os.O_RDWR | os.O_NONBLOCK)
    fcntl.ioctl(device, TUNSETIFF, struct.pack("16sH", name.encode(), IFF_TAP | IFF_NO_PI))
    return device


class Direction:
    """Frames on their way to one device."""

    def __init__(self, target: int) -> None:
        self.target = target
        self.busy_until = 0.0
        self.frames: collections.deque[tuple[float, bytes]] = collections.deque()


def main() -> None:
    delay, mbit, loss = map(float, sys.argv[1:4])
    directions: dict[int, Direction] = {}
    for name in sys.argv[4:]:
        near, far = tap(name), tap(f"{name}-far")
        directions |= {near: Direction(far), far: Direction(near)}
    print("ready", flush=True)
    while True:
        due = min((it.frames[0][0] for it in directions.values() if it.frames), default=None)
        timeout = None if due is None else max(due - time.monotonic(), 0.001)
        readable, _, _ = select.select([0, *directions], [], [], timeout)
        if 0 in readable:
            return
        now = time.monotonic()
        for device in readable:
            way, frame = directions[device], os.read(device, 2048)
            if random.random() >= loss and way.busy_until - now < QUEUE_SECONDS:
                way.busy_until = max(way.busy_until, now) + len(frame) * 8 / (mbit * 1e6)
                way.frames.append((way.busy_until + delay / 1000, frame))
        for way in directions.values():
            while way.frames and way.frames[0][0] <= now:
                try:
                    os.write(way.target, way.frames.popleft()[1])
                except OSError:
                    continue  # The device is not up yet.


main()
