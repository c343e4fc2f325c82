"""Reports and resumes a Hugging Face `Trainer`:

callback = WallabyCallback()
Trainer(..., callbacks=[callback]).train(resume_from_checkpoint=callback.checkpoint)
"""

import importlib
import os
import pathlib
import shutil
from typing import Any, Optional

from . import programs

_TrainerCallback: Any = importlib.import_module("transformers").TrainerCallback

programs.send("announce", {})


class WallabyCallback(_TrainerCallback):  # type: ignore[misc]
    """Reports each evaluation during training as an epoch, with a checkpoint of the same step.

    In a trial, `output_dir` becomes `wallaby.folder()`, so that concurrent trials do not overwrite each other.
    """

    def __init__(self) -> None:
        self._metrics: dict[str, Any] = {}
        self._is_training = False

    @property
    def checkpoint(self) -> Optional[str]:
        """The value for `resume_from_checkpoint`; None in a new trial."""
        saved = _checkpoints()
        return str(saved[-1]) if saved else None

    def on_train_begin(self, args: Any, state: Any, control: Any, **kwargs: Any) -> None:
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
        if programs.context().epoch and state.global_step == 0:
            raise RuntimeError(
                "this trial resumes: call trainer.train(resume_from_checkpoint=callback.checkpoint)"
            )
        args.output_dir = str(programs.folder())
        if state.best_model_checkpoint:
            # The folder has another path in each process.
            state.best_model_checkpoint = str(programs.folder() / os.path.basename(state.best_model_checkpoint))
        self._is_training, self._first_step = True, state.global_step

    def on_evaluate(self, args: Any, state: Any, control: Any, metrics: dict[str, Any], **kwargs: Any) -> None:
        if self._is_training and state.global_step > self._first_step:
            self._metrics.update({name: value for name, value in metrics.items() if name != "epoch"})
            control.should_save = True

    def on_save(self, args: Any, state: Any, control: Any, **kwargs: Any) -> None:
        metrics, self._metrics = self._metrics, {}
        if metrics and state.is_world_process_zero:
            for older in _checkpoints()[:-1]:
                if not args.load_best_model_at_end or str(older) != state.best_model_checkpoint:
                    shutil.rmtree(older)
            programs.report(metrics)

    def on_train_end(self, args: Any, state: Any, control: Any, **kwargs: Any) -> None:
        self._is_training = False


def _checkpoints() -> list[pathlib.Path]:
    return sorted(programs.folder().glob("checkpoint-[0-9]*"), key=lambda path: int(path.name.split("-")[1]))
