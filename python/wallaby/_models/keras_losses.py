"""Finds out what a compiled Keras loss means by evaluating it, which works for custom losses too."""

import math
from collections.abc import Mapping
from typing import Any, Optional

_TARGETS, _OUTPUTS = [[-1.5], [0.25], [2.0]], [[0.5], [-1.0], [4.5]]


def of_output(model: Any, names: list[str], output: str) -> Optional[Any]:
    """The loss of one of the outputs `names`, as a callable."""
    import keras

    loss = model.loss
    if isinstance(loss, (list, tuple)):
        loss = dict(zip(names, loss))
    loss = loss.get(output) if isinstance(loss, Mapping) else loss
    return None if loss is None else keras.losses.get(loss)


def as_target(values: Any, shape: tuple[Optional[int], ...], loss: Optional[Any]) -> Any:
    """Fits targets to an output whose rows have this shape. Class indices become one-hot rows for Keras's own
    dense losses, and for custom ones that are named like them."""
    import numpy as np

    array = np.asarray(values)
    array = array.astype(np.float32) if array.dtype.kind in "bf" else array
    name = getattr(loss, "__name__", type(loss).__name__).lower()
    if array.ndim != 1 or len(shape) != 1 or shape[0] is None:
        return array
    if shape == (1,):
        return array[:, None] if "sparse" in name else array[:, None].astype(np.float32)
    is_dense = getattr(loss, "__module__", "").startswith("keras.") and "sparse" not in name
    if name.startswith(("categorical", "binary")) or is_dense and array.dtype.kind in "iu":
        return (array[:, None] == np.arange(shape[0])).astype(np.float32)
    return array


def expects_probabilities(loss: Optional[Any], width: int) -> Optional[bool]:
    """Whether the loss vanishes where the outputs are the targets' probabilities; None if it cannot be evaluated.
    A loss of logits or margins does not."""
    import numpy as np

    targets = as_target([0, 1], (width,), loss)
    certain = np.eye(2, width) if width > 1 else np.array([[0.0], [1.0]])
    outputs = np.clip(certain, 1e-6, 1 - 1e-6)
    right, wrong = _evaluate(loss, targets, outputs), _evaluate(loss, targets, outputs[::-1])
    return None if right is None or wrong is None else abs(right) < wrong / 100


def depends_on_offset(loss: Optional[Any]) -> bool:
    """Whether a regression loss changes when both targets and outputs are shifted, as a relative error does."""
    shifted = _regression(loss, offset=10)
    return shifted is not None and not _is_close(shifted, _regression(loss))


def degree(loss: Optional[Any]) -> Optional[int]:
    """The power of the target's unit that a regression loss has: 1 for MAE, 2 for MSE, None for Huber's."""
    plain, scaled = _regression(loss), _regression(loss, factor=3, offset=10)
    return next((power for power in (1, 2) if plain and _is_close(plain * 3**power, scaled)), None)


def _regression(loss: Optional[Any], factor: float = 1, offset: float = 0) -> Optional[float]:
    import numpy as np

    targets, outputs = (np.array(it, np.float32) * factor + offset for it in (_TARGETS, _OUTPUTS))
    return _evaluate(loss, targets, outputs)


def _is_close(value: float, other: Optional[float]) -> bool:
    return other is not None and math.isclose(value, other, rel_tol=1e-3)


def _evaluate(loss: Optional[Any], targets: Any, outputs: Any) -> Optional[float]:
    import keras

    if loss is None:
        return None
    try:
        value = loss(keras.ops.convert_to_tensor(targets), keras.ops.convert_to_tensor(outputs.astype("float32")))
        return float(keras.ops.convert_to_numpy(value).mean())
    except Exception:  # A custom loss may need other shapes.
        return None
