"""Reports and resumes a Hugging Face `Trainer`:

callback = WallabyCallback()
Trainer(..., callbacks=[callback]).train(resume_from_checkpoint=callback.checkpoint)
"""

import importlib
import json
import os
import pathlib
import shutil
import signal
import sys
from typing import Any, Optional

from . import programs
from ._models import preemption

_TrainerCallback: Any = importlib.import_module("transformers").TrainerCallback

programs.send("announce", {})

_has_trained = False


class WallabyCallback(_TrainerCallback):  # type: ignore[misc]
    """Reports each evaluation during training with a checkpoint of the same step, and saves on SIGTERM.

    In a trial, `output_dir` becomes `wallaby.folder()`, so that concurrent trials do not overwrite each other.
    """

    def __init__(self) -> None:
        self._metrics: dict[str, Any] = {}
        self._is_training = self._is_leaving = self._has_finished = False
        self._handler: Any = None

    @property
    def checkpoint(self) -> Optional[str]:
        """The value for `resume_from_checkpoint`; None in a new trial."""
        saved = [it for it in _checkpoints() if _is_complete(it)]
        return str(saved[-1]) if saved else None

    def on_train_begin(self, args: Any, state: Any, control: Any, **kwargs: Any) -> None:
        global _has_trained
        if "WALLABY_REPORT" not in os.environ:
            return
        if args.eval_strategy == "no":
            raise ValueError('WallabyCallback reports evaluations: set eval_strategy="epoch" or "steps"')
        if args.save_strategy == "best":
            raise ValueError(
                'WallabyCallback saves at each evaluation: set save_strategy to "no" or eval_strategy'
            )
        if "WALLABY_EXACT_RESUME" in os.environ and getattr(args, "save_only_model", False):
            raise ValueError(
                "save_only_model=True would resume with a new optimizer and schedule: remove it, or model.resumes"
            )
        if (programs.context().epoch or self.checkpoint and not _has_trained) and state.global_step == 0:
            raise RuntimeError(
                "this trial resumes: call trainer.train(resume_from_checkpoint=callback.checkpoint)"
            )
        args.output_dir = str(programs.folder())
        # The folder may have had another path, and then the trainer forgets its best checkpoint.
        best = state.best_model_checkpoint or f"checkpoint-{getattr(state, 'best_global_step', None)}"
        if (path := programs.folder() / os.path.basename(best)).exists():
            state.best_model_checkpoint = str(path)
        self._is_training, self._first_step, _has_trained = True, state.global_step, True
        self._handler = preemption.listen(signal.getsignal(signal.SIGTERM))
        self._has_finished = False
        if _resumes() and state.global_step and self.checkpoint:
            args.eval_on_start = False
            self._has_finished = _restore_early_stopping(state) or state.global_step >= state.max_steps

    def on_step_begin(self, args: Any, state: Any, control: Any, **kwargs: Any) -> None:
        self._report(state)

    def on_pre_optimizer_step(self, args: Any, state: Any, control: Any, **kwargs: Any) -> None:
        """A resumed trainer takes one step even if it had finished. Without gradients, that changes nothing."""
        if self._has_finished:
            kwargs["model"].zero_grad(set_to_none=True)

    def on_step_end(self, args: Any, state: Any, control: Any, **kwargs: Any) -> None:
        # An epoch's evaluation comes after its last step, and a resumed trainer would skip it.
        if self._has_finished or state.epoch % 1:
            self._between_steps(args, control)

    def on_epoch_end(self, args: Any, state: Any, control: Any, **kwargs: Any) -> None:
        self._between_steps(args, control)

    def _between_steps(self, args: Any, control: Any) -> None:
        if self._has_finished:
            control.should_training_stop, control.should_evaluate, control.should_save = True, False, False
        elif self._is_training and not control.should_training_stop and preemption.is_requested(args.device):
            control.should_save = self._is_leaving = True

    def on_evaluate(self, args: Any, state: Any, control: Any, metrics: dict[str, Any], **kwargs: Any) -> None:
        if not self._is_training or state.global_step <= self._first_step:
            return
        if "WALLABY_RESUMES" in os.environ:
            self._metrics.update(step=state.global_step, epoch=state.epoch)
            if tokens := getattr(state, "num_input_tokens_seen", 0):
                self._metrics["num_input_tokens_seen"] = tokens
        self._metrics.update({name: value for name, value in metrics.items() if name != "epoch"})
        control.should_save |= os.environ.get("WALLABY_RESUMES") != "false" or args.save_strategy != "no"

    def on_save(self, args: Any, state: Any, control: Any, **kwargs: Any) -> None:
        if not self._is_training or not (self._metrics or _resumes()):
            return
        _await_ranks()
        if state.is_world_process_zero:
            kept = {f"checkpoint-{state.global_step}"}
            if args.load_best_model_at_end:
                kept.add(os.path.basename(state.best_model_checkpoint or ""))
            for other in _checkpoints():
                if other.name not in kept:
                    shutil.rmtree(other)
        if self._metrics:
            self._report(state)
        elif self._is_leaving or args.eval_strategy != "epoch" or state.epoch % 1:
            programs.checkpoint()
        if self._is_leaving:
            _await_ranks()
            raise SystemExit(143)

    def on_train_end(self, args: Any, state: Any, control: Any, **kwargs: Any) -> None:
        self._report(state)
        preemption.stop_listening(self._handler)
        self._is_training, self._handler = False, None

    def _report(self, state: Any) -> None:
        metrics, self._metrics = self._metrics, {}
        if metrics and state.is_world_process_zero:
            programs.report(metrics)


def _resumes() -> bool:
    return os.environ.get("WALLABY_RESUMES", "false") != "false"


def _await_ranks() -> None:
    if group := preemption.distributed():
        group.barrier()


def _restore_early_stopping(state: Any) -> bool:
    """The trainer saves the counter, but by default does not load it. Returns whether the patience had run out."""
    frame: Any = sys._getframe()
    # A callback is told of no other, so they are taken from the handler that is calling it.
    while frame and not hasattr(frame.f_locals.get("self"), "call_event"):
        frame = frame.f_back
    if not frame:
        programs.warn("with this version of Transformers, a resumed trial resets its early stopping counter")
    has_stopped = False
    for callback in frame.f_locals["self"].callbacks if frame else ():
        saved = state.stateful_callbacks.get(type(callback).__name__)
        if isinstance(saved, dict) and hasattr(callback, "early_stopping_patience_counter"):
            vars(callback).update(saved["attributes"])
            has_stopped |= callback.early_stopping_patience_counter >= callback.early_stopping_patience
    return has_stopped


def _is_complete(checkpoint: pathlib.Path) -> bool:
    """The trainer writes its state last."""
    try:
        return bool(json.loads((checkpoint / "trainer_state.json").read_text()))
    except (OSError, ValueError):
        return False


def _checkpoints() -> list[pathlib.Path]:
    return sorted(programs.folder().glob("checkpoint-[0-9]*"), key=lambda path: int(path.name.split("-")[1]))
