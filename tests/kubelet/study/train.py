import os
import time

import wallaby


def train(config: dict[str, int]) -> None:
    file = wallaby.folder() / "state"
    start, total = map(int, file.read_text().split()) if file.exists() else (0, 0)
    for epoch in range(start, 50):
        time.sleep(float(os.environ.get("PAUSE", 0)))
        total += config["rate"] * epoch + int(os.environ["OFFSET"])
        file.write_text(f"{epoch + 1} {total}")
        wallaby.report(loss=1 / total)
