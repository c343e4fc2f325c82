"""Notices, in the first epoch, that users' shards are not shuffled. Hopping is then no ordinary SGD."""

import collections
import math
from collections.abc import Iterable, Iterator
from typing import Any, Optional

_ADVICE = (
    "Each partition is trained on in one piece, so results can be far worse than with mixed data: shuffle the "
    "rows across all shards"
)

# Partitions that a process remembers.
_PARTITIONS_MAX = 64

# A first-epoch training loss is measured on unseen rows, so it should not be far below the validation loss.
_LOSS_RATIO_MAX = 3


class Labels:
    """The distribution of a partition's targets: counts of classes, or moments of values."""

    def __init__(self) -> None:
        self.clear()

    def clear(self) -> None:
        self.classes: collections.Counter[int] = collections.Counter()
        self.count, self._sum, self._squares = 0, 0.0, 0.0

    def add(self, targets: Any) -> None:
        import numpy as np

        if not hasattr(targets, "shape") or not 1 <= len(targets.shape) <= 2:
            return
        values = np.asarray(targets.tolist() if hasattr(targets, "tolist") else targets)
        if values.dtype.kind not in "biuf" or not values.size:
            return
        is_binary = bool(np.isin(values, (0, 1)).all())
        if values.ndim == 2 and values.shape[1] > 1:
            if not is_binary or (values.sum(1) != 1).any():
                return
            values = values.argmax(1)
        values = values.reshape(-1)
        if is_binary or values.dtype.kind != "f":
            self.classes.update(values.astype(int).tolist())
        self.count += len(values)
        self._sum += float(values.sum())
        self._squares += float(np.square(values, dtype=float).sum())

    def differs_from(self, other: "Labels") -> bool:
        """Whether the difference is gross, and beyond sampling noise."""
        if not self.count or not other.count:
            return False
        noise = math.sqrt(1 / self.count + 1 / other.count)
        if all(sum(it.classes.values()) == it.count for it in (self, other)):
            classes = self.classes.keys() | other.classes.keys()
            gaps = (abs(self.classes[it] / self.count - other.classes[it] / other.count) for it in classes)
            return sum(gaps) / 2 > 0.3 + max(1.5, math.sqrt(len(classes)) / 2) * noise
        means = [it._sum / it.count for it in (self, other)]
        variance = max(it._squares / it.count - mean * mean for it, mean in zip((self, other), means))
        return abs(means[0] - means[1]) > (1 + 4 * noise) * math.sqrt(max(variance, 0))


def observed(rows: Any, batches: Iterable[Any]) -> Iterator[Any]:
    """Passes batches on, and counts their targets if `rows` asks for that."""
    labels: Optional[Labels] = getattr(rows, "_labels", None)
    for batch in batches:
        if labels is not None and isinstance(batch, (tuple, list)) and len(batch) > 1:
            labels.add(batch[1])
        yield batch


class Detector:
    """Compares the partitions that one process has trained on with each other, and with the validation set."""

    def __init__(self) -> None:
        self._partitions: list[Labels] = []
        self._losses: dict[int, float] = {}
        self._has_warned = False

    def trained(self, trial: int, labels: Labels, metrics: dict[str, Any]) -> None:
        if labels.count and len(self._partitions) < _PARTITIONS_MAX:
            self._partitions.append(labels)
        elif not labels.count and "loss" in metrics:
            self._losses[trial] = float(metrics["loss"])

    def warnings(self, trial: int, labels: Labels, metrics: dict[str, Any]) -> list[str]:
        """For a trial's first validation. Without labels, the losses are compared."""
        if self._has_warned:
            return []
        loss, references = self._losses.pop(trial, math.inf), [labels, *self._partitions[:1]]
        if any(it.differs_from(other) for it in self._partitions for other in references):
            finding = "the labels of some shards differ grossly from the others', as if the data were sorted"
        elif 0 <= _LOSS_RATIO_MAX * loss < float(metrics.get("loss", 0)) < math.inf:
            finding = (
                f"in the first epoch, the validation loss is over {_LOSS_RATIO_MAX} times a partition's training "
                "loss. If both are the same measure and training is stable, the shards differ grossly"
            )
        else:
            return []
        self._has_warned = True
        return [f"{finding}. {_ADVICE}"]
