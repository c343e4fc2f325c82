"""Reports and resumes a Hugging Face `Trainer`:

Trainer(..., callbacks=[WallabyCallback()]).train()
"""

import functools
import importlib
import os
from typing import Any, Callable, Optional

from . import programs
from ._models import places, preemption, transformers_checkpoints
from ._models.transformers_training import Training

_transformers: Any = importlib.import_module("transformers")
_TrainerCallback: Any = _transformers.TrainerCallback

programs.send("announce", {})


class WallabyCallback(_TrainerCallback):  # type: ignore[misc]
    """Reports each evaluation during training with a checkpoint of the same step, and saves on SIGTERM.

    In a trial, an `output_dir` outside `wallaby.folder()` is moved into it, so that concurrent trials do not
    overwrite each other.
    """

    def __init__(self) -> None:
        self._training: Optional[Training] = None
        self._is_unattached = False
        _wrap_train()

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), "_training": None}

    @property
    def checkpoint(self) -> Optional[str]:
        """What the next `train` resumes from, with or without `resume_from_checkpoint`; None for a new one."""
        path = transformers_checkpoints.newest(places.upcoming())[0] if places.may_resume() else None
        return _OwnCheckpoint(path) if path else None

    def on_train_begin(self, args: Any, state: Any, control: Any, **kwargs: Any) -> None:
        if not places.in_trial():
            return
        if args.eval_strategy == "no":
            programs.warn('WallabyCallback reports only evaluations: set eval_strategy="epoch" or "steps"')
        self._is_unattached = not self._training
        if self._is_unattached:
            programs.warn(
                "this trainer does not call Trainer.train, so WallabyCallback only reports: set output_dir to "
                "wallaby.folder(), and resume from the trainer's own checkpoints"
            )

    def on_epoch_begin(self, args: Any, state: Any, control: Any, **kwargs: Any) -> None:
        if self._training and self._training.metrics is None:
            self._training.metrics = {}

    def on_pre_optimizer_step(self, args: Any, state: Any, control: Any, **kwargs: Any) -> None:
        """An older trainer takes one step even if it had finished. Without gradients, that changes nothing."""
        if self._training and self._training.has_finished:
            kwargs["model"].zero_grad(set_to_none=True)

    def on_step_end(self, args: Any, state: Any, control: Any, **kwargs: Any) -> None:
        if self._training:
            self._training.before_log_save_evaluate(control, is_epoch_end=False)

    def on_epoch_end(self, args: Any, state: Any, control: Any, **kwargs: Any) -> None:
        if self._training:
            self._training.before_log_save_evaluate(control, is_epoch_end=True)

    def on_evaluate(self, args: Any, state: Any, control: Any, metrics: dict[str, Any], **kwargs: Any) -> None:
        found = {**_progress(state), **{name: value for name, value in metrics.items() if name != "epoch"}}
        if self._training and self._training.metrics is not None:
            self._training.metrics.update(found)
        elif self._is_unattached and state.is_world_process_zero:
            programs.report(found)

    def on_save(self, args: Any, state: Any, control: Any, **kwargs: Any) -> None:
        if self._training:
            self._training.has_saved = True

    def on_train_end(self, args: Any, state: Any, control: Any, **kwargs: Any) -> None:
        self._is_unattached = False


class _OwnCheckpoint(str):
    """A path from `WallabyCallback.checkpoint`. A script may pass it to another training than it was meant for."""


def _progress(state: Any) -> dict[str, Any]:
    if "WALLABY_RESUMES" not in os.environ:
        return {}
    tokens = getattr(state, "num_input_tokens_seen", 0)
    return {
        "step": state.global_step,
        "epoch": state.epoch,
        **({"num_input_tokens_seen": tokens} if tokens else {}),
    }


@functools.cache
def _wrap_train() -> None:
    """A trainer tells its callbacks neither of itself nor of `train` before it has loaded a checkpoint."""
    train = _transformers.Trainer.train

    @functools.wraps(train)
    def wrapped(self: Any, resume_from_checkpoint: Any = None, *arguments: Any, **named: Any) -> Any:
        callback = next((it for it in self.callback_handler.callbacks if isinstance(it, WallabyCallback)), None)
        if not callback or not places.in_trial():
            return train(self, resume_from_checkpoint, *arguments, **named)
        return _train(callback, self, resume_from_checkpoint, lambda path: train(self, path, *arguments, **named))

    _transformers.Trainer.train = wrapped


def _train(callback: WallabyCallback, trainer: Any, given: Any, train: Callable[[Any], Any]) -> Any:
    training = callback._training = Training(trainer)
    try:
        if given is True and not training.checkpoint and os.path.isdir(trainer.args.output_dir):
            # The user means the last checkpoint in the folder that they know.
            given = _transformers.trainer_utils.get_last_checkpoint(trainer.args.output_dir) or True
        given = None if isinstance(given, _OwnCheckpoint) else given
        training.start()
        preemption.announce_exact_resume()
        result = train(str(training.checkpoint) if training.checkpoint else given)
        training.place.update(has_ended=True)
        return result
    finally:
        training.close()
        callback._training = None
