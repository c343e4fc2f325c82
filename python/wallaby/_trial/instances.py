"""Builds, restores and saves the instances of a study's class."""

import contextlib
import copy
import gc
import importlib
import os
import sys
from typing import Any, Optional

from .. import keras_model, models
from .._models import determinism, generators, inherit
from .._state import baseline, buffers, pretrained, reader

_Json = dict[str, Any]

# A larger model is freed before the next one is built.
_LARGE_BYTES = 64 << 20


def built(cls: Any, config: _Json, data: _Json, seed: Optional[int]) -> Any:
    """`seed` is what the generators were seeded with; None for a model that only predicts."""
    model = cls()
    model.config = config
    model.build(config, data)
    if isinstance(model, models.TorchModel):
        models.finish_build(model, data)
    elif isinstance(model, keras_model.KerasModel):
        keras_model.finish_build(model, None if seed is None else data.get("epochs"))
    if seed is not None and isinstance(model, (models.TorchModel, keras_model.KerasModel)):
        vars(model)["_as_built"] = baseline.Baseline(model, seed)
    return model


def trained(cls: Any, config: _Json, data: _Json, state: str) -> Any:
    """The model of a checkpoint, outside a worker."""
    seed = (reader.document_of(state) or {}).get("seed")
    if seed is not None and isinstance(cls, type):
        importlib.import_module("keras" if issubclass(cls, keras_model.KerasModel) else "torch")
    with contextlib.nullcontext() if seed is None else generators.seeded(seed):
        model = built(cls, config, data, seed)
    model.load(state)
    return model


def number_hooks(seed: int) -> None:
    """PyTorch counts hooks through the life of a process, and a checkpoint has the numbers of new ones."""
    if hooks := sys.modules.get("torch.utils.hooks"):
        hooks.RemovableHandle.next_id = (seed + 1) << 20


def _with_seed_of(state: str, order: _Json) -> _Json:
    """A trial that continues from another one is built as that one was."""
    seed = (reader.document_of(state) or {}).get("seed")
    return order if seed is None else {**order, "trial_seed": seed}


class Instances:
    """A worker uses one instance at a time."""

    def __init__(self, cls: Any):
        self._class, self._is_large = cls, False
        self._last_config = ""
        self._is_keras = isinstance(cls, type) and issubclass(cls, keras_model.KerasModel)
        if self._is_keras:
            keras_model.prepare_process()

    def restore(self, order: _Json) -> Any:
        """The model that a unit starts with."""
        donor, config, state = order.get("donor"), order["config"], order["state"]
        if not state:
            return self._new(order)
        order = _with_seed_of(state, order)
        before = inherit.snapshot(self._build(order, donor)) if donor else None
        trial = self._build(order, config)
        after = inherit.snapshot(trial) if donor else None
        try:
            trial.load(state)
        except reader.FrozenWeightsDiffer:
            if not donor:
                raise
            # They follow from a hyperparameter that has changed.
            self.restore({**order, "config": donor, "donor": None}).save(order["next"])
            trial = self._build(order, config)
            trial.load(order["next"])
        if donor:
            inherit.merge(trial, before, after)
            trial.config = config
            if hasattr(trial, "reconfigure"):
                trial.reconfigure(config)
        return trial

    def for_checkpoint(self, order: _Json, state: str) -> Any:
        """A new instance, which can load `state`."""
        return self._build(_with_seed_of(state, order), order["config"])

    def save(self, trial: Any, path: str) -> None:
        if as_built := baseline.of(trial):
            as_built.partial_file, as_built.unsaved = path, None
        trial.save(path)
        self._is_large |= os.path.isfile(path) and os.path.getsize(path) > _LARGE_BYTES
        if isinstance(trial, models.TorchModel) and (not as_built or as_built.unsaved is None):
            models.drop_gradients(trial)

    def _new(self, order: _Json) -> Any:
        """Checkpoints leave out only the frozen weights that a second `build` has reproduced."""
        trial = self._build(order, order["config"])
        as_built = baseline.of(trial)
        if not as_built or getattr(trial, "save_frozen", False) or not (first := as_built.untrained()):
            return trial
        del trial, as_built
        trial = self._build(order, order["config"])
        again = vars(trial)["_as_built"]
        again.frozen = {path: it for path, it in again.untrained().items() if first.get(path) == it}
        return trial

    def _build(self, order: _Json, config: _Json) -> Any:
        if self._is_large:
            gc.collect()
        if self._is_keras:
            keras_model.reset()
        has_compiled = getattr(sys.modules.get("torch._dynamo.utils"), "counters", None)
        if has_compiled and repr(config) != self._last_config:
            # Dynamo keeps a few graphs for each function, and runs it uncompiled once they are used up.
            sys.modules["torch._dynamo"].reset()
        self._last_config = repr(config)
        pretrained.begin_build()
        number_hooks(0)
        generators.seed(order["trial_seed"])
        trial = built(self._class, copy.deepcopy(config), order["data"], order["trial_seed"])
        determinism.after_build(getattr(trial, "deterministic", True) is not False)
        if as_built := baseline.of(trial):
            self._is_large = sum(map(buffers.size, as_built.buffers().values())) > _LARGE_BYTES
        return trial
