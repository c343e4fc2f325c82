"""Lets a `LightningModule` hop: a single-device `Trainer` runs its steps, hooks and callbacks."""

import collections
import contextlib
import functools
import itertools
import math
import os
from collections.abc import Iterator
from typing import Any, Optional

from ._models import determinism, lightning_loop
from .models import TorchModel, batch_size, is_pair, mean_loss, own_callbacks

# The study decides when a trial ends, what is saved and which data is read.
_NOT_CALLED = {"on_train_end", "on_fit_end", "on_save_checkpoint", "on_load_checkpoint"}
_NOT_CALLED |= {"train_dataloader", "val_dataloader"}

_NO_BATCH: Any = object()


class LightningModel(TorchModel):
    """Base class for Lightning: implement `build` to set `self.net` to a `LightningModule`.

    Its optimizers and schedulers come from `configure_optimizers`. What `validation_step` logs becomes metrics.
    The attributes `accumulate_grad_batches`, `callbacks`, `gradient_clip_val` and `gradient_clip_algorithm` are
    passed to the `Trainer`.
    """

    gradient_clip_val: Optional[float] = None
    scheduler: Any
    _epoch: int
    _batch_index: int
    _global_step: int

    def step(self, x: Any, y: Any, weights: Any = None) -> Any:
        """Trains on a mini-batch and returns its loss. A batch that is no pair, such as a dict, is `x`."""
        batch = x if y is _NO_BATCH else (x, y) if weights is None else (x, y, weights)
        with self._in_trainer() as trainer:
            loss = self._loop.advance(batch)
            self._batch_index, self._global_step = self._batch_index + 1, trainer.global_step
        return loss

    def train(self, rows: Any) -> Optional[dict[str, float]]:
        """Trains for one pass over a partition and returns the mean training loss as `loss`."""
        loop, closes_epoch = self._loop, rows._closes_epoch
        if rows.epoch > self._epoch + 1:
            raise RuntimeError(
                "the module is an epoch behind: call super().end_epoch(epoch, metrics) in end_epoch"
            )
        self._set_training(True)
        with self._in_trainer() as trainer:
            if trainer.should_stop or loop.has_finished_epoch:
                return {}
            if not self._batch_index and not self._loop.has_begun_epoch:
                self._loop.has_begun_epoch = True
                loop.call("on_train_epoch_start")
        total, samples, first = 0.0, 0, self._batch_index
        batches = (it for it in self._batches(rows, True) if self._size_of(it))
        for batch, self._loop.is_next_last in _with_last(batches, closes_epoch):
            loss = self.step(*batch) if is_pair(batch) else self.step(batch, _NO_BATCH)
            if loss is not None:
                count = self._size_of(batch)
                total, samples = total + float(loss.detach()) * count, samples + count
            else:
                vars(self)["_trained_epoch"] = rows.epoch
            if trainer.should_stop or loop.has_finished_epoch:
                break
        self._end_partition(closes_epoch)
        return mean_loss(self, rows, total, samples) if samples or self._batch_index == first else {}

    def _end_partition(self, closes_epoch: bool) -> None:
        with self._in_trainer() as trainer:
            if closes_epoch and not self._loop.has_finished_epoch and not trainer.should_stop:
                self._loop.finish_without_batch()
                self._global_step = trainer.global_step
            if closes_epoch and self._framework_validates():
                self.net.on_validation_model_zero_grad()
            hooks = {"optimizer_zero_grad", "on_before_zero_grad"} & _overridden(self.net)
            reads_gradients = hooks or type(self).train is not LightningModel.train
            if self.net.automatic_optimization and not self._loop.is_accumulating and not reads_gradients:
                # The next step would clear them, so they need not hop.
                trainer.optimizers[0].zero_grad()
        self._remember_modes()

    def end_epoch(self, epoch: int, metrics: dict[str, float]) -> None:
        """Calls the hooks for the end of an epoch, and steps schedulers. An override must call this."""
        self._set_training(True)
        with self._in_trainer() as trainer:
            if not trainer.should_stop:
                self._loop.end_epoch(metrics)
            if trainer.should_stop:
                determinism.warn(determinism.STOPPED)
        self._remember_modes()
        self._epoch, self._batch_index, self._loop.has_begun_epoch = epoch, 0, False

    def scores(self, rows: Any) -> Any:
        """What `forward` returns for each row."""
        with self._validating() if hasattr(self, "_loop") else contextlib.nullcontext():
            return super().scores(rows)

    @contextlib.contextmanager
    def _in_trainer(self) -> Iterator[Any]:
        with self._loop.at(self._epoch, self._batch_index, self._global_step):
            yield self._loop.trainer

    def _other_batch(self, batch: Any) -> Any:
        return batch

    def _size_of(self, batch: Any) -> int:
        return batch_size(batch) if is_pair(batch) else self._loop.size_of(batch)

    def _complete_build(self, data: dict[str, Any]) -> None:
        import torch

        if self._precision() == "float16":
            raise ValueError('LightningModel has no loss scaling: set mixed_precision to "bf16"')
        self._epoch, self._batch_index, self._global_step = 0, 0, 0
        self._log = _Log()
        settings = {"max_epochs": data.get("epochs", -1), "gradient_clip_val": self.gradient_clip_val}
        first = next(self.net.parameters(), None)
        settings["device"] = torch.device(self.device) if first is None else first.device
        settings["accumulate_grad_batches"] = getattr(self, "accumulate_grad_batches", 1)
        settings["gradient_clip_algorithm"] = getattr(self, "gradient_clip_algorithm", None)
        settings["callbacks"] = own_callbacks(self) or []
        self._loop = lightning_loop.Loop(self.net, settings, functools.partial(self._count_steps, data))
        trainer = self._loop.trainer
        trainer.precision_plugin.forward_context = self._autocast
        self._built_in_eval_mode = frozenset(self._modules_in_eval_mode())
        self.optimizer = trainer.optimizers[0]
        if trainer.lr_scheduler_configs:
            self.scheduler = trainer.lr_scheduler_configs[0].scheduler
        callback = self._loop.package.Callback
        for owner in (self.net, *trainer.callbacks):
            hooks = _overridden(owner) if owner is self.net else lightning_loop.overridden(owner, callback)
            if (names := sorted(hooks & _NOT_CALLED)) and "WALLABY_SOCKET" in os.environ:
                determinism.warn(
                    f"{type(owner).__name__} has {', '.join(names)}, which LightningModel does not call: the "
                    "study provides the data, saves the model and ends the trial"
                )

    def _count_steps(self, data: dict[str, Any]) -> int:
        """An upper bound, since partitions differ in size and batches do not span them."""
        rows, partitions = data.get("rows"), data.get("partitions")
        if not rows or not partitions or type(self).loader is not TorchModel.loader:
            raise ValueError("the number of steps is unknown with your own loader: pass it to the module")
        size = int(self.config.get("batch_size", 32))
        batches = data.get("partitions_per_epoch", partitions) * math.ceil(math.ceil(rows / partitions) / size)
        return int(data["epochs"] * math.ceil(batches / self.net.trainer.accumulate_grad_batches))

    def _keeps_mode(self, name: str, part: Any) -> bool:
        return part is self.net or super()._keeps_mode(name, part)

    def _modules_in_eval_mode(self) -> list[str]:
        return [name for name, module in self.net.named_modules() if not module.training]

    def _remember_modes(self) -> None:
        """The checkpoint has them only if they differ from those after `build`."""
        names = vars(self)["_in_eval_mode"] = self._modules_in_eval_mode()
        if set(names) == self._built_in_eval_mode:
            del vars(self)["_in_eval_mode"]

    def _set_training(self, training: bool) -> None:
        """A `Trainer` trains each submodule in the mode that the module has left it in."""
        super()._set_training(training)
        if training:
            in_eval_mode = set(vars(self).get("_in_eval_mode", self._built_in_eval_mode))
            for name, module in self.net.named_modules():
                module.training = name not in in_eval_mode

    def _has_scores(self) -> bool:
        return "forward" in _overridden(self.net)

    def _framework_validates(self) -> bool:
        return "validation_step" in _overridden(self.net)

    @contextlib.contextmanager
    def _validating(self) -> Iterator[None]:
        """Its hooks may swap averaged weights in."""
        with self._in_trainer() as trainer, contextlib.ExitStack() as undo:
            for owner, name in itertools.product((self.net, *trainer.callbacks), ("log", "log_dict")):
                own = vars(owner)
                undo.callback(*((own.__setitem__, name, own[name]) if name in own else (own.pop, name)))
                own[name] = getattr(self._log, name)
            trainer.validating = True
            undo.callback(setattr, trainer, "training", True)
            self._set_training(False)
            self.net.on_validation_model_eval()
            self._loop.call("on_validation_start")
            yield
            self._loop.call("on_validation_end")

    def _framework_metrics(self, rows: Any) -> dict[str, float]:
        """What validation logs."""
        import torch

        if not self._framework_validates():
            return {}
        self._log.open()
        loop = self._loop
        with torch.no_grad(), self._autocast(), self._validating():
            loop.call("on_validation_epoch_start")
            for index, batch in enumerate(map(loop.transferred, self._batches(rows, False))):
                self._log.batch_size = self._size_of(batch)
                loop.call("on_validation_batch_start", batch, index)
                loop.call("on_validation_batch_end", _call(self.net.validation_step, batch, index), batch, index)
            loop.call("on_validation_epoch_end")
            metrics = self._log.close()
            loop.set_metrics(metrics)
        return {**({"loss": metrics["val_loss"]} if "val_loss" in metrics else {}), **metrics}


class _Log:
    """Stands in for `self.log` during validation."""

    def __init__(self) -> None:
        self.is_open, self.batch_size = False, 1
        self._values: dict[str, list[tuple[float, int]]] = collections.defaultdict(list)
        self._reductions: dict[str, Any] = {}
        self._torchmetrics: dict[str, Any] = {}

    def open(self) -> None:
        self.is_open, self._values, self._torchmetrics = True, collections.defaultdict(list), {}

    def log(self, name: str, value: Any, *_: Any, **options: Any) -> None:
        if self.is_open and hasattr(value, "compute"):
            self._torchmetrics[name] = value
        elif self.is_open:
            self._values[name].append((float(value), options.get("batch_size") or self.batch_size))
            self._reductions[name] = options.get("reduce_fx", "mean")

    def log_dict(self, dictionary: Any, *_: Any, **options: Any) -> None:
        for name, value in dictionary.items():
            self.log(name, value, **options)

    def close(self) -> dict[str, float]:
        self.is_open = False
        metrics = {name: float(metric.compute()) for name, metric in self._torchmetrics.items()}
        for metric in self._torchmetrics.values():
            metric.reset()
        for name, logged in self._values.items():
            values, sizes = zip(*logged)
            mean = sum(value * size for value, size in logged) / sum(sizes)
            reductions = {"mean": mean, "avg": mean, "sum": sum(values), "max": max(values), "min": min(values)}
            reduction = getattr(self._reductions[name], "__name__", self._reductions[name])
            if reduction not in reductions:
                raise ValueError(f"{name} has reduce_fx={reduction!r}, expected mean, sum, max or min")
            metrics[name] = reductions[reduction]
        return metrics


def _call(step: Any, batch: Any, index: int) -> Any:
    import inspect

    return step(batch, index) if len(inspect.signature(step).parameters) > 1 else step(batch)


def _overridden(module: Any) -> set[str]:
    return lightning_loop.overridden(module, lightning_loop.base_class(module))


def _with_last(batches: Iterator[Any], closes_epoch: bool) -> Iterator[tuple[Any, bool]]:
    """Each batch, and whether it ends the epoch. Only the last partition reads ahead for that."""
    if not closes_epoch:
        yield from zip(batches, itertools.repeat(False))
        return
    following = next(batches, _NO_BATCH)
    while following is not _NO_BATCH:
        batch, following = following, next(batches, _NO_BATCH)
        yield batch, following is _NO_BATCH
