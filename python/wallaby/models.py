"""Support for classes that train partition by partition: their input, a PyTorch base class and its checkpoints."""

import collections
import contextlib
import copy
import functools
import itertools
import os
from collections.abc import Iterable, Iterator, Mapping
from typing import Any, Callable, Optional

from ._hooks import gpus
from ._models import checkpoint, determinism, skew
from ._state import baseline, pretrained, reader, writer
from .partitions import Shards, Table, batch_indices

# The checkpoint's entry for frozen parameters and optimizer groups; no attribute has such a name.
_STRUCTURE = "wallaby structure"

_PRECISIONS = {"bf16": "bfloat16", "fp16": "float16", "bfloat16": "bfloat16", "float16": "float16"}


class Rows:
    """The preprocessed examples of one partition: all of them in `x` and `y`, or as mini-batches from `batches`.

    Categorical columns are one-hot encoded in `x`. `batches(size, one_hot=False)` has their indices instead.
    `epoch` is the current epoch, from 1, and `epochs` is the study's `budget.epochs`.
    """

    epoch = 0
    epochs = 0
    _closes_epoch = False

    def __init__(self, path: str, data: dict[str, Any], seed: int, tell: Callable[[int, int], None]):
        import numpy as np

        arrays, _ = checkpoint.tensors(path)
        self.y = arrays["target"]
        if data["task"] == "classification":
            self.y = self.y.astype(np.int64)
        kinds = {name: arrays[name] for name in ("numbers", "categories", "image") if name in arrays}
        if "windows" in arrays:
            steps = data["steps"]
            at = arrays["windows"][:, :1] + np.arange(steps)
            kinds = {name: array[at] for name, array in kinds.items()}
        if "image" in kinds:
            kinds["image"] = np.moveaxis(kinds["image"], -1, -3)
        self.kinds, self._data, self._seed, self._tell = kinds, data, seed, tell
        self.task: str = data["task"]

    def __len__(self) -> int:
        return len(self.y)

    def first(self, count: int) -> "Rows":
        """The first `count` examples."""
        some = object.__new__(Rows)
        vars(some).update(vars(self))
        some.y, some.kinds = self.y[:count], {name: array[:count] for name, array in self.kinds.items()}
        return some

    @property
    def x(self) -> Any:
        """All inputs, in the same form as a batch."""
        return self._some(slice(None))

    def batches(self, size: int, shuffle: bool = True, one_hot: bool = True) -> Iterator[tuple[Any, Any]]:
        """Yields `(x, y)` mini-batches as NumPy arrays. With images and other inputs, `x` is a dict.

        Without `one_hot` it always is, and `x["categories"]` has a column of indices for each categorical feature.

        The shuffle is seeded. A last batch of one example joins the previous one, for batch normalisation.
        """
        for at, done in batch_indices(len(self), size, self._seed if shuffle else None):
            yield self._some(at, one_hot), self.y[at]
            self._tell(done, len(self))

    def _some(self, at, one_hot=True):
        import numpy as np

        some = {name: array[at] for name, array in self.kinds.items()}
        if "image" in some:
            image = self._data["image"]
            some["image"] = (some["image"].astype(np.float32) - image["mean"]) / image["deviation"]
        if not one_hot:
            return {name: it.astype(np.int64) if name == "categories" else it for name, it in some.items()}
        if "categories" in some:
            columns = np.moveaxis(some.pop("categories"), -1, 0)
            flags = [c[..., None] == np.arange(count) for c, count in zip(columns, self._data["categories"])]
            some["numbers"] = np.concatenate(
                [some[name] for name in ["numbers"] if name in some] + flags, -1, dtype=np.float32
            )
        return next(iter(some.values())) if len(some) == 1 else some


class TorchModel:
    """Base class for PyTorch models: implement `build` to set `self.net` and `self.optimizer`.

    The checkpoint holds all that training changes in the instance, except the attributes named in `transient`.
    Set `mixed_precision` to "bf16" or "fp16" for autocast, with loss scaling for "fp16". An
    `end_epoch(epoch, metrics)` method is called between epochs, and what it changes is kept. With
    `one_hot_categories = False`, `x` is a dict of `numbers` and `categories`, which are indices for embeddings.
    """

    config: dict[str, Any]
    net: Any
    optimizer: Any
    mixed_precision: Optional[str] = None
    one_hot_categories = True

    @functools.cached_property
    def device(self) -> Any:
        """The trial's GPU, or else the CPU. Modules and tensors that `build` sets are moved there."""
        import torch

        has_gpu = os.environ.get("WALLABY_GPUS", "0") != "0"
        if has_gpu and not torch.cuda.is_available():
            print("wallaby: this trial has a GPU, but this PyTorch cannot use it; training on the CPU")
        is_unassigned = "WALLABY_GPUS" in os.environ and "WALLABY_GPU_IDS" not in os.environ
        if is_unassigned and not has_gpu and getattr(torch, "accelerator", torch.cuda).is_available():
            determinism.warn(f"training runs on the CPU: {gpus.UNLISTED}")
        return torch.device("cuda" if has_gpu and torch.cuda.is_available() else "cpu")

    def build(self, config: dict[str, Any], data: dict[str, Any]) -> None:
        """Sets `self.net` and `self.optimizer`. `data` describes the dataset: `inputs`, `outputs` and more."""
        raise NotImplementedError("implement build(config, data) to set self.net and self.optimizer")

    def pretrained(self, load: Callable[..., Any], *args: Any, **kwargs: Any) -> Any:
        """In `build`: the module that `load(*args, **kwargs)` returns, on `self.device`. A worker loads it once,
        with seed 0, and its trials share the weights that none of them changes."""
        device = self.device
        return pretrained.get((load, args, kwargs), lambda: _on_device(load(*args, **kwargs), device))

    def loader(self, rows: Any, training: bool) -> Iterable[Any]:
        """For shards and raw tables: the `(x, y)` or `(x, y, weights)` batches of a partition, as a `DataLoader`
        or any other iterable. Unless `training` is true, it must keep the rows in order."""
        if isinstance(rows, Shards):
            raise NotImplementedError("implement loader(rows, training) to read batches from rows.paths")
        return rows.batches(int(self.config.get("batch_size", 32)), shuffle=training)

    def loss(self, output: Any, y: Any, weights: Any = None) -> Any:
        """The loss of a mini-batch: cross-entropy, or mean squared error for regression."""
        import torch.nn.functional as f

        output = output.float() if output.element_size() < 4 else output
        reduction = "mean" if weights is None else "none"
        if y.is_floating_point():
            output = output.reshape(y.shape) if output.numel() == y.numel() else output.squeeze(-1)
            loss = f.mse_loss(output, y, reduction=reduction)
        else:
            loss = f.cross_entropy(output, y, reduction=reduction)
        return loss if weights is None else (loss.reshape(len(weights), -1).mean(1) * weights).mean()

    def step(self, x: Any, y: Any, weights: Any = None) -> Any:
        """Takes one optimizer step on a mini-batch and returns its loss."""
        self.optimizer.zero_grad()
        with self._autocast():
            loss = self.loss(self.net(x), y) if weights is None else self.loss(self.net(x), y, weights)
        scaler = vars(self).get("_loss_scaler")
        if scaler:
            scaler.scale(loss).backward()
            scaler.step(self.optimizer)
            scaler.update()
        else:
            loss.backward()
            self.optimizer.step()
        return loss

    def train(self, rows: Any) -> Optional[dict[str, float]]:
        """Trains for one pass over a partition and returns the mean training loss as `loss`."""
        self._set_training(True)
        total, samples = 0.0, 0
        for batch in self._batches(rows, True):
            if not (count := batch_size(batch)):
                continue
            total, samples = total + float(self.step(*batch).detach()) * count, samples + count
        if baseline.of(self) and (type(self).step, type(self).train) == (TorchModel.step, TorchModel.train):
            # The next step would clear them, so they need not hop.
            self.optimizer.zero_grad()
        return mean_loss(self, rows, total, samples)

    def scores(self, rows: Any) -> Any:
        """Logits for each row, or the predicted value for regression, in the units of `rows.y`."""
        import numpy as np
        import torch

        self._set_training(False)
        with torch.inference_mode(), self._autocast():
            return np.concatenate([self.net(x).float().cpu().numpy() for x, *_ in self._batches(rows, False)])

    def save(self, path: str) -> None:
        """Writes a checkpoint."""
        if built := baseline.of(self):
            return writer.write(path, built)
        parts = self._parts()
        state = {name: value for name, value in vars(self).items() if name != "config" and _is_plain(value)}
        state |= {name: part.state_dict() for name, part in parts.items()}
        checkpoint.write(path, state)

    def load(self, path: str) -> None:
        """Restores a checkpoint, after `build`."""
        if reader.read(path, self):
            return
        state = checkpoint.read(path)
        if _STRUCTURE in state:
            checkpoint.restructure(self._parts(), state.pop(_STRUCTURE))
        for name, part in self._parts().items():
            counters = [
                key for key, it in getattr(part, "__dict__", {}).items() if type(it) is collections.Counter
            ]
            part.load_state_dict(state.pop(name))
            if hasattr(part, "add_param_group"):
                # Otherwise a scheduler warns that it steps before its optimizer.
                vars(part).update(_opt_called=True, _step_count=1)
            for key in counters:
                setattr(part, key, collections.Counter(getattr(part, key)))
        state.pop("_loss_scaler", None)
        for name, value in state.items():
            device = getattr(vars(self).get(name), "device", None)
            vars(self)[name] = value.to(device) if device and hasattr(value, "to") else value

    def answering(self) -> "TorchModel":
        """Switches all modules to evaluation mode and returns `self`."""
        self._set_training(False)
        return self

    def _batches(self, rows: Any, training: bool) -> Iterator[tuple[Any, ...]]:
        """Batches on the network's device."""
        if isinstance(rows, (Shards, Table)):
            loader = _with_workers_for(rows, self.loader(rows, training))
            batches = itertools.islice(loader, getattr(rows, "_batches_max", None))
        else:
            batches = rows.batches(
                rows_per_batch(self, training),
                shuffle=training,
                **({} if self.one_hot_categories else {"one_hot": False}),
            )
        first = next(self.net.parameters(), None)
        dtype = first.dtype if first is not None and first.is_floating_point() else None
        for batch in skew.observed(rows, batches):
            if is_pair(batch):
                yield self._here(batch[0], dtype), *map(self._here, batch[1:])
            else:
                yield self._other_batch(batch)

    def _other_batch(self, batch: Any) -> Any:
        raise TypeError(f"loader yielded a {type(batch).__name__}, expected (x, y) or (x, y, weights)")

    def _here(self, value: Any, dtype: Any = None) -> Any:
        """Converts arrays to tensors on the network's device. Floats become `dtype`, or at most 32 bits wide."""
        import numpy as np
        import torch

        if isinstance(value, Mapping):
            return {name: self._here(inner, dtype) for name, inner in value.items()}
        if type(value) in (list, tuple):
            return type(value)(self._here(inner, dtype) for inner in value)
        if isinstance(value, np.ndarray) and value.dtype.kind in "biuf":
            value = torch.from_numpy(value)
        if not isinstance(value, torch.Tensor):
            return value
        if value.is_floating_point() and (dtype or value.dtype == torch.float64):
            value = value.to(dtype or torch.float32)
        first = next(self.net.parameters(), None)
        return value if first is None else value.to(first.device)

    def _complete_build(self, data: dict[str, Any]) -> None:
        """For subclasses of ours that derive parts from what `build` has set."""

    def _precision(self) -> Optional[str]:
        wanted = self.mixed_precision
        if isinstance(wanted, str) and wanted not in (*_PRECISIONS, "no", "fp32"):
            raise ValueError(f'mixed_precision is {wanted!r}, expected "bf16", "fp16" or None')
        return _PRECISIONS.get(wanted) if isinstance(wanted, str) else None

    def _autocast(self) -> Any:
        import torch

        precision = self._precision()
        if not precision:
            return contextlib.nullcontext()
        return torch.autocast(next(self.net.parameters()).device.type, dtype=getattr(torch, precision))

    def _parts(self):
        return {name: part for name, part in sorted(vars(self).items()) if hasattr(part, "load_state_dict")}

    def _set_training(self, training: bool) -> None:
        for name, part in self._parts().items():
            if hasattr(part, "train") and not (training and baseline.of(self) and self._keeps_mode(name, part)):
                part.train(training)

    def _keeps_mode(self, name: str, part: Any) -> bool:
        """Whether the modes in a module are left alone, as in a teacher, which no optimizer trains."""
        built = vars(self)["_as_built"].node_at(id(part))
        if not hasattr(part, "named_modules"):
            return False
        groups = (group for it in self._parts().values() for group in getattr(it, "param_groups", ()))
        trained = {id(it) for group in groups for it in group["params"]}
        if part is vars(self).get("net") or any(id(it) in trained for it in part.parameters()):
            if part.training:
                _warn_of_evaluation_mode(f"self.{name}", part)
            return False
        # Inference switches the whole module, which has to be undone.
        return bool(part.training) or not (built and built.attributes.get("training"))


def _warn_of_evaluation_mode(path: str, module: Any) -> None:
    """A pretrained model comes in evaluation mode without being meant to stay so."""
    if hasattr(module, "from_pretrained") or not type(module).train.__module__.startswith("torch."):
        return
    if not module.training and any(it in type(module).__name__ for it in ("BatchNorm", "Dropout")):
        determinism.warn(
            f"{'.'.join(path.split('.')[:3])} has layers in evaluation mode, which train() undoes before each "
            "partition: to keep them so, override train(mode) in the module"
        )
    for name, child in module.named_children():
        _warn_of_evaluation_mode(f"{path}.{name}", child)


def _on_device(module: Any, device: Any) -> Any:
    is_on_cpu = all(it.device.type == "cpu" for it in module.parameters())
    return module.to(device) if is_on_cpu and str(device) != "cpu" else module


def _with_workers_for(rows: Any, loader: Any) -> Any:
    """WebDataset gives whole shards to its workers, and fails in one that gets none."""
    for part in getattr(loader, "pipeline", [loader]) if isinstance(rows, Shards) else ():
        if any(it.__module__.startswith("webdataset") for it in type(getattr(part, "dataset", None)).__mro__):
            part.num_workers = min(part.num_workers, len(rows.paths))
    return loader


def own_callbacks(model: Any) -> Any:
    """Those of a class attribute are copied, since all trials of a worker would share their state."""
    if "callbacks" not in vars(model) and isinstance(getattr(model, "callbacks", None), (list, tuple)):
        vars(model)["callbacks"] = copy.deepcopy(model.callbacks)
    return vars(model).get("callbacks")


def is_pair(batch: Any) -> bool:
    return isinstance(batch, (tuple, list)) and len(batch) in (2, 3)


def rows_per_batch(model: Any, training: bool) -> int:
    """Inference keeps no activations for a backward pass, so a few times the training batch fits."""
    if not training and not baseline.of(model):
        return 1024
    size = int(model.config.get("batch_size", 32))
    return size if training else min(1024, 4 * size)


def mean_loss(model: Any, rows: Any, total: float, samples: int) -> dict[str, float]:
    """The metrics of a pass. A partition may have no batch, but an epoch may not."""
    if samples:
        if baseline.of(model):
            vars(model)["_trained_epoch"] = getattr(rows, "epoch", 0)
        return {"loss": total / samples, **({"samples": samples} if isinstance(rows, Shards) else {})}
    if not baseline.of(model) or rows._closes_epoch and vars(model).get("_trained_epoch") != rows.epoch:
        raise ValueError("loader yielded no labelled sample" + " in a whole epoch" * bool(baseline.of(model)))
    place = os.path.basename(rows.paths[0]) if isinstance(rows, Shards) else "a partition"
    determinism.warn(f"loader yielded no labelled sample for {place}, which adds no step")
    return {}


def finish_build(model: TorchModel, data: dict[str, Any]) -> None:
    """Completes what `build` has set up."""
    import torch

    move_to_device(model)
    model._complete_build(data)
    if model._precision() == "float16":
        device = next(model.net.parameters()).device.type
        general = getattr(torch.amp, "GradScaler", None)
        vars(model)["_loss_scaler"] = general(device) if general else torch.cuda.amp.GradScaler()


def part_types(model: Any) -> dict[str, type]:
    """The types of a `TorchModel`'s attributes that have a state dict."""
    return {name: type(part) for name, part in model._parts().items()} if isinstance(model, TorchModel) else {}


def drop_gradients(model: TorchModel) -> None:
    """A model that stays loaded must equal one that is restored."""
    for part in model._parts().values():
        for group in getattr(part, "param_groups", [{"params": getattr(part, "parameters", tuple)()}]):
            for parameter in group["params"]:
                parameter.grad = None


def evaluate(model: TorchModel, rows: Any) -> dict[str, float]:
    """The mean loss, and the accuracy if the targets are class indices."""
    import torch

    model._set_training(False)
    sums: dict[str, float] = collections.defaultdict(float)
    samples = 0
    with torch.inference_mode(), model._autocast():
        for batch in model._batches(rows, False):
            (x, y, *weights), count = batch, batch_size(batch)
            if not count:
                continue
            output = model.net(x)
            samples += count
            sums["loss"] += float(model.loss(output, y, *weights)) * count
            if torch.is_tensor(y) and y.ndim == 1 and y.dtype == torch.int64 and getattr(output, "ndim", 0) == 2:
                if output.shape[1] > 1:
                    sums["accuracy"] += float((output.argmax(1) == y).sum())
    if not samples:
        return {"samples": 0}
    return {**{name: total / samples for name, total in sums.items()}, "samples": samples}


def batch_size(batch: Any) -> int:
    """The number of samples in a batch, by its targets if it has any. Labels that cross-entropy ignores do not
    count."""
    if str(getattr(batch[1], "dtype", "")) == "torch.int64":
        return int((batch[1] != -100).sum())
    value = batch[0] if batch[1] is None else batch[1]
    return len(next(iter(value.values())) if isinstance(value, dict) else value)


def move_to_device(model: TorchModel) -> None:
    """Moves what `build` has left on the CPU, unless it has chosen a device itself. Parameters keep their
    identity, so optimizers stay valid."""
    import torch

    if "device" in vars(model) and str(model.device) == "cpu" or os.environ.get("WALLABY_GPUS", "0") == "0":
        return
    device = model.device
    for name, part in list(vars(model).items()):
        if isinstance(part, torch.nn.Module) and all(it.device.type == "cpu" for it in part.parameters()):
            part.to(device)
        elif isinstance(part, torch.Tensor) and part.device.type == "cpu":
            if part.requires_grad:
                part.data = part.data.to(device)
            else:
                setattr(model, name, part.to(device))
    for part in vars(model).values():
        if isinstance(part, torch.optim.Optimizer) and part.state:
            # Loading puts state that exists from the start, such as Adagrad's, beside its parameters.
            part.load_state_dict(part.state_dict())


def _is_plain(value):
    if isinstance(value, dict):
        return all(map(_is_plain, value.values()))
    if isinstance(value, (list, tuple)):
        return all(map(_is_plain, value))
    return value is None or isinstance(value, (bool, int, float, str)) or hasattr(value, "data_ptr")
