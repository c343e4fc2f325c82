"""Support for classes that train partition by partition: their input, a PyTorch base class and its checkpoints."""

import functools
import json
import math
import mmap
import os
import struct
from collections.abc import Iterator
from typing import Any, Optional

_TYPES = {"F32": "<f4", "I32": "<i4", "U8": "u1", "I64": "<i8", "F64": "<f8", "BOOL": "?"}


def _tensors(path):
    """The arrays and metadata of a safetensors file, mapped copy-on-write."""
    import numpy as np

    with open(path, "rb") as file:
        mapped = mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_COPY)
    length = struct.unpack("<Q", mapped[:8])[0]
    head = json.loads(mapped[8 : 8 + length])
    metadata = head.pop("__metadata__", {})
    arrays = {}
    for name, tensor in head.items():
        kind = np.dtype(_TYPES[tensor["dtype"]])
        count = math.prod(tensor["shape"])
        start = 8 + length + tensor["data_offsets"][0]
        array = np.frombuffer(mapped, kind, count, start) if count else np.empty(0, kind)
        arrays[name] = array.reshape(tensor["shape"])
    return arrays, metadata


class Rows:
    """The preprocessed examples of one partition: all of them in `x` and `y`, or as mini-batches from `batches`.

    Categorical columns are one-hot encoded in `x`. `kinds["categories"]` has their indices, for embeddings.
    """

    def __init__(self, path, data, seed, tell):
        import numpy as np

        arrays, _ = _tensors(path)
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

    def batches(self, size: int, shuffle: bool = True) -> Iterator[tuple[Any, Any]]:
        """Yields `(x, y)` mini-batches as NumPy arrays. With images and other inputs, `x` is a dict.

        The shuffle is seeded. A last batch of one example joins the previous one, for batch normalisation.
        """
        import numpy as np

        count = len(self)
        order = np.random.default_rng(self._seed).permutation(count) if shuffle else np.arange(count)
        ends = list(range(size, count, size)) + [count]
        if len(ends) > 1 and count - ends[-2] == 1:
            # A single example has no deviation, which layers that normalise want to know.
            del ends[-2]
        for start, end in zip([0, *ends], ends):
            at = order[start:end]
            yield self._some(at), self.y[at]
            self._tell(end, count)

    def _some(self, at):
        import numpy as np

        some = {name: array[at] for name, array in self.kinds.items()}
        if "image" in some:
            image = self._data["image"]
            some["image"] = (some["image"].astype(np.float32) - image["mean"]) / image["deviation"]
        if "categories" in some:
            columns = np.moveaxis(some.pop("categories"), -1, 0)
            flags = [np.eye(count, dtype=np.float32)[c] for c, count in zip(columns, self._data["categories"])]
            some["numbers"] = np.concatenate([some[name] for name in ["numbers"] if name in some] + flags, -1)
        return next(iter(some.values())) if len(some) == 1 else some


class TorchModel:
    """Base class for PyTorch models: implement `build` to set `self.net` and `self.optimizer`.

    The checkpoint holds every attribute that has a `state_dict`, and those that are numbers, strings, tensors, or
    lists, tuples or dicts of them.
    """

    config: dict[str, Any]
    net: Any
    optimizer: Any

    @functools.cached_property
    def device(self) -> Any:
        """The trial's GPU, or else the CPU. Modules and tensors that `build` sets are moved there."""
        import torch

        has_gpu = os.environ.get("WALLABY_GPUS", "0") != "0"
        if has_gpu and not torch.cuda.is_available():
            print("wallaby: this trial has a GPU, but this PyTorch cannot use it; training on the CPU")
        return torch.device("cuda" if has_gpu and torch.cuda.is_available() else "cpu")

    def build(self, config: dict[str, Any], data: dict[str, Any]) -> None:
        """Sets `self.net` and `self.optimizer`. `data` describes the dataset: `inputs`, `outputs` and more."""
        raise NotImplementedError("implement build(config, data) to set self.net and self.optimizer")

    def loss(self, output: Any, y: Any) -> Any:
        """The loss of a mini-batch: cross-entropy, or mean squared error for regression."""
        import torch.nn.functional as f

        return f.mse_loss(output.squeeze(-1), y) if y.is_floating_point() else f.cross_entropy(output, y)

    def step(self, x: Any, y: Any) -> Any:
        """Takes one optimizer step on a mini-batch and returns its loss."""
        self.optimizer.zero_grad()
        loss = self.loss(self.net(x), y)
        loss.backward()
        self.optimizer.step()
        return loss

    def train(self, rows: Rows) -> Optional[dict[str, float]]:
        """Trains for one pass over a partition and returns the mean training loss as `loss`."""
        self._set_training(True)
        total = 0.0
        for x, y in rows.batches(int(self.config.get("batch_size", 32))):
            total += float(self.step(self._here(x), self._here(y)).detach()) * len(y)
        return {"loss": total / len(rows)}

    def scores(self, rows: Rows) -> Any:
        """Logits for each row, or the predicted (standardised) value for regression."""
        import numpy as np
        import torch

        self._set_training(False)
        with torch.inference_mode():
            batches = rows.batches(1024, shuffle=False)
            return np.concatenate([self.net(self._here(x)).float().cpu().numpy() for x, _ in batches])

    def save(self, path: str) -> None:
        """Writes a checkpoint."""
        parts = {name: part.state_dict() for name, part in self._parts().items()}
        others = {name: value for name, value in vars(self).items() if name != "config" and _is_plain(value)}
        _write_state(path, others | parts)

    def load(self, path: str) -> None:
        """Restores a checkpoint, after `build`."""
        state = _read_state(path)
        for name, part in self._parts().items():
            part.load_state_dict(state.pop(name))
        for name, value in state.items():
            device = getattr(vars(self).get(name), "device", None)
            vars(self)[name] = value.to(device) if device and hasattr(value, "to") else value

    def answering(self) -> "TorchModel":
        """Switches all modules to evaluation mode and returns `self`."""
        self._set_training(False)
        return self

    def _here(self, arrays):
        """Converts arrays to tensors on the network's device."""
        import torch

        if isinstance(arrays, dict):
            return {name: self._here(array) for name, array in arrays.items()}
        first = next(self.net.parameters(), None)
        tensor = torch.from_numpy(arrays)
        return tensor if first is None else tensor.to(first.device)

    def _parts(self):
        return {name: part for name, part in sorted(vars(self).items()) if hasattr(part, "load_state_dict")}

    def _set_training(self, training):
        for part in self._parts().values():
            if hasattr(part, "train"):
                part.train(training)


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


def _write_state(path, state):
    """Writes one safetensors file: tensors as bytes, everything else as JSON. The encoding is deterministic
    and contains no pickled code."""
    import torch

    tensors, seen = [], {}

    def walk(value, place):
        if isinstance(value, torch.Tensor):
            value = value.detach()
            memory = (value.data_ptr(), tuple(value.shape), value.stride(), value.dtype)
            # Tied weights are kept once.
            if value.numel() and memory in seen:
                return {"tensor": seen[memory]}
            seen[memory] = len(tensors)
            flat = value.cpu().contiguous().reshape(-1)
            data = flat.view(torch.uint8).numpy().tobytes() if flat.numel() else b""
            tensors.append((place, data))
            kind = str(value.dtype).removeprefix("torch.")
            place = {} if value.device.type == "cpu" else {"device": value.device.type}
            return {"tensor": len(tensors) - 1, "kind": kind, "shape": list(value.shape), **place}
        if isinstance(value, dict):
            return {"dict": [[key, walk(inner, f"{place}.{key}")] for key, inner in value.items()]}
        if isinstance(value, (list, tuple)):
            kind = "list" if isinstance(value, list) else "tuple"
            return {kind: [walk(inner, f"{place}.{at}") for at, inner in enumerate(value)]}
        if value is None or isinstance(value, (bool, int, float, str)):
            return value
        raise TypeError(f"self.{place} is a {type(value).__name__}, expected tensors, numbers or strings")

    tree = {name: walk(value, name) for name, value in sorted(state.items())}
    head, end = {"__metadata__": {"wallaby": json.dumps(tree)}}, 0
    for at, (place, data) in enumerate(tensors):
        head[f"{at:05} {place}"] = {"dtype": "U8", "shape": [len(data)], "data_offsets": [end, end + len(data)]}
        end += len(data)
    head = json.dumps(head).encode()
    head += b" " * (-len(head) % 8)
    with open(path, "wb") as file:
        file.write(struct.pack("<Q", len(head)) + head)
        file.writelines(data for _, data in tensors)


def _read_state(path):
    import torch

    arrays, metadata = _tensors(path)
    arrays, read = [arrays[name] for name in sorted(arrays)], {}

    def walk(value):
        if not isinstance(value, dict):
            return value
        if "tensor" in value:
            at = value["tensor"]
            if at not in read:
                kind, shape = getattr(torch, value["kind"]), value["shape"]
                data = torch.from_numpy(arrays[at].copy())
                whole = data.view(kind).reshape(shape) if len(data) else torch.empty(shape, dtype=kind)
                device = value.get("device", "cpu")
                read[at] = whole if device == "cuda" and not torch.cuda.is_available() else whole.to(device)
            return read[at]
        ((kind, inner),) = value.items()
        if kind == "dict":
            return {key: walk(each) for key, each in inner}
        return (list if kind == "list" else tuple)(walk(each) for each in inner)

    return {name: walk(value) for name, value in json.loads(metadata["wallaby"]).items()}
