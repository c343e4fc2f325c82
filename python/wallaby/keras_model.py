"""The base class for Keras 3 models, on TensorFlow, JAX or PyTorch."""

import contextlib
import itertools
import json
import os
import random
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Optional

from ._models import checkpoint, determinism, keras_batches, keras_callbacks, keras_losses, skew
from ._state import baseline, reader, writer
from .models import Rows, mean_loss, own_callbacks, rows_per_batch
from .partitions import Shards


class KerasModel:
    """Base class for Keras models: implement `build` to set a compiled `self.model`.

    The checkpoint holds all that training changes in the instance, except the attributes named in `transient`.
    Set `callbacks` and `class_weight` as for `fit`. An `end_epoch(epoch, metrics)` method runs between epochs.
    """

    config: dict[str, Any]
    model: Any

    def build(self, config: dict[str, Any], data: dict[str, Any]) -> None:
        """Sets a compiled `self.model`. `data` describes the dataset: `inputs`, `outputs` and more."""
        raise NotImplementedError("implement build(config, data) to set a compiled self.model")

    def loader(self, rows: Any, training: bool) -> Iterable[Any]:
        """The `(x, y)` or `(x, y, weights)` batches of a partition. Unless `training` is true, it must keep the
        rows in order. Dicts are matched with the model's inputs and outputs by name."""
        if isinstance(rows, Shards):
            raise NotImplementedError("implement loader(rows, training) to read batches from rows.paths")
        size = rows_per_batch(self, training)
        if isinstance(rows, Rows):
            return rows.batches(size, training, one_hot="categories" not in keras_batches.inputs(self.model))
        outputs = list(keras_batches.outputs(self.model))
        batches: Iterable[Any] = rows.batches(size, training, targets=outputs if len(outputs) > 1 else None)
        return batches

    def train(self, rows: Any) -> dict[str, float]:
        """Trains for one pass over a partition and returns the mean training loss as `loss`."""
        import keras

        keras.utils.set_random_seed(random.getrandbits(31))
        total, samples, fit = 0.0, 0, fit_of(self)
        class_weight = getattr(self, "class_weight", None)
        if fit:
            fit.begin_partition(rows.epoch)
        for x, y, weights in self._batches(rows, True):
            if fit and self.model.stop_training:
                return {}
            self.model.reset_metrics()
            # A loader that yields weights may have applied the class weights itself.
            if class_weight and (weights is None or type(self).loader is KerasModel.loader):
                weights = keras_callbacks.weighted(y, weights, class_weight)
            elif class_weight:
                determinism.warn("class_weight is not applied to batches for which your loader yields weights")
            count = len(keras.tree.flatten(x)[0])
            if fit:
                loss = fit.train_on_batch((x, y, weights), count)
            else:
                loss = self.model.train_on_batch(x, y, weights, return_dict=True)["loss"]
            total, samples = total + float(loss) * count, samples + count
        scaling = rows._data.get("target_scaling") if isinstance(rows, Rows) else None
        if scaling and keras_losses.degree(keras_batches.only_loss(self.model)) == 1:
            # The study multiplies a loss by the target's variance.
            total /= scaling["deviation"]
        return mean_loss(self, rows, total, samples)

    def scores(self, rows: Any) -> Any:
        """Logits for each row, or the predicted values, in the units of `rows.y`; a dict for several outputs."""
        import keras
        import numpy as np

        with _no_gradients(), self._testing():
            outputs = (self.model(x, training=False) for x, _, _ in self._batches(rows, False, False))
            batches = [[keras.ops.convert_to_numpy(it) for it in keras.tree.flatten(out)] for out in outputs]
        scores = [np.concatenate(parts).astype(np.float32) for parts in zip(*batches)]
        if len(scores) > 1:
            return dict(zip(keras_batches.outputs(self.model), scores))
        is_classification = getattr(rows, "task", None) == "classification"
        logits = keras_batches.logits(self.model, scores[0]) if is_classification else scores[0]
        return logits[:, 0] if logits.shape[1:] == (1,) else logits

    def save(self, path: str) -> None:
        """Writes a checkpoint."""
        import keras

        variables = self._variables()
        if vars(self).get("_built", _layout(variables)) != _layout(variables):
            raise ValueError(
                "self.model has other variables, or other trainable ones, than after build, so it cannot be "
                "restored: freeze layers only in build, and call a subclassed model once there"
            )
        if built := baseline.of(self):
            return writer.write(path, built)
        attributes = {name: it for name, it in vars(self).items() if name not in ("config", "_built")}
        plain = json.dumps({name: it for name, it in attributes.items() if _is_json(it)}, sort_keys=True)
        checkpoint.write_arrays(path, [keras.ops.convert_to_numpy(it) for it in variables], plain)

    def load(self, path: str) -> None:
        """Restores a checkpoint, after `build`."""
        variables = self._variables()
        if reader.read(path, self):
            return
        arrays, plain = checkpoint.read_arrays(path)
        if [tuple(it.shape) for it in variables] != [it.shape for it in arrays]:
            raise ValueError("the checkpoint has other variables than the model that build has set")
        for variable, array in zip(variables, arrays):
            variable.assign(array)
        vars(self).update(json.loads(plain))

    @contextlib.contextmanager
    def _testing(self) -> Iterator[None]:
        """A callback may swap averaged weights in."""
        if fit := fit_of(self):
            fit.call("on_test_begin", {})
        yield
        if fit:
            fit.call("on_test_end", {})

    def _variables(self) -> list[Any]:
        """`model.variables` includes the state of dropout's generators, which `model.save` omits."""
        model: Any = getattr(self, "model", None)
        if getattr(model, "optimizer", None) is None:
            raise TypeError("build must set self.model to a Keras model, and call its compile with an optimizer")
        if not model.built:
            raise TypeError("self.model has no weights yet: start it with keras.Input, or call it once in build")
        if not model.optimizer.built:
            model.optimizer.build(model.trainable_variables)
        return [*model.variables, *model.optimizer.variables]

    def _batches(self, rows: Any, training: bool, has_targets: bool = True) -> Iterator[tuple[Any, Any, Any]]:
        batches = itertools.islice(self.loader(rows, training), getattr(rows, "_batches_max", None))
        for batch in skew.observed(rows, batches):
            if not isinstance(batch, (tuple, list)) or len(batch) not in (2, 3):
                raise TypeError(f"loader yielded a {type(batch).__name__}, expected (x, y) or (x, y, weights)")
            y = keras_batches.as_targets(self.model, batch[1]) if has_targets else None
            yield keras_batches.as_inputs(self.model, batch[0]), y, batch[2] if len(batch) == 3 else None

    def _framework_metrics(self, rows: Any) -> dict[str, float]:
        """The compiled loss and metrics. The metrics see a regression target in its original units."""
        import keras

        scaling = rows._data.get("target_scaling") if isinstance(rows, Rows) else None
        self.model.reset_metrics()
        total, samples = 0.0, 0
        with _no_gradients(), self._testing():
            for batch in self._batches(rows, False):
                x, y, weights = keras.tree.map_structure(_as_tensor, batch)
                output, count = self.model(x, training=False), len(keras.tree.flatten(x)[0])
                total += float(self.model.compute_loss(x, y, output, weights)) * count
                if scaling:
                    y, output = keras.tree.map_structure(
                        lambda it: keras.ops.cast(it, "float32") * scaling["deviation"] + scaling["mean"],
                        (y, output),
                    )
                self.model.compute_metrics(x, y, output, weights)
                samples += count
        if not samples:
            return {"samples": 0}
        return {**_scalars(self.model.get_metrics_result()), "loss": total / samples}


def prepare_process() -> None:
    """Imports Keras before the first unit is seeded, and makes its backend deterministic."""
    import keras

    determinism.require()
    if keras.backend.backend() == "tensorflow":
        import tensorflow as tf

        tf.config.experimental.enable_op_determinism()
        # The order of a sum depends on the number of threads, which is fixed once TensorFlow has run anything.
        with contextlib.suppress(RuntimeError):
            tf.config.threading.set_intra_op_parallelism_threads(int(os.environ.get("OMP_NUM_THREADS", "1")))


def reset() -> None:
    """Frees the graphs of earlier units, and restarts the numbering of layers, which metric names contain."""
    import keras

    keras.backend.clear_session(free_memory=False)


def fit_of(model: Any) -> Optional[keras_callbacks.Fit]:
    found: Optional[keras_callbacks.Fit] = getattr(model, "__dict__", {}).get("_callbacks_fit")
    return found


def finish_build(model: KerasModel, epochs: Optional[int] = None) -> None:
    """Without `epochs`, no callbacks are called."""
    import keras

    vars(model)["_built"] = _layout(model._variables())
    given = own_callbacks(model) if epochs else None
    callbacks = [it for it in keras.tree.flatten(given) if isinstance(it, keras.callbacks.Callback)]
    if callbacks and epochs:
        vars(model)["_callbacks_fit"] = keras_callbacks.Fit(model.model, callbacks, epochs)
    for callback in callbacks:
        if type(callback).on_train_end is not keras.callbacks.Callback.on_train_end and not hasattr(
            callback, "patience"
        ):
            determinism.warn(f"{type(callback).__name__}.on_train_end is called only if a callback stops training")
    optimizer = model.model.optimizer
    swaps = any(isinstance(it, keras.callbacks.SwapEMAWeights) for it in callbacks)
    if getattr(optimizer, "use_ema", False) and not optimizer.ema_overwrite_frequency and not swaps:
        determinism.warn(
            "use_ema has no effect, since only Keras's fit swaps the averaged weights in: set "
            "ema_overwrite_frequency, or add the callback SwapEMAWeights"
        )


def unsaved_settings(model: KerasModel) -> dict[str, Any]:
    """What affects training, but is in no checkpoint of ours."""
    if type(model).save is not KerasModel.save:
        return {}
    network = model.model
    weights = getattr(network._compile_loss, "_user_loss_weights", None)
    return {"the compiled loss": network.loss, "the compiled loss weights": repr(weights)}


def _scalars(results: Mapping[str, Any]) -> dict[str, float]:
    import keras

    scalars = {}
    for name, result in results.items():
        values = keras.ops.convert_to_numpy(result)
        if values.size == 1:
            scalars[name] = float(values.item())
        else:
            determinism.warn(
                f"the metric {name} is not reported, because it has {values.size} values: make it a single "
                'number, as F1Score(average="macro") does'
            )
    return scalars


def _layout(variables: list[Any]) -> list[tuple[int, bool]]:
    return [(id(it), bool(it.trainable)) for it in variables]


def _as_tensor(value: Any) -> Any:
    import keras

    return None if value is None else keras.ops.convert_to_tensor(value)


def _no_gradients() -> Any:
    import keras

    if keras.backend.backend() != "torch":
        return contextlib.nullcontext()
    import torch

    return torch.no_grad()


def _is_json(value: Optional[object]) -> bool:
    if type(value) is dict:
        return all(isinstance(key, str) and _is_json(inner) for key, inner in value.items())
    if type(value) is list:
        return all(map(_is_json, value))
    return value is None or isinstance(value, (bool, int, float, str))
