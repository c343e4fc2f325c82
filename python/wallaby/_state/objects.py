"""Reads and writes the content of one object, without following its references or calling its own code."""

import collections
import contextlib
import copyreg
import enum
import functools
import gc
import hashlib
import io
import operator
import pathlib
import pickle
import sys
import threading
import types
import warnings
import weakref
from typing import Any

from . import buffers


class Kind(enum.Enum):
    #: Immutable, and without an identity that matters.
    VALUE = enum.auto()
    #: It has only attributes and items.
    PLAIN = enum.auto()
    #: A tensor, an array or a Keras variable.
    BUFFER = enum.auto()
    #: It refers to other objects and never changes, as a bound method does.
    LINK = enum.auto()
    #: Only the pickle protocol shows its content, as with a random generator.
    OPAQUE = enum.auto()
    #: It belongs to the process and not to the model, as a logger or a compiler does.
    FOREIGN = enum.auto()


ATOMS = frozenset([type(None), bool, int, float, str])

_CONTAINERS = (dict, collections.OrderedDict, collections.defaultdict, list, collections.deque, set)
_VALUES = (*ATOMS, bytes, complex, tuple, frozenset, range, slice, type, enum.Enum, pathlib.PurePath)
_LIBRARY_VALUES = {"numpy.generic", "numpy.dtype", "torch.dtype", "torch.device", "torch.layout"}
_LINKS = (types.FunctionType, types.MethodType, types.BuiltinFunctionType, functools.partial, weakref.ref)
FRAMEWORKS = ("torch", "transformers", "keras", "tensorflow", "jax", "lightning", "pytorch_lightning")
_FOREIGN = (
    *"""_thread. threading. multiprocessing. concurrent. subprocess. asyncio. socket. logging. tempfile. tqdm.
    rich. wandb. mlflow. tensorboardX. tokenizers. pyarrow. h5py. datasets.arrow_dataset. builtins.module
    torch._dynamo. torch._inductor. torch.fx.graph. torch.jit. torch.utils.tensorboard. torch.Script
    tensorflow.python.eager.polymorphic_function. tensorflow.python.data. wallaby.partitions.
    wallaby.models.Rows""".split(),
    *(
        f"{package}.{part}."
        for package in ("lightning.pytorch", "pytorch_lightning")
        for part in ("trainer.trainer", "strategies", "loggers")
    ),
)
_KERAS_COMPILED = ("train_function", "test_function", "predict_function", "history", "built")
_HEAP_TYPE = 1 << 9


@functools.lru_cache(4096)
def _ancestors(cls: Any) -> frozenset[str]:
    return frozenset(f"{it.__module__}.{it.__name__}" for it in cls.__mro__)


@functools.lru_cache(4096)
def native(cls: Any) -> Any:
    """The built-in or compiled class that holds the memory of an instance."""
    for base in cls.__mro__:
        is_compiled = isinstance(vars(base).get("__new__"), types.BuiltinFunctionType)
        if is_compiled or not base.__flags__ & _HEAP_TYPE:
            return base
        # A Python class adds only a pointer for each slot, for its dict and for its weak references.
        pointers = len(_slots(base)) + bool(base.__dictoffset__) + bool(base.__weakrefoffset__)
        if base.__basicsize__ > base.__base__.__basicsize__ + 8 * pointers:
            return base


@functools.lru_cache(4096)
def _kind_of_class(cls: Any) -> Kind:
    names = _ancestors(cls)
    if issubclass(cls, _VALUES) or names & _LIBRARY_VALUES:
        return Kind.VALUE
    if "torch.Tensor" in names or cls.__name__ in ("ndarray", "memmap") or buffers.is_variable(cls):
        return Kind.BUFFER
    if issubclass(cls, _LINKS) or "numpy.random._generator.Generator" in names:
        return Kind.LINK
    if "torch.nn.modules.module.Module" not in names and any(it.startswith(_FOREIGN) for it in names):
        return Kind.FOREIGN
    is_plain = native(cls) in (object, types.SimpleNamespace, types.CellType, *_CONTAINERS)
    return Kind.PLAIN if is_plain and not cls.__module__.startswith("pandas") else Kind.OPAQUE


def kind_of(value: Any) -> Kind:
    cls: Any = type(value)
    kind = _kind_of_class(cls)
    if kind is Kind.BUFFER and buffers.is_array(value) and value.dtype.kind not in "biufc":
        return Kind.OPAQUE
    return kind


@functools.lru_cache(4096)
def _slots(cls: Any) -> dict[str, Any]:
    members = (it for base in cls.__mro__ if "__slots__" in vars(base) for it in vars(base).items())
    return {name: it for name, it in members if isinstance(it, types.MemberDescriptorType)}


def _own(value: Any) -> dict[str, Any]:
    try:
        own: dict[str, Any] = object.__getattribute__(value, "__dict__")
    except AttributeError:
        return {}
    return own


@functools.lru_cache(4096)
def is_of_keras(cls: Any) -> bool:
    """Its private attributes are graphs and caches, except in a callback."""
    names = [it for it in _ancestors(cls) if it.startswith(("keras.", "tensorflow."))]
    return bool(names) and not any(".callbacks." in it for it in names)


def _keras_attributes(value: Any) -> dict[str, Any]:
    if isinstance(value, _CONTAINERS):
        return {name: it for name, it in _own(value).items() if name == "_storage"}
    return {
        name: it
        for name, it in _own(value).items()
        if name not in _KERAS_COMPILED and (name[0] != "_" or type(it) in (int, float) or buffers.is_array(it))
    }


def attributes(value: Any) -> dict[str, Any]:
    """Those of a plain object or a buffer, which `set_attribute` can change."""
    cls: Any = type(value)
    if cls in (dict, list, set) or buffers.is_variable(cls):
        return {}
    if cls is types.CellType:
        return dict(zip(["cell_contents"], gc.get_referents(value)))
    if cls is collections.OrderedDict:
        return dict(vars(value))
    found = {"__class__": cls, **(_keras_attributes(value) if is_of_keras(cls) else _own(value))}
    for name, slot in _slots(cls).items():
        with contextlib.suppress(AttributeError):
            found[name] = slot.__get__(value)
    if buffers.is_tensor(value):
        is_leaf = value.grad_fn is None
        found["requires_grad"] = is_leaf and value.requires_grad
        found["grad"] = value.grad if is_leaf else None
        found["_backward_hooks"] = value._backward_hooks if is_leaf else None
    elif type(found.get("step")) is types.FunctionType and hasattr(found["step"], "_wrapped_by_lr_sched"):
        # A scheduler wraps its optimizer's step only to warn of a wrong order of calls.
        del found["step"]
    return found


def set_attribute(value: Any, name: str, content: Any) -> None:
    if isinstance(getattr(type(value), name, None), property):
        _own(value)[name] = content
    else:
        object.__setattr__(value, name, content)


def links(value: Any) -> dict[str, Any]:
    """What an object refers to besides its attributes and items. None of it can be replaced."""
    cls: Any = type(value)
    if cls is types.FunctionType:
        if value.__globals__.get("__name__", "").partition(".")[0] in FRAMEWORKS:
            return {"__wrapped__": getattr(value, "__wrapped__", None)}
        cells = dict(zip(value.__code__.co_freevars, value.__closure__ or ()))
        return {**cells, "__defaults__": value.__defaults__, "__dict__": vars(value)}
    if _kind_of_class(cls) is Kind.LINK:
        names = ("__self__", "func", "args", "keywords", "bit_generator")
        return {name: getattr(value, name, None) for name in names}
    if "torch.jit._script.ScriptModule" in _ancestors(cls):
        return dict([*value.named_parameters(), *value.named_buffers()])
    if is_of_keras(cls) and hasattr(cls, "variables"):
        return {"variables": tuple(value.variables), "_layers": tuple(_own(value).get("_layers", ()))}
    return {}


def items(value: Any) -> list[Any]:
    """Those of a container. A dict gives keys and values in turn."""
    cls: Any = type(value)
    if cls in _CONTAINERS and not value:
        return []
    base = native(cls)
    if issubclass(base, dict):
        return [it for pair in base.items(value) for it in pair]
    if base in (set, frozenset):
        return sorted(base.__iter__(value), key=lambda it: repr(it) if kind_of(it) is Kind.VALUE else "")
    return list(base.__iter__(value)) if base in _CONTAINERS or issubclass(base, tuple) else []


def set_items(value: Any, content: list[Any]) -> None:
    cls: Any = type(value)
    base = native(cls)
    base.clear(value)
    if issubclass(base, dict):
        for key, inner in zip(content[::2], content[1::2]):
            base.__setitem__(value, key, inner)
    else:
        (set.update if base is set else base.extend)(value, content)


def reduced(value: Any) -> Any:
    """What the pickle protocol makes of an object: a name, or how to create it and its state."""
    reducer: Any = copyreg.dispatch_table.get(type(value))
    with warnings.catch_warnings():
        warnings.simplefilter("ignore", DeprecationWarning)
        found = reducer(value) if reducer else value.__reduce_ex__(4)
    return found if isinstance(found, str) else (*found, None, None, None)[:5]


class _Hasher(pickle.Pickler):
    def persistent_id(self, value: Any) -> Any:
        # The pickle of a tensor holds its address.
        return buffers.digest(value) if buffers.is_tensor(value) else None


def _digest(value: Any) -> str:
    digest = hashlib.sha1(usedforsecurity=False)
    hasher = _Hasher(types.SimpleNamespace(write=digest.update), 4)
    hasher.fast = True
    hasher.dump(value)
    return digest.hexdigest()


def fingerprint(value: Any) -> tuple[Any, Any]:
    """Of an opaque object: what only a new object can change, and what `__setstate__` can."""
    with contextlib.suppress(Exception):
        create, arguments, state, *contents = reduced(value)
        return _digest((create, arguments, [list(it or ()) for it in contents])), _digest(state)
    return _traces(value, 2), None


def _traces(value: Any, depth: int) -> Any:
    """What can be seen of the progress of a generator, a file or an iterator that cannot be pickled."""
    if isinstance(value, io.IOBase):
        with contextlib.suppress(OSError, ValueError):
            return None if value.writable() else value.tell()
        return "iterated"
    if type(value) in ATOMS or type(value).__name__ == "count":
        return repr(value)
    if not depth or not hasattr(type(value), "__next__"):
        return id(value)
    frame = getattr(value, "gi_frame", None)
    inner = [frame.f_lasti, *frame.f_locals.values()] if frame else gc.get_referents(value)
    left = 0
    with contextlib.suppress(Exception):
        left = operator.length_hint(value)
    return [left, *(_traces(it, depth - 1) for it in inner)]


def is_hidden(value: Any, fingerprint: tuple[Any, Any], is_own: bool) -> bool:
    """Whether it may have state that can be neither saved nor compared. `is_own`: no library holds it."""
    cls = type(value)
    if is_own and (cls.__name__ == "_lru_cache_wrapper" or isinstance(value, (threading.local, threading.Event))):
        return True
    if cls.__module__.startswith("multiprocessing.shared") or cls.__name__ == "memmap" and value.flags.writeable:
        return True
    is_machinery = cls.__module__.startswith(
        (*FRAMEWORKS, "builtins", "_abc", "_struct", "_csv", "weakref", "functools")
    )
    return fingerprint == (id(value), None) and (
        not is_machinery or cls.__name__ in ("SwigPyObject", "reader", "PyCapsule")
    )


def is_of_torch(value: Any) -> bool:
    """Whether it is a module, an optimizer or a scheduler."""
    cls: Any = type(value)
    return "torch" in sys.modules and any(it.startswith(("torch.nn.", "torch.optim.")) for it in _ancestors(cls))


def has_state_dict(value: Any) -> bool:
    """That of a Keras model on PyTorch does not count: its keys differ with each instance."""
    cls: Any = type(value)
    return all(callable(getattr(cls, it, None)) for it in ("state_dict", "load_state_dict")) and not is_of_keras(
        cls
    )
