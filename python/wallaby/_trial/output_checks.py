"""Warns where the outputs or the loss of a class do not mean what the study takes them for."""

from typing import Any, Optional

from .._models import keras_batches, keras_losses
from ..keras_model import KerasModel
from ..models import TorchModel

_RAW = "set data.raw to train on the table as it is"

# Fewer rows, or a weaker correlation, could be chance in a model that has learned nothing yet.
_ROWS_MIN, _CORRELATION_MIN = 30, 0.6


def for_classes(targets: Any, scores: Any) -> list[str]:
    """`scores` has a column for each class. A single output is the second, beside zeros."""
    import numpy as np

    if scores.ndim != 2 or len(scores) != len(targets) or not ((scores >= 0) & (scores <= 1)).all():
        return []
    if scores[:, 0].any():
        are_probabilities = scores.std(0).any() and np.allclose(scores.sum(1), 1, atol=1e-2)
    else:
        are_probabilities = _follow(targets, scores[:, -1])
    warning = (
        "the scores look like probabilities, but are taken as logits. If they are, the metrics are wrong: "
        "leave the softmax or sigmoid out, or return logits from scores(self, rows)"
    )
    return [warning] if are_probabilities else []


def for_regression(model: Any, targets: Any, scores: Optional[Any]) -> list[str]:
    """`targets` and `scores` are those of the validation rows, standardised."""
    found = []
    loss = keras_batches.only_loss(model.model) if isinstance(model, KerasModel) else None
    if loss is not None and keras_losses.depends_on_offset(loss):
        found.append(f"the loss needs the target's own values, but the target is standardised: {_RAW}")
    elif _has_unknown_loss(model, loss):
        found.append(
            "train_loss is your loss on the standardised target times the target's variance, which is in the "
            f"target's units only for a squared error; {_RAW}"
        )
    if scores is not None and _never_predicts_below_the_mean(targets, scores.reshape(-1)):
        found.append(
            "no prediction is below the target's mean. The target is standardised, so an output that cannot be "
            f"negative, as after relu or exp, cannot fit it: make the output linear, or {_RAW}"
        )
    return found


def _has_unknown_loss(model: Any, keras_loss: Optional[Any]) -> bool:
    if isinstance(model, KerasModel):
        return keras_losses.degree(keras_loss) is None
    kind = type(model)
    return issubclass(kind, TorchModel) and (kind.loss, kind.step) != (TorchModel.loss, TorchModel.step)


def _never_predicts_below_the_mean(targets: Any, scores: Any) -> bool:
    is_candidate = targets.shape == scores.shape and (scores >= 0).all() and (targets < 0).mean() > 0.25
    return is_candidate and _follow(targets, scores)


def _follow(targets: Any, scores: Any) -> bool:
    """Whether the scores are clearly correlated with the targets."""
    import numpy as np

    if len(scores) < _ROWS_MIN or not (np.isfinite(scores).all() and scores.std() and targets.std()):
        return False
    return bool(np.corrcoef(targets, scores)[0, 1] > _CORRELATION_MIN)
