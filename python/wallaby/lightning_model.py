"""Lets a `LightningModule` hop: runs its steps and hooks as a single-device `Trainer` does."""

import collections
import math
from typing import Any, Optional

from ._models import checkpoint, determinism
from .models import TorchModel, batch_size

# A module that overrides any other hook of Lightning's is refused, since it would train differently here.
_CALLED = (
    "forward training_step validation_step configure_optimizers on_train_epoch_start on_train_epoch_end "
    "on_train_batch_start on_train_batch_end on_before_zero_grad on_before_backward on_after_backward "
    "on_before_optimizer_step on_validation_epoch_start on_validation_epoch_end"
).split()
_NOT_FOR_TRAINING = ("_", "test_", "predict_", "on_test_", "on_predict_", "prepare_data", "to_")


class LightningModel(TorchModel):
    """Base class for Lightning: implement `build` to set `self.net` to a `LightningModule`.

    Its optimizer and scheduler come from `configure_optimizers`. What `validation_step` logs becomes metrics. Set
    `gradient_clip_val` to clip the gradient's norm.
    """

    gradient_clip_val: Optional[float] = None
    scheduler: Any
    _epoch: int
    _batch_index: int
    _global_step: int

    def step(self, x: Any, y: Any, weights: Any = None) -> Any:
        """Takes one optimizer step on a mini-batch and returns its loss."""
        import torch

        batch, index, net = (x, y) if weights is None else (x, y, weights), self._batch_index, self.net
        net.on_train_batch_start(batch, index)
        with self._autocast():
            output = _call(net.training_step, batch, index)
        loss = output["loss"] if isinstance(output, dict) else output
        if loss is None:
            raise TypeError("training_step returned None, expected the loss")
        net.on_before_zero_grad(self.optimizer)
        self.optimizer.zero_grad()
        net.on_before_backward(loss)
        loss.backward()
        net.on_after_backward()
        net.on_before_optimizer_step(self.optimizer)
        if self.gradient_clip_val:
            torch.nn.utils.clip_grad_norm_(net.parameters(), self.gradient_clip_val)
        self.optimizer.step()
        self._batch_index, self._global_step = index + 1, self._global_step + 1
        self._step_scheduler("step", self._batch_index, {})
        net.on_train_batch_end(output if isinstance(output, dict) else {"loss": loss.detach()}, batch, index)
        return loss

    def train(self, rows: Any) -> Optional[dict[str, float]]:
        """Trains for one pass over a partition and returns the mean training loss as `loss`."""
        if not self._batch_index:
            self._set_training(True)
            self.net.on_train_epoch_start()
            self._remember_modes()
        metrics = super().train(rows)
        self._remember_modes()
        return metrics

    def end_epoch(self, epoch: int, metrics: dict[str, float]) -> None:
        """Calls the module's hook and steps its scheduler. An override must call this."""
        self._set_training(True)
        self.net.on_train_epoch_end()
        self._remember_modes()
        self._step_scheduler("epoch", epoch, metrics)
        self._epoch, self._batch_index = epoch, 0

    def _complete_build(self, data: dict[str, Any]) -> None:
        _require_supported(self.net)
        if self._precision() == "float16":
            raise ValueError('LightningModel has no loss scaling: set mixed_precision to "bf16"')
        self._epoch, self._batch_index, self._global_step = 0, 0, 0
        self._built_in_eval_mode = frozenset(self._modules_in_eval_mode())
        self._log = _Log()
        self.net.log, self.net.trainer = self._log.log, _Trainer(self, data)
        self.net.log_dict = self._log.log_dict
        self.optimizer, self._schedule = _optimization(self.net.configure_optimizers())
        if "scheduler" in self._schedule:
            self.scheduler = self._schedule.pop("scheduler")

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

    def _step_scheduler(self, interval: str, count: int, metrics: dict[str, float]) -> None:
        import torch

        schedule = self._schedule
        is_due = schedule.get("interval", "epoch") == interval and count % schedule.get("frequency", 1) == 0
        if not is_due or not hasattr(self, "scheduler"):
            return
        if not isinstance(self.scheduler, torch.optim.lr_scheduler.ReduceLROnPlateau):
            self.scheduler.step()
        elif schedule.get("monitor") in metrics:
            self.scheduler.step(metrics[schedule["monitor"]])
        else:
            raise ValueError(
                f"the scheduler monitors {schedule.get('monitor')!r}, expected a validation metric: "
                f"{', '.join(metrics)}"
            )

    def _has_scores(self) -> bool:
        return "forward" in _overridden(self.net)

    def _framework_metrics(self, rows: Any) -> dict[str, float]:
        """What `validation_step` and `on_validation_epoch_end` log."""
        import torch

        if "validation_step" not in _overridden(self.net):
            return {}
        self._set_training(False)
        self._log.open()
        before = checkpoint.structure({"net": self.net})["settings"]
        with torch.no_grad(), self._autocast():
            self.net.on_validation_epoch_start()
            for index, batch in enumerate(self._batches(rows, False)):
                self._log.batch_size = batch_size(batch)
                _call(self.net.validation_step, batch, index)
            self.net.on_validation_epoch_end()
        metrics = self._log.close()
        for name, value in checkpoint.structure({"net": self.net})["settings"].items():
            if before.get(name, value) != value:
                path = name.replace("..", ".")
                determinism.warn(f"validation changes {path}, which is discarded: change it in end_epoch")
        return {**({"loss": metrics["val_loss"]} if "val_loss" in metrics else {}), **metrics}


class _Log:
    """Stands in for `self.log`, and keeps what validation logs."""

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


class _Trainer:
    """What a module may read from `self.trainer`."""

    global_rank = local_rank = 0
    world_size = num_devices = accumulate_grad_batches = 1
    is_global_zero, sanity_checking, logger = True, False, None

    def __init__(self, model: LightningModel, data: dict[str, Any]):
        self._model, self._data, self.max_epochs = model, data, data.get("epochs")

    @property
    def current_epoch(self) -> int:
        return self._model._epoch

    @property
    def global_step(self) -> int:
        return self._model._global_step

    @property
    def estimated_stepping_batches(self) -> int:
        """An upper bound, since partitions differ in size and batches do not span them."""
        rows, partitions = self._data.get("rows"), self._data.get("partitions")
        if not rows or not partitions or type(self._model).loader is not TorchModel.loader:
            raise ValueError("the number of steps is unknown with your own loader: pass it to the module")
        size = int(self._model.config.get("batch_size", 32))
        visits = self._data.get("partitions_per_epoch", partitions)
        return int(self._data["epochs"] * visits * math.ceil(math.ceil(rows / partitions) / size))

    def __getattr__(self, name: str) -> Any:
        raise AttributeError(f"trainer.{name} is not available in a LightningModel; use a function with a Trainer")


def _call(step: Any, batch: Any, index: int) -> Any:
    import inspect

    return step(batch, index) if len(inspect.signature(step).parameters) > 1 else step(batch)


def _overridden(module: Any) -> set[str]:
    """The methods of `LightningModule` that the module's own classes define."""
    import torch

    classes = type(module).__mro__
    bases = [it for it in classes if it.__name__ == "LightningModule"]
    if not bases:
        raise TypeError(f"self.net is a {type(module).__name__}, expected a LightningModule")
    hooks = {name for name in dir(bases[-1]) if name == "forward" or not hasattr(torch.nn.Module, name)}
    own = (it for it in classes if it not in bases[-1].__mro__)
    return {name for it in own for name, value in vars(it).items() if name in hooks and callable(value)}


def _require_supported(module: Any) -> None:
    others = (it for it in _overridden(module) if it not in _CALLED and not it.startswith(_NOT_FOR_TRAINING))
    unsupported = sorted(name for name in others if not name.endswith("_dataloader"))
    unsupported += [] if module.automatic_optimization else ["manual optimization"]
    if unsupported:
        raise TypeError(
            f"{type(module).__name__} uses {', '.join(unsupported)}, which LightningModel does not run: move "
            "that to build or end_epoch, or use a function with a Trainer"
        )


def _optimization(configured: Any) -> tuple[Any, dict[str, Any]]:
    """The optimizer and the scheduler's settings, from any form that `configure_optimizers` returns."""
    is_pair = isinstance(configured, (list, tuple)) and len(configured) == 2 and isinstance(configured[0], list)
    optimizers, schedulers = configured if is_pair else (configured, [])
    optimizers = list(optimizers) if isinstance(optimizers, (list, tuple)) else [optimizers]
    schedulers = list(schedulers) if isinstance(schedulers, (list, tuple)) else [schedulers]
    if len(optimizers) != 1 or optimizers[0] is None or len(schedulers) > 1:
        raise TypeError("configure_optimizers must return one optimizer and at most one scheduler")
    (optimizer,) = optimizers
    if isinstance(optimizer, dict):
        optimizer, schedule = optimizer["optimizer"], optimizer.get("lr_scheduler")
        monitor = {"monitor": optimizers[0]["monitor"]} if "monitor" in optimizers[0] else {}
    else:
        schedule, monitor = next(iter(schedulers), None), {}
    if schedule is None:
        return optimizer, {}
    return optimizer, {**monitor, **(schedule if isinstance(schedule, dict) else {"scheduler": schedule})}
