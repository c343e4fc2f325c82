"""Fits batches to a Keras model's inputs and outputs, and turns its probabilities into logits."""

import math
from collections.abc import Mapping
from typing import Any, Optional

from . import determinism, keras_losses


def inputs(model: Any) -> dict[str, Any]:
    """The symbolic inputs by name, in the order of `keras.tree.flatten`; none for a subclassed model."""
    structure = _structure(model, "input")
    if isinstance(structure, Mapping):
        return {name: structure[name] for name in sorted(structure)}
    return {tensor.name: tensor for tensor in getattr(model, "inputs", None) or []}


def outputs(model: Any) -> dict[str, Any]:
    """As `inputs`. An output that is not in a dict has the name of its layer."""
    structure = _structure(model, "output")
    if isinstance(structure, Mapping):
        return {name: structure[name] for name in sorted(structure)}
    tensors = getattr(model, "outputs", None) or []
    return dict(zip(getattr(model, "output_names", None) or ["output"], tensors))


def as_inputs(model: Any, x: Any) -> Any:
    import numpy as np

    expected = inputs(model)
    if not expected or isinstance(x, (list, tuple)):
        return x
    if len(expected) == 1 and not (isinstance(x, Mapping) and expected.keys() <= x.keys()):
        # One unnamed input takes all feature columns, side by side.
        columns = list(x.values()) if isinstance(x, Mapping) else [x]
        joined = columns[0] if len(columns) == 1 else np.column_stack(columns)
        x = dict.fromkeys(expected, joined)
    given = list(x) if isinstance(x, Mapping) else ["numbers"]
    x = x if isinstance(x, Mapping) else {"numbers": x}
    if missing := [name for name in expected if name not in given]:
        raise ValueError(f"the model has an input {missing[0]!r}, expected one of {', '.join(given)}")
    return _packed(model, "input", {name: _fitted(name, x[name], it) for name, it in expected.items()})


def as_targets(model: Any, y: Any) -> Any:
    expected = outputs(model)
    if not expected or y is None or isinstance(y, (list, tuple)):
        return y
    if not isinstance(y, Mapping):
        if len(expected) > 1:
            raise ValueError(f"the model has the outputs {', '.join(expected)}, expected a target for each name")
        y = dict.fromkeys(expected, y)
    if missing := [name for name in expected if name not in y]:
        raise ValueError(f"the model has an output {missing[0]!r}, expected one of {', '.join(y)}")
    losses = {name: keras_losses.of_output(model, list(expected), name) for name in expected}
    targets = {name: keras_losses.as_target(y[name], it.shape[1:], losses[name]) for name, it in expected.items()}
    return _packed(model, "output", targets)


def only_loss(model: Any) -> Optional[Any]:
    """The loss of a model with one output."""
    names = list(outputs(model)) or ["output"]
    return keras_losses.of_output(model, names, names[0])


def logits(model: Any, scores: Any) -> Any:
    """The scores are probabilities if the loss compares them with probabilities, or the last layer makes them."""
    import numpy as np

    last = model.layers[-1] if model.layers else None
    activation = getattr(getattr(last, "activation", None), "__name__", type(last).__name__)
    width = math.prod(scores.shape[1:])
    are_probabilities = keras_losses.expects_probabilities(only_loss(model), width)
    # The last layer of a subclassed model need not be the one that it calls last.
    if activation.lower() in ("softmax", "sigmoid") and (outputs(model) or are_probabilities is None):
        are_probabilities = True
    if are_probabilities is None and ((scores >= 0) & (scores <= 1)).all():
        determinism.warn("the outputs are taken as logits: if they are probabilities, return logits from scores")
    if not are_probabilities:
        return scores
    # Keras clips in the same way. A linear output may leave the range, and keeps its order there.
    clipped = np.clip(scores.astype(np.float64), 1e-7, 1 - 1e-7)
    excess = scores - np.clip(scores, 0, 1)
    return (np.log(clipped) - (np.log1p(-clipped) if width == 1 else 0) + excess).astype(np.float32)


def _structure(model: Any, side: str) -> Any:
    try:
        return getattr(model, side)
    except (AttributeError, ValueError):
        return None


def _packed(model: Any, side: str, arrays: dict[str, Any]) -> Any:
    structure = _structure(model, side)
    if isinstance(structure, Mapping):
        return arrays
    if isinstance(structure, (list, tuple)):
        return tuple(arrays.values()) if isinstance(structure, tuple) else list(arrays.values())
    return next(iter(arrays.values()))


def _fitted(name: str, values: Any, tensor: Any) -> Any:
    """A flat row is reshaped, as a vector of pixels must be. Images change to channels last if that fits."""
    import numpy as np

    array, shape = np.asarray(values), tuple(tensor.shape[1:])
    if tensor.dtype == "string":
        array = array.astype(object)
    elif array.dtype.kind not in "biuf":
        raise TypeError(f"input {name!r} is not numeric: encode it in loader, or let Wallaby preprocess the table")
    elif array.dtype.kind == "f" and "int" in tensor.dtype and (array != np.round(array)).any():
        raise TypeError(f"input {name!r} is {tensor.dtype}, but its column has fractions or missing values")
    else:
        array = array.astype(tensor.dtype)
    if array.ndim <= 2 and None not in shape and array.size == len(array) * math.prod(shape):
        return array.reshape(len(array), *shape)
    if array.ndim == 4 and len(shape) == 3 and array.shape[1:] != shape and array.shape[1] == shape[-1]:
        return np.moveaxis(array, 1, -1)
    return array
