"""The bytes of tensors, NumPy arrays and Keras variables, and which of them share memory."""

import functools
import hashlib
import io
import math
import sys
from typing import Any

_BLOCK_BYTES = 1 << 14


def is_tensor(value: Any) -> bool:
    return "torch" in sys.modules and issubclass(type(value), sys.modules["torch"].Tensor)


def is_array(value: Any) -> bool:
    return "numpy" in sys.modules and issubclass(type(value), sys.modules["numpy"].ndarray)


@functools.lru_cache(4096)
def is_variable(cls: Any) -> bool:
    is_of_keras = any(str(it.__module__).startswith(("keras.", "tensorflow.")) for it in cls.__mro__)
    return is_of_keras and hasattr(cls, "assign") and hasattr(cls, "numpy")


def has_no_data(value: Any) -> bool:
    """A lazy or a meta tensor, or one that only wraps others."""
    if not is_tensor(value):
        return False
    return bool(sys.modules["torch"].nn.parameter.is_lazy(value) or value.is_meta) or hasattr(
        type(value), "__tensor_flatten__"
    )


def is_packed(value: Any) -> bool:
    """A sparse or quantized tensor."""
    return is_tensor(value) and bool(value.is_quantized or value.layout != sys.modules["torch"].strided)


def bare(tensor: Any) -> Any:
    """The same memory, without autograd and without a subclass that may convert it."""
    return tensor.data.as_subclass(sys.modules["torch"].Tensor)


def _is_dense(tensor: Any) -> bool:
    return bool(tensor.permute(sorted(range(tensor.ndim), key=tensor.stride, reverse=True)).is_contiguous())


def layout(value: Any) -> dict[str, Any]:
    """What describes a buffer besides its bytes."""
    if has_no_data(value):
        return {}
    found: dict[str, Any] = {"shape": list(value.shape)}
    if not is_tensor(value):
        is_transposed = is_array(value) and value.flags.f_contiguous and not value.flags.c_contiguous
        return {**found, "array": getattr(value.dtype, "name", value.dtype), "order": "CF"[is_transposed]}
    found["tensor"] = str(value.dtype).removeprefix("torch.")
    if is_packed(value):
        found["packed"] = True
    elif _is_dense(bare(value)):
        found["stride"] = list(value.stride())
    return found if value.device.type == "cpu" else {**found, "device": str(value.device)}


def size(value: Any) -> int:
    if is_packed(value):
        return len(content(value))
    if is_tensor(value):
        return int(value.numel() * value.element_size())
    return int(math.prod(value.shape) * sys.modules["numpy"].dtype(layout(value)["array"]).itemsize)


def content(value: Any) -> Any:
    """Its bytes in row-major order, on the CPU."""
    if is_packed(value):
        sys.modules["torch"].save(value.detach().cpu(), file := io.BytesIO())
        return file.getbuffer()
    if not math.prod(value.shape):
        return b""
    if is_tensor(value):
        flat = bare(value).cpu().resolve_conj().contiguous().as_strided([value.numel()], [1])
        return flat.view(sys.modules["torch"].uint8).numpy().data
    array = value if is_array(value) else value.numpy()
    return sys.modules["numpy"].ascontiguousarray(array, layout(value)["array"]).reshape(-1).view("u1").data


@functools.cache
def _multipliers() -> Any:
    import numpy as np

    return np.frombuffer(hashlib.shake_128(b"wallaby").digest(2 * _BLOCK_BYTES), "<u8")


def digest(value: Any) -> str:
    """SHA-256 over a multilinear 64-bit hash of each block, which is ten times as fast as over the bytes."""
    import numpy as np

    if has_no_data(value):
        return ""
    data = content(value)
    end = len(data) - len(data) % _BLOCK_BYTES
    blocks = np.frombuffer(data[:end], "<u4").reshape(-1, _BLOCK_BYTES // 4)
    parts = f"{value.dtype} {list(value.shape)}".encode(), np.einsum("ij,j->i", blocks, _multipliers()), data[end:]
    return hashlib.sha256(b"".join(parts)).hexdigest()[:32]


def decoded(entry: dict[str, Any], data: Any) -> Any:
    """The bytes of a checkpoint as a buffer on the CPU, which may still point into the file."""
    if "array" in entry:
        return data.view(entry["array"]).reshape(entry["shape"])
    import torch

    if "packed" in entry:
        return torch.load(io.BytesIO(data), weights_only=True)
    dtype = getattr(torch, entry["tensor"])
    if not len(data):
        return torch.empty(entry["shape"], dtype=dtype)
    return torch.from_numpy(data.copy() if data.ctypes.data % 16 else data).view(dtype).reshape(entry["shape"])


def created(entry: dict[str, Any], source: Any, has_gpu: bool) -> Any:
    """A copy of `source` with the layout of `entry`."""
    if "array" in entry:
        return source.copy(entry["order"])
    device = entry.get("device", "cpu") if has_gpu else "cpu"
    if "stride" not in entry:
        return source.to(device, copy=True)
    return source.new_empty_strided(entry["shape"], entry["stride"], device=device).copy_(source)


def overwrite(target: Any, source: Any) -> None:
    if is_array(target):
        target[...] = source
    elif not is_tensor(target):
        target.assign(source.copy())
    elif is_packed(target) or 0 in target.stride() and digest(target) != digest(source):
        target.data = source.to(target.device, copy=True)
    elif 0 not in target.stride():
        bare(target).copy_(source)


def _extent(value: Any) -> tuple[Any, int, list[int], bool]:
    """Its memory, its offset and strides there in elements, and whether it has no gaps."""
    if is_tensor(value):
        memory = (value.device, value.untyped_storage().data_ptr(), value.dtype)
        return memory, value.storage_offset(), list(value.stride()), _is_dense(bare(value))
    strides = [it // value.itemsize for it in value.strides]
    return value.dtype.name, value.ctypes.data // value.itemsize, strides, value.flags.c_contiguous


def views(values: dict[int, Any]) -> dict[int, tuple[int, int, list[int]]]:
    """For each buffer that lies within another: that one, and its offset and strides there. Of equal ones, the
    first owns the memory."""
    groups: dict[Any, list[Any]] = {}
    for rank, (key, value) in enumerate(values.items()):
        is_strided = is_array(value) or is_tensor(value) and not (has_no_data(value) or is_packed(value))
        if is_strided and math.prod(value.shape):
            memory, start, strides, is_dense = _extent(value)
            last = start + sum((count - 1) * stride for count, stride in zip(value.shape, strides))
            if min(strides, default=0) >= 0:
                groups.setdefault(memory, []).append((start, -last, not is_dense, rank, key, strides))
    found = {}
    for group in groups.values():
        owner, first, last = -1, 0, -1
        for start, negated_last, has_gaps, _, key, strides in sorted(group):
            if -negated_last <= last:
                found[key] = (owner, start - first, strides)
            elif not has_gaps:
                owner, first, last = key, start, -negated_last
    return found


def view(owner: Any, shape: list[int], offset: int, strides: list[int]) -> Any:
    if is_tensor(owner):
        return bare(owner).as_strided(shape, strides, owner.storage_offset() + offset)
    width = owner.itemsize
    return sys.modules["numpy"].ndarray(shape, owner.dtype, owner, offset * width, [it * width for it in strides])
