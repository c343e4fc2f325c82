"""Calls Keras callbacks and applies class weights as `fit` does, across the partitions of an epoch."""

from collections.abc import Mapping
from typing import Any

from . import determinism


class Fit:
    """The position of a model in its training. It is part of the checkpoint."""

    def __init__(self, model: Any, callbacks: list[Any], epochs: int):
        self._model, self._callbacks = model, callbacks
        self.epoch, self._batch = 0, 0
        # The epoch's weighted sums of what `train_on_batch` returns.
        self._sums: dict[str, float] = {}
        self._samples = 0
        model.stop_training = False
        for callback in callbacks:
            callback.set_model(model)
            callback.set_params({"epochs": epochs, "steps": None, "verbose": 0})

    def call(self, hook: str, *arguments: Any) -> None:
        for callback in self._callbacks:
            getattr(callback, hook)(*arguments)

    def begin_partition(self, epoch: int) -> None:
        if not self.epoch:
            self.call("on_train_begin", {})
        if self.epoch != epoch and not self._model.stop_training:
            self.epoch, self._batch, self._sums, self._samples = epoch, 0, {}, 0
            self.call("on_epoch_begin", epoch - 1, {})

    def train_on_batch(self, batch: tuple[Any, Any, Any], count: int) -> float:
        self.call("on_train_batch_begin", self._batch, {})
        logs = self._model.train_on_batch(*batch, return_dict=True)
        for name, value in logs.items():
            if getattr(value, "size", 1) == 1:
                self._sums[name] = self._sums.get(name, 0.0) + float(value) * count
        self._samples += count
        self.call("on_train_batch_end", self._batch, self._means())
        self._batch += 1
        return float(logs["loss"])

    def end_epoch(self, epoch: int, metrics: dict[str, float]) -> None:
        if self.epoch != epoch:
            return
        logs = {**self._means(), **{f"val_{name}": it for name, it in metrics.items()}}
        self.call("on_epoch_end", epoch - 1, logs)
        if self._model.stop_training:
            self.call("on_train_end", logs)
            determinism.warn(determinism.STOPPED)

    def _means(self) -> dict[str, float]:
        return {name: total / self._samples for name, total in self._sums.items()}


def weighted(y: Any, weights: Any, class_weight: Mapping[int, float]) -> Any:
    """The sample weights of a batch. A class that is not listed has the weight 1."""
    import numpy as np

    if isinstance(y, (Mapping, list, tuple)) or any(isinstance(it, str) for it in class_weight):
        raise ValueError('class_weight needs a model with one output, and indices into data["labels"] as keys')
    labels = np.asarray(y)
    if labels.ndim > 1:
        labels = labels.argmax(-1) if labels.shape[-1] > 1 else labels[..., 0]
    found = np.ones(labels.shape, np.float32)
    for label, weight in class_weight.items():
        found[np.round(labels) == label] = weight
    return found if weights is None else found * np.asarray(weights, np.float32)
