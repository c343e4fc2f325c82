"""Saves, reports and resumes one call of a Transformers trainer's `train`.

The trainer's hooks run before it has chosen its best model and saved, and asking it to save would change which
checkpoints it keeps. So this wraps its methods, and acts once it has done all that belongs to a step.
"""

import functools
import inspect
import math
import os
import pathlib
import signal
from typing import Any, Callable, Optional

from .. import programs
from . import digests, places, preemption, transformers_batches
from . import transformers_checkpoints as checkpoints
from .attributes import Attributes
from .generators import Generators
from .passes import Passes, has_running_workers
from .transformers_batches import Batches

#: The trainer's sums behind `loss` and `train_loss`, which its checkpoints lack.
_LOSS_SUMS = ("_total_loss_scalar", "_globalstep_last_logged", "_initial_global_step")
_COUNTER = "early_stopping_patience_counter"


class Training:
    def __init__(self, trainer: Any):
        self._trainer, self._args = trainer, trainer.args
        self.place = places.claim(_identity(trainer), trainer.is_world_process_zero(), _from_first_rank)
        #: What it resumes from, and the position there. A stored checkpoint may have no position.
        self.checkpoint, self._position = checkpoints.newest(self.place)
        self._follows_batches = transformers_batches.is_supported(trainer)
        self._wrapped: list[tuple[Any, str, Any]] = []
        self._handler: Any = None
        self._eval_on_start = getattr(self._args, "eval_on_start", False)
        self._batches: Optional[Batches] = None
        #: The epoch and the number of batches to resume after, until that is done.
        self._resumes_at: Optional[tuple[int, int]] = None
        #: The newest checkpoint, while it holds the trainer's present state.
        self._current: Optional[pathlib.Path] = None
        self._can_save = True
        self._steps_per_epoch = 0
        #: Whether the training has stopped within an epoch, where it would continue with more steps.
        self._is_cut_short = False
        self._load_rng_state = trainer._load_rng_state
        #: Whether the trainer has just saved a checkpoint of the user's.
        self.has_saved = False
        #: Whether it had stopped before the restart.
        self.has_finished = False
        #: Whether the trainer has called `on_epoch_end` since its last step.
        self._is_epoch_end = False
        #: The evaluations since the last report; None before the first epoch.
        self.metrics: Optional[dict[str, Any]] = None

    def start(self) -> None:
        trainer, args = self._trainer, self._args
        args.output_dir = _from_first_rank(str(checkpoints.output_dir(self.place, args.output_dir)))
        os.makedirs(args.output_dir, exist_ok=True)
        if self.place.record.get("position") and not self.checkpoint:
            programs.warn("a training starts over after an interruption, because its checkpoints were deleted")
        self.place.update(output_dir=places.relative(args.output_dir))
        self._wrap(trainer, "_maybe_log_save_evaluate", self._end_step)
        self._wrap(trainer.callback_handler, "on_train_begin", self._begin)
        if self._follows_batches:
            self._wrap(trainer, "_init_training_state", self._locate)
            self._wrap(trainer, "_run_epoch", self._run_epoch)
        self._handler = preemption.listen(signal.getsignal(signal.SIGTERM))

    def close(self) -> None:
        for owner, name, own in reversed(self._wrapped):
            vars(owner).update({name: own}) if own else vars(owner).pop(name)
        if self._eval_on_start:
            self._args.eval_on_start = True
        preemption.stop_listening(self._handler)
        self.place.release()

    def _wrap(self, owner: Any, name: str, wrapper: Callable[..., Any]) -> None:
        self._wrapped.append((owner, name, vars(owner).get(name)))
        setattr(owner, name, functools.partial(wrapper, getattr(owner, name)))

    def _saved(self) -> dict[str, Any]:
        return preemption.of_this_rank(places.unpack(self._position["ranks"])) if self._position else {}

    def _has_stopped(self) -> bool:
        """A trial that had reached `max_steps` continues if it has more now."""
        state = self._trainer.state
        has_stopped_early = self._position["has_stopped_early"] if self._position else _is_out_of_patience(state)
        return bool(has_stopped_early or state.global_step >= state.max_steps)

    def _locate(self, initialize: Any, max_steps: int, steps_per_epoch: int, *rest: Any, **named: Any) -> Any:
        """Returns the epoch and the batch at which the trainer starts."""
        epoch, taken = initialize(max_steps, steps_per_epoch, *rest, **named)
        # Without a length, the trainer takes `max_steps` for the length of an epoch.
        is_unsized = self._trainer.state.num_train_epochs > max_steps
        self._steps_per_epoch = 0 if is_unsized else steps_per_epoch
        if not self.checkpoint:
            return epoch, taken
        position, self.has_finished = self._position, self._has_stopped()
        if self.has_finished and (not position or position["has_epoch_ended"]):
            epoch, taken = self._trainer.state.num_train_epochs, 0
        elif position and position["steps_per_epoch"] == self._steps_per_epoch and position["next"]:
            epoch, taken = position["next"]
            if taken and self._args.ignore_data_skip and not self.has_finished:
                programs.warn("with ignore_data_skip=True, a resumed trial repeats the batches of its last epoch")
                taken = 0
        self._resumes_at = epoch, taken
        return epoch, taken

    def _begin(self, begin: Callable[..., Any], *arguments: Any, **named: Any) -> Any:
        trainer, loader = self._trainer, self._trainer.callback_handler.train_dataloader
        if self.checkpoint:
            checkpoints.find_best(trainer, self.checkpoint)
        control = begin(*arguments, **named)
        owners = [trainer.data_collator, trainer.train_dataset, *trainer.callback_handler.callbacks]
        self._generators = Generators(self._args.device, [loader], [trainer.model, *owners])
        self._attributes = Attributes(trainer.model, owners)
        self._passes = Passes([loader], self._generators, self._args.device)
        if self.checkpoint:
            self._resume(self.checkpoint, loader)
            control.should_save = control.should_evaluate = control.should_log = False
        return control

    def _resume(self, checkpoint: pathlib.Path, loader: Any) -> None:
        trainer, saved = self._trainer, self._saved()
        self._args.eval_on_start, self._current, self.has_finished = False, checkpoint, self._has_stopped()
        _restore_callbacks(trainer)
        if "loss" in saved and hasattr(trainer, "_tr_loss"):
            trainer._tr_loss += saved["loss"]
            vars(trainer).update(saved["loss_sums"])
        if not self.has_finished:
            self.place.update(has_ended=False)
            self._restore_loaders(saved, loader)
            if not any(checkpoint.glob("scheduler*")):
                programs.warn(
                    "with save_only_model=True, this trial has resumed with a new optimizer and schedule"
                )
        if not self._resumes_at:
            return
        self._wrap(trainer, "get_resumed_dataloader", lambda _, loader, *rest, **named: loader)
        self._wrap(trainer, "_load_rng_state", lambda *arguments: None)
        if self.has_finished or not self._resumes_at[1]:
            self._restore()

    def _restore_loaders(self, saved: dict[str, Any], loader: Any) -> None:
        trainer = self._trainer
        keys = saved.get("eval_workers", [])
        self._passes.restart_workers(trainer.get_eval_dataloader(None if it == "eval" else it) for it in keys)
        if not self._follows_batches:
            programs.warn("with this version of Transformers, a resumed trial may get other batches")
            return
        if not saved and not self._steps_per_epoch:
            programs.warn("with an iterable data set, this trial may have resumed at another place in its data")
        self._passes.replay(saved.get("passes"), lambda epoch, _: transformers_batches.start_pass(loader, epoch))

    def _restore(self) -> None:
        self._load_rng_state(str(self.checkpoint))
        if saved := self._saved():
            self._generators.loads(saved["generators"])
            self._attributes.loads(saved["attributes"])

    def _run_epoch(self, run: Callable[..., Any], *arguments: Any, **named: Any) -> Any:
        given = inspect.signature(run).bind(*arguments, **named)
        batches = self._batches = Batches(
            given.arguments["train_dataloader"], given.arguments["epoch"], self._generators
        )
        taken, self._resumes_at = self._resumes_at[1] if self._resumes_at else 0, None
        if self.has_finished:
            # Only the end of the epoch is left, with its evaluation and save.
            batches.taken, given.arguments["train_dataloader"] = taken, []
            self._is_cut_short = not (self._steps_per_epoch and self._trainer.state.epoch % 1 == 0)
            self._trainer.control.should_training_stop = True
            return run(*given.args, **given.kwargs)
        if taken:
            batches.resume(taken, self._saved(), self._passes, self._restore)
        given.arguments["train_dataloader"] = batches
        return run(*given.args, **given.kwargs)

    def before_log_save_evaluate(self, control: Any, is_epoch_end: bool) -> None:
        self._is_epoch_end = is_epoch_end
        if self.has_finished and not self._follows_batches:
            control.should_training_stop, control.should_evaluate, control.should_save = True, False, False

    def _end_step(self, log_save_evaluate: Callable[..., Any], *arguments: Any, **named: Any) -> Any:
        """Runs after each step, and once more at the end of each epoch."""
        self.has_saved = False
        result = log_save_evaluate(*arguments, **named)
        if self.has_finished and not self._follows_batches:
            return result
        args, state, is_last = self._args, self._trainer.state, self._trainer.control.should_training_stop
        if self.metrics or not self._is_epoch_end:
            self._current = None
        if self.has_saved:
            self._current = pathlib.Path(args.output_dir, f"checkpoint-{state.global_step}")
        if not self._is_epoch_end:
            self._is_cut_short = is_last and not (self._steps_per_epoch and state.epoch % 1 == 0)
        elif self._batches is not None and not self._is_cut_short:
            self._batches.add_to(self._passes)
        self._save_and_report(is_last)
        return result

    def _is_usable(self, path: pathlib.Path) -> bool:
        """Whether a checkpoint of the user's can stand for one of ours."""
        args, best = self._args, self._trainer.state.best_model_checkpoint
        is_last = self._trainer.control.should_training_stop
        is_deleted_at_end = is_last and args.save_total_limit == 1 and best not in (None, str(path))
        is_lacking = preemption.resumes() and (args.save_only_model or is_deleted_at_end)
        return not preemption.on_any_rank(self.place.is_writer and (is_lacking or not path.is_dir()), args.device)

    def _save_and_report(self, is_last: bool) -> None:
        args, state = self._args, self._trainer.state
        # On its own, a trainer that resumes after an epoch's last step skips that epoch's evaluation.
        can_leave = not is_last and bool(self._follows_batches or self._is_epoch_end or state.epoch % 1)
        is_leaving = can_leave and preemption.is_requested(args.device)
        is_for_resuming = preemption.resumes() and (is_leaving or self.has_saved or is_last and self._is_epoch_end)
        # The files that the study keeps must hold the model that was scored.
        is_for_report = self.metrics and (places.may_resume() or args.save_strategy != "no")
        if self._can_save and (is_for_resuming or is_for_report):
            self._save()
        if self.metrics:
            self._report()
        elif is_for_resuming and can_leave:
            programs.checkpoint()
        if is_leaving:
            preemption.await_ranks()
            raise SystemExit(143)

    def _save(self) -> None:
        trainer = self._trainer
        is_users = self._current and self._current.parent != self.place.path / checkpoints.OWN
        if self._current and is_users and not self._is_usable(self._current):
            self._current = None
        self._current = self._current or checkpoints.save_own(trainer, self.place)
        if not self._current:
            self._can_save = False
            return
        if preemption.resumes():
            self.place.update(position=self._position_now(self._current))
        preemption.await_ranks()
        checkpoints.remove_own(self.place, but=self._current)

    def _position_now(self, checkpoint: pathlib.Path) -> dict[str, Any]:
        trainer, state, batches = self._trainer, self._trainer.state, self._batches
        is_within_epoch = not self._is_epoch_end or self._is_cut_short
        eval_loaders = getattr(trainer, "_eval_dataloaders", {})
        saved = {
            **(batches.state() if batches is not None and is_within_epoch else {}),
            "generators": self._generators.dumps(),
            "attributes": self._attributes.dumps(),
            "passes": self._passes.history,
            "eval_workers": [name for name, it in eval_loaders.items() if has_running_workers(it)],
            "loss": float(getattr(trainer, "_tr_loss", 0)),
            "loss_sums": {name: getattr(trainer, name) for name in _LOSS_SUMS if hasattr(trainer, name)},
        }
        return {
            "checkpoint": places.relative(checkpoint),
            "next": batches.next_position(is_within_epoch) if batches is not None else None,
            "steps_per_epoch": self._steps_per_epoch,
            "has_epoch_ended": self._is_epoch_end,
            "has_stopped_early": trainer.control.should_training_stop and state.global_step < state.max_steps,
            "ranks": places.pack(preemption.from_all_ranks(saved)),
        }

    def _report(self) -> None:
        metrics, self.metrics = self.metrics, {}
        if metrics and self.place.is_writer:
            programs.report({**metrics, **self.place.column()})


def _identity(trainer: Any) -> places.Identity:
    labels = map(digests.digest, [type(trainer.model).__name__, _label(trainer.args.output_dir)])
    return places.Identity(digests.of_data(trainer.train_dataset), list(filter(None, labels)))


def _label(output_dir: str) -> str:
    return places.relative(output_dir) if places.is_in_folder(output_dir) else str(output_dir)


def _from_first_rank(value: Any) -> Any:
    return preemption.from_all_ranks(value)[0]


def _early_stopping_states(state: Any) -> list[dict[str, Any]]:
    saved = getattr(state, "stateful_callbacks", {}).values()
    return [it for it in saved if isinstance(it, dict) and _COUNTER in it.get("attributes", {})]


def _is_out_of_patience(state: Any) -> bool:
    saved = _early_stopping_states(state)
    return any(it["attributes"][_COUNTER] >= it["args"].get("early_stopping_patience", math.inf) for it in saved)


def _restore_callbacks(trainer: Any) -> None:
    """The trainer saves states such as the early stopping counter, but by default does not load them."""
    for callback in trainer.callback_handler.callbacks:
        saved = getattr(trainer.state, "stateful_callbacks", {}).get(type(callback).__name__)
        if isinstance(saved, dict):
            vars(callback).update(saved.get("attributes", {}))
