"""Safetensors files, and version 1 of a class's checkpoint: its state dicts and plain values.

Stored studies have that version, and `save` writes it outside a study, where the state after `build` is unknown.
The encoding is deterministic and contains no pickled code.
"""

import json
import math
import mmap
import struct
from typing import Any

_TYPES = {"F32": "<f4", "I32": "<i4", "U8": "u1", "I64": "<i8", "F64": "<f8", "BOOL": "?"}

_START = b'{"__metadata__": '


def tensors(path: str) -> tuple[dict[str, Any], dict[str, str]]:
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


def metadata(path: str) -> dict[str, str]:
    """That of a file that starts with `header`; empty for any other file."""
    with open(path, "rb") as file:
        length, start = file.read(8), file.read(len(_START))
        if start != _START:
            return {}
        return dict(json.loads(start + file.read(struct.unpack("<Q", length)[0] - len(start)))["__metadata__"])


def write(path: str, state: dict[str, Any]) -> None:
    """Copies at most one tensor at a time."""
    import torch

    found: list[tuple[str, Any]] = []
    seen: dict[Any, int] = {}

    def walk(value: Any, place: str) -> Any:
        if isinstance(value, torch.Tensor):
            value = value.detach()
            memory = (value.data_ptr(), tuple(value.shape), value.stride(), value.dtype)
            # Tied weights are kept once.
            if value.numel() and memory in seen:
                return {"tensor": seen[memory]}
            seen[memory] = len(found)
            found.append((place, value))
            kind = str(value.dtype).removeprefix("torch.")
            device = {} if value.device.type == "cpu" else {"device": value.device.type}
            return {"tensor": len(found) - 1, "kind": kind, "shape": list(value.shape), **device}
        if isinstance(value, dict):
            # Some schedulers list their own methods, which `build` provides again.
            items = ((key, inner) for key, inner in value.items() if not callable(inner))
            return {"dict": [[key, walk(inner, f"{place}.{key}")] for key, inner in items]}
        if isinstance(value, (list, tuple)):
            kind = "list" if isinstance(value, list) else "tuple"
            return {kind: [walk(inner, f"{place}.{at}") for at, inner in enumerate(value)]}
        if value is None or isinstance(value, (bool, int, float, str)):
            return value
        raise TypeError(f"self.{place} is a {type(value).__name__}, expected tensors, numbers or strings")

    tree = {name: walk(value, name) for name, value in sorted(state.items())}
    sizes = {f"{at:05} {place}": it.numel() * it.element_size() for at, (place, it) in enumerate(found)}
    with open(path, "wb") as file:
        file.write(header(sizes, {"wallaby": json.dumps(tree)}))
        for _, tensor in found:
            if tensor.numel():
                file.write(tensor.cpu().contiguous().reshape(-1).view(torch.uint8).numpy().data)


def read(path: str) -> dict[str, Any]:
    import torch

    named, metadata = tensors(path)
    arrays = [named[name] for name in sorted(named, key=lambda name: int(name.partition(" ")[0]))]
    done: dict[int, Any] = {}

    def walk(value: Any) -> Any:
        if not isinstance(value, dict):
            return value
        if "tensor" in value:
            at = value["tensor"]
            if at not in done:
                dtype, shape = getattr(torch, value["kind"]), value["shape"]
                data = torch.from_numpy(arrays[at].copy())
                whole = data.view(dtype).reshape(shape) if len(data) else torch.empty(shape, dtype=dtype)
                device = value.get("device", "cpu")
                done[at] = whole if device == "cuda" and not torch.cuda.is_available() else whole.to(device)
            return done[at]
        ((kind, inner),) = value.items()
        if kind == "dict":
            return {key: walk(each) for key, each in inner}
        return (list if kind == "list" else tuple)(walk(each) for each in inner)

    return {name: walk(value) for name, value in json.loads(metadata["wallaby"]).items()}


def write_arrays(path: str, arrays: list[Any], text: str) -> None:
    """Writes NumPy arrays and a text."""
    kinds = json.dumps([[array.dtype.name, array.shape] for array in arrays])
    with open(path, "wb") as file:
        file.write(header({str(at): it.nbytes for at, it in enumerate(arrays)}, {"arrays": kinds, "text": text}))
        for array in arrays:
            file.write(array.tobytes())


def read_arrays(path: str) -> tuple[list[Any], str]:
    named, metadata = tensors(path)
    kinds = enumerate(json.loads(metadata["arrays"]))
    return [named[str(at)].copy().view(dtype).reshape(shape) for at, (dtype, shape) in kinds], metadata["text"]


def header(sizes: dict[str, int], metadata: dict[str, str]) -> bytes:
    head: dict[str, Any] = {"__metadata__": metadata}
    end = 0
    for name, size in sizes.items():
        head[name] = {"dtype": "U8", "shape": [size], "data_offsets": [end, end + size]}
        end += size
    text = json.dumps(head).encode()
    text += b" " * (-len(text) % 8)
    return struct.pack("<Q", len(text)) + text


def restructure(parts: dict[str, Any], saved: dict[str, Any]) -> None:
    """Restores what state dicts omit: frozen parameters, optimizer groups, and settings such as a dropout rate."""
    parameters, frozen = _parameters(parts), set(saved["frozen"])
    names = {id(parameter): name for name, parameter in parameters.items()}
    for name, parameter in parameters.items():
        parameter.requires_grad_(name not in frozen)
    modules = _modules(parts)
    for name, value in saved["settings"].items():
        module, _, key = name.rpartition(".")
        setattr(modules[module], key, value)
    for name, groups in saved["groups"].items():
        optimizer = parts[name]
        if groups != [[names.get(id(it)) for it in group["params"]] for group in optimizer.param_groups]:
            optimizer.param_groups.clear()
            for group in groups:
                optimizer.add_param_group({"params": [parameters[it] for it in group]})


def _parameters(parts: dict[str, Any]) -> dict[str, Any]:
    modules = ((name, part) for name, part in parts.items() if hasattr(part, "named_parameters"))
    return {f"{name}.{inner}": it for name, module in modules for inner, it in module.named_parameters()}


def _modules(parts: dict[str, Any]) -> dict[str, Any]:
    roots = ((name, part) for name, part in parts.items() if hasattr(part, "named_modules"))
    return {f"{name}.{inner}": it for name, root in roots for inner, it in root.named_modules()}
