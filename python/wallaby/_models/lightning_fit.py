"""Saves, reports and resumes a Lightning fit between two steps.

Lightning's hooks all run within a step or an epoch, before a plateau scheduler is updated, and a resumed epoch
gets other batches. So this wraps the methods of its loops instead.
"""

import contextlib
import copy
import functools
import os
import sys
from collections.abc import Iterator
from typing import Any, Callable, Optional

from .. import programs
from . import lightning_metrics, places, preemption
from .attributes import Attributes
from .generators import Generators
from .lightning_files import Files
from .passes import Passes, has_running_workers

CHECKPOINT = "lightning.ckpt"
#: Exists only if `on_train_end` has changed the weights, as weight averaging does.
_FINAL_WEIGHTS = "lightning-final.pt"

_WRAPPED = {
    "_begin_epoch": ("_loop", "on_advance_start"),
    "_end_epoch": ("_loop", "on_advance_end"),
    "_end_training": ("_loop", "on_run_end"),
    "_reset_batches": ("_batches", "reset"),
    "_begin_batches": ("_batches", "on_run_start"),
    "_end_batch": ("_batches", "on_advance_end"),
}


def is_supported(trainer: Any) -> bool:
    loops = {"_loop": trainer.fit_loop, "_batches": trainer.fit_loop.epoch_loop}
    needed = [*_WRAPPED.values(), ("_loop", "on_iteration_done"), ("_batches", "_should_accumulate")]
    return all(hasattr(loops[loop], name) for loop, name in needed)


class Fit:
    """One call of `Trainer.fit`. `resumed` is the `state` that its checkpoint was saved with.

    A checkpoint of an earlier release has only some of the keys.
    """

    def __init__(self, trainer: Any, place: places.Place, files: Files, resumed: Optional[dict[str, Any]]):
        if resumed and resumed.get("fit", 1) != 1:
            raise RuntimeError("an earlier release saved only the last of this trial's fits, so it cannot resume")
        self._trainer, self._place, self._files, self._resumed = trainer, place, files, resumed
        self._loop, self._batches = trainer.fit_loop, trainer.fit_loop.epoch_loop
        self._device = trainer.strategy.root_device
        self._loop.setup_data()
        loaders, module = _loaders(self._loop), trainer.lightning_module
        owners = [trainer.datamodule, *trainer.callbacks]
        self._generators = Generators(self._device, [*loaders, *_given_val_loaders(trainer)], [module, *owners])
        self._reloads = trainer.reload_dataloaders_every_n_epochs
        datasets = [] if self._reloads else [getattr(it, "dataset", None) for it in loaders]
        self._attributes = Attributes(module, [*owners, *datasets])
        self._passes = Passes(loaders, self._generators, self._device)
        self._loaders_resume = all(hasattr(it, "load_state_dict") for it in loaders)
        self._epoch_start: dict[str, Any] = {}
        #: The generators when this epoch's iterator was created; None if the set-up has created it.
        self._pass_start: Optional[bytes] = None
        self._before_fetch: dict[str, Any] = {}
        self._can_save = True
        self.is_validated = bool(resumed and resumed["is_validated"])
        #: Set while it saves.
        self.state: Optional[dict[str, Any]] = None
        # A budget that counts the trainer's epochs would be spent early by more reports.
        counts_epochs = 1 < float(os.environ.get("WALLABY_BUDGET") or 0) <= (trainer.max_epochs or 0)
        self._reports_within_epochs = "WALLABY_PROGRESS" in os.environ or not counts_epochs

    def run(self, run: Callable[[], None]) -> None:
        """Takes the place of the fit loop's `run`."""
        for own, (loop, name) in _WRAPPED.items():
            owner = getattr(self, loop)
            setattr(owner, name, functools.partial(getattr(self, own), getattr(owner, name)))
        try:
            if self._resumed:
                self._resume(run, self._resumed)
            else:
                run()
        finally:
            for loop, name in _WRAPPED.values():
                vars(getattr(self, loop)).pop(name, None)

    def _resume(self, run: Callable[[], None], resumed: dict[str, Any]) -> None:
        self._trainer.should_stop = resumed["should_stop"]
        for owner in (self._loop, self._batches, self._batches.val_loop):
            owner.on_iteration_done()
        lightning_metrics.restore_latest(self._trainer, self._saved().get("metrics", {}))
        end = self._place.record.get("end")
        if not self._loop.skip:
            self._place.update(has_ended=False, end=None)
            run()
        elif end and end["step"] == self._trainer.global_step:
            self._restore_end(end)
        else:
            # Lightning would skip `on_train_end`, which has not run yet.
            self._loop.on_run_start()
            self._restore(self._saved())
            self._loop.on_run_end()

    def _saved(self) -> dict[str, Any]:
        saved: dict[str, Any] = preemption.of_this_rank(self._resumed["generators"]) if self._resumed else {}
        return saved

    def _snapshot(self) -> dict[str, Any]:
        return {"now": self._generators.dumps(), "attributes": self._attributes.dumps()}

    def _restore(self, snapshot: dict[str, Any], warns: bool = True) -> None:
        self._generators.loads(snapshot["now"])
        if "attributes" in snapshot:
            self._attributes.loads(snapshot["attributes"], warns)
        for name, parameter in self._trainer.lightning_module.named_parameters():
            if name in snapshot.get("gradients", {}):
                parameter.grad = snapshot["gradients"][name].to(parameter.device)
        if "running" in snapshot:
            lightning_metrics.restore_running(self._trainer, snapshot["running"])

    def _begin_epoch(self, begin: Callable[[], None]) -> None:
        saved = self._saved()
        if self._resumed:
            self._restore_loaders(self._resumed, saved)
        if self._resumed and not self._resumed["is_within_epoch"]:
            self._restore(saved)
            self._resumed = None
        if self._resumed:
            self._restore(saved.get("epoch_start") or {"now": saved["at_epoch_start"]}, warns=False)
        self._epoch_start = {**self._snapshot(), "reloaded": self._loop._last_train_dl_reload_epoch}
        with self._again() if self._resumed else contextlib.nullcontext():
            begin()

    def _restore_loaders(self, resumed: dict[str, Any], saved: dict[str, Any]) -> None:
        trainer, validation = self._trainer, self._batches.val_loop
        if any(running := saved.get("val_workers", [])):
            trainer.validating = True
            with self._generators.isolated():
                validation.setup_data()
            trainer.training = True
            self._passes.restart_workers(it for it, is_running in zip(_loaders(validation), running) if is_running)
        if self._loaders_resume and not self._loop._combined_loader_states_to_load:
            self._passes.history = saved.get("passes")
        elif not self._reloads:
            self._passes.replay(saved.get("passes"), self._start_pass)
        elif "reloaded" in saved:
            start = saved["epoch_start"] if resumed["is_within_epoch"] else saved
            self._loop._last_train_dl_reload_epoch = start["reloaded"]
            validation._last_val_dl_reload_epoch = saved["val_reloaded"]
        if self._reloads > 1 or self._reloads and self._passes.stateful:
            programs.warn(
                f"with reload_dataloaders_every_n_epochs={self._reloads}, a resumed trial builds its loaders at "
                "another time than an uninterrupted one, and may get other batches"
            )

    def _start_pass(self, epoch: int, is_new: bool) -> Iterator[Any]:
        for loader in _loaders(self._loop):
            batch_sampler = getattr(loader, "batch_sampler", None)
            for sampler in (getattr(loader, "sampler", None), getattr(batch_sampler, "sampler", None)):
                getattr(sampler, "set_epoch", int)(epoch)
        if is_new:
            iter(self._loop._data_fetcher)
        return _batches_of(self._loop._data_fetcher)

    @contextlib.contextmanager
    def _again(self) -> Iterator[None]:
        """An epoch's first hooks set up what is not saved, but must not advance what is."""
        owners = [self._loop.epoch_progress, *(it.scheduler for it in self._trainer.lr_scheduler_configs)]
        states = [copy.deepcopy(it.state_dict()) for it in owners]
        groups = [(group, dict(group)) for it in self._trainer.optimizers for group in it.param_groups]
        weights = _checksums(self._trainer.lightning_module)
        yield
        if _checksums(self._trainer.lightning_module) != weights:
            programs.warn(
                "on_train_epoch_start changes the model, and runs twice in an epoch that a trial resumes within: "
                "make that change in on_train_epoch_end"
            )
        for owner, state in zip(owners, states):
            owner.load_state_dict(state)
        for group, settings in groups:
            group.update(settings)

    def _reset_batches(self, reset: Callable[[], None]) -> None:
        if not self._resumed:
            reset()

    def _begin_batches(self, begin: Callable[[Any], None], fetcher: Any) -> None:
        saved, iterator, before = self._saved(), fetcher.combined_loader._iterator, self._generators.capture()
        # With this, Lightning keeps the iterator from its set-up, whose state it may have restored.
        if saved:
            self._batches._restarting = self._loaders_resume or saved.get("pass_start", b"") is None
        begin(fetcher)
        is_new = fetcher.combined_loader._iterator is not iterator
        self._pass_start = self._generators.dumps(before) if is_new else None
        if saved:
            self._batches._restarting = False
            done = 0 if self._loaders_resume else self._batches.batch_progress.current.ready
            fetcher.fetched -= done
            self._passes.skip(_batches_of(fetcher), done, saved.get("before_fetch"))
            self._restore(saved)
            self._resumed = None
        self._before_fetch = self._generators.capture()

    def _end_batch(self, end: Callable[[Any], None], fetcher: Any) -> None:
        end(fetcher)
        if not self._batches.done:
            self._between_steps(self.is_validated and self._reports_within_epochs, is_within_epoch=True)
        self._before_fetch = self._generators.capture()

    def _end_epoch(self, end: Callable[[], None]) -> None:
        if not self._reloads:
            self._passes.add((self._trainer.current_epoch, self._pass_start, self._batches.batch_idx + 1))
        end()
        # Without a new validation, `callback_metrics` still holds the last one's values.
        self._between_steps(self.is_validated or not self._trainer.enable_validation, is_within_epoch=False)

    def _between_steps(self, reports: bool, is_within_epoch: bool) -> None:
        # Accumulated gradients are in no checkpoint.
        can_save = not (is_within_epoch and self._batches._should_accumulate())
        is_last = not is_within_epoch and self._is_done()
        is_leaving = can_save and not is_last and preemption.is_requested(self._device)
        self.is_validated &= not reports
        # Reading them may synchronise the ranks.
        metrics = {**self._progress(is_within_epoch), **self._trainer.callback_metrics} if reports else None
        if can_save and (reports or is_leaving or is_last and preemption.resumes()):
            self._save(is_within_epoch)
        if metrics:
            programs.report(metrics)
        elif is_leaving:
            programs.checkpoint()
        if is_leaving:
            self._trainer.strategy.barrier()
            raise SystemExit(143)

    def _is_done(self) -> bool:
        """The loop's `done`, without its message."""
        trainer = self._trainer
        limits = [(trainer.global_step, trainer.max_steps), (trainer.current_epoch, trainer.max_epochs)]
        has_reached = any(limit not in (None, -1) and count >= limit for count, limit in limits)
        return has_reached or bool(trainer.should_stop and self._loop._can_stop_early)

    def _progress(self, is_within_epoch: bool) -> dict[str, float]:
        trainer, batches = self._trainer, self._batches.batch_progress
        whole = trainer.current_epoch - (not is_within_epoch)
        part = 1 if batches.is_last_batch else batches.current.ready / trainer.num_training_batches
        return {"step": trainer.global_step, **({"epoch": whole + part} if part else {}), **self._place.column()}

    def _save(self, is_within_epoch: bool) -> None:
        if not self._can_save:
            return
        self.state = {
            "is_within_epoch": is_within_epoch,
            "is_validated": self.is_validated,
            "should_stop": self._trainer.should_stop,
            # The state of each rank, under its released name.
            "generators": preemption.from_all_ranks(self._state_of_rank(is_within_epoch)),
            "files": self._files.save() if preemption.resumes() else {},
        }
        try:
            self._trainer.save_checkpoint(str(self._place.path / CHECKPOINT), weights_only=False)
            self._files.remove_old_copies()
        except Exception as error:
            # The user's run may never save this model. With several ranks, the others wait at a barrier.
            if isinstance(error, OSError) or self._trainer.world_size > 1:
                raise
            self._can_save = False
            programs.warn(f"the fit cannot be saved, so an interrupted trial starts over: {error}")
        self.state = None

    def _state_of_rank(self, is_within_epoch: bool) -> dict[str, Any]:
        if not preemption.resumes():
            return {"now": self._generators.dumps(), "at_epoch_start": self._epoch_start["now"]}
        state = {
            **self._snapshot(),
            "metrics": lightning_metrics.latest(self._trainer),
            "running": lightning_metrics.running(self._trainer),
            "passes": self._passes.history,
            "val_workers": [has_running_workers(it) for it in _loaders(self._batches.val_loop)],
            "reloaded": self._loop._last_train_dl_reload_epoch,
            "val_reloaded": self._batches.val_loop._last_val_dl_reload_epoch,
        }
        # With manual optimization, any step may leave gradients for the next.
        if not self._trainer.lightning_module.automatic_optimization:
            parameters = self._trainer.lightning_module.named_parameters()
            state.update(gradients={name: it.grad.cpu() for name, it in parameters if it.grad is not None})
        if is_within_epoch:
            state.update(epoch_start=self._epoch_start, pass_start=self._pass_start)
            state.update(before_fetch=self._generators.dumps(self._before_fetch))
        return state

    def _end_training(self, end: Callable[[], None]) -> None:
        """Records how the fit ended. The checkpoint stays as it is, for a trial that later trains longer."""
        if not preemption.resumes() or not self._can_save:
            return end()
        module = self._trainer.lightning_module
        before = _checksums(module)
        end()
        has_weights = preemption.on_any_rank(_checksums(module) != before, self._device)
        weights = module.state_dict() if has_weights else None
        if weights and self._place.is_writer:
            sys.modules["torch"].save(weights, self._place.path / _FINAL_WEIGHTS)
        ranks = preemption.from_all_ranks({**self._snapshot(), "metrics": lightning_metrics.latest(self._trainer)})
        record = {"step": self._trainer.global_step, "has_weights": has_weights, "ranks": places.pack(ranks)}
        self._place.update(has_ended=True, end=record)
        if preemption.is_requested(self._device):
            programs.checkpoint()
            self._trainer.strategy.barrier()
            raise SystemExit(143)

    def _restore_end(self, end: dict[str, Any]) -> None:
        if end["has_weights"]:
            weights = sys.modules["torch"].load(self._place.path / _FINAL_WEIGHTS, "cpu", weights_only=False)
            self._trainer.lightning_module.load_state_dict(weights, strict=False)
        saved = preemption.of_this_rank(places.unpack(end["ranks"]))
        self._restore(saved)
        lightning_metrics.restore_latest(self._trainer, saved["metrics"])


def flattened(loaders: Any) -> list[Any]:
    loaders = getattr(loaders, "flattened", loaders)
    loaders = list(loaders.values()) if isinstance(loaders, dict) else loaders
    return (
        [it for inner in loaders for it in flattened(inner)] if isinstance(loaders, (list, tuple)) else [loaders]
    )


def _loaders(loop: Any) -> list[Any]:
    return list(loop._combined_loader.flattened) if loop._combined_loader is not None else []


def _given_val_loaders(trainer: Any) -> list[Any]:
    """Those that exist before the first validation: built by the sanity check, or passed to `fit`."""
    validation = trainer.fit_loop.epoch_loop.val_loop
    return _loaders(validation) or flattened(validation._data_source.instance)


def _batches_of(fetcher: Any) -> Iterator[Any]:
    batches: Iterator[Any] = getattr(fetcher, "iterator_wrapper", fetcher)
    return batches


def _checksums(module: Any) -> list[str]:
    """Two sums of each tensor of this rank, which any real change of the weights alters."""
    tensors = (it.detach() for it in [*module.parameters(), *module.buffers()] if not _is_lazy(it))
    local = (getattr(it, "_local_tensor", it) for it in tensors)
    return [repr((it.sum().item(), (it * it).sum().item())) for it in map(_widened, local)]


def _is_lazy(tensor: Any) -> bool:
    return bool(sys.modules["torch"].nn.parameter.is_lazy(tensor) or tensor.is_meta)


def _widened(tensor: Any) -> Any:
    tensor = tensor.dequantize() if tensor.is_quantized else tensor
    return tensor if tensor.element_size() >= 4 else tensor.float()
