"""Hashes a value by its content, with the same result in every process.

Objects are taken apart with the pickle protocol. Whatever that cannot take apart is reported, never skipped.
"""

import abc
import copyreg
import enum
import hashlib
import io
import os
import pathlib
import sys
import types
import warnings
import weakref
from collections.abc import Iterable
from typing import Any, Optional

from . import array_content

_SCALARS = frozenset({type(None), bool, int, float, complex, str, type(...), type(NotImplemented)})

# Classes that cannot affect a result, as `package.Class`. Their subclasses in installed packages count too.
_IRRELEVANT = frozenset(
    """
    logging.Logger logging.Handler logging.LoggerAdapter loguru.Logger rich.Console tqdm.tqdm torch.SummaryWriter
    _thread.lock _thread.RLock threading.Condition threading.Event threading.Semaphore multiprocessing.SemLock
    concurrent.Executor _abc._abc_data
    """.split()
)

# Handles of data that lies elsewhere. Their own state says nothing about it.
_EXTERNAL = frozenset(
    """
    sqlalchemy.Engine sqlalchemy.Connection sqlalchemy.Session botocore.BaseClient fsspec.AbstractFileSystem
    pyspark.DataFrame ray.Dataset tempfile.TemporaryDirectory
    """.split()
)

_RANDOM_GENERATORS = frozenset(
    "random.Random numpy.RandomState numpy.Generator numpy.BitGenerator torch.Generator".split()
)


def class_names(value: Any) -> set[str]:
    """The classes of a value, as `package.Class`. Matching by name avoids importing the packages."""
    return {_class_name(kind) for kind in type(value).__mro__}


def _class_name(kind: type) -> str:
    return f"{str(kind.__module__).partition('.')[0]}.{kind.__name__}"


class Fingerprint(abc.ABC):
    """Hashes data. A subclass handles code, and receives what is not part of the hash."""

    def __init__(self) -> None:
        # The size of the arrays and byte strings hashed so far.
        self.size_bytes = 0
        # Holding the objects keeps their ids from being reused.
        self._digests: dict[int, tuple[bytes, Any]] = {}

    @abc.abstractmethod
    def code_parts(self, value: Any) -> Optional[list[Any]]:
        """What a function, class or module consists of; None for other values."""

    @abc.abstractmethod
    def is_project_class(self, kind: type) -> bool:
        """Whether the user has defined the class."""

    @abc.abstractmethod
    def on_uncompared(self, kind: str) -> None:
        """An object of this class could not be hashed."""

    @abc.abstractmethod
    def on_volatile(self, aspect: str, digest: bytes) -> None:
        """State that an unchanged script may not reproduce, such as unseeded weights."""

    @abc.abstractmethod
    def on_texts(self, texts: Iterable[str]) -> None:
        """A string or those of a list, which may name files."""

    def digest(self, value: Any) -> bytes:
        kind = type(value)
        if kind in _SCALARS:
            if kind is str:
                self.on_texts([value])
            return _hash(ascii(value).encode())
        if kind in (bytes, bytearray, memoryview):
            self.size_bytes += len(value)
            return _hash(b"bytes" + _hash(value))
        if id(value) not in self._digests:
            # A reference back to an object that is being hashed gets this placeholder.
            self._digests[id(value)] = (_hash(b"cycle %s" % _class_name(kind).encode()), value)
            self._digests[id(value)] = (self._digest_of_object(value), value)
        return self._digests[id(value)][0]

    def _digest_of_object(self, value: Any) -> bytes:
        whole = hashlib.sha256(type(value).__name__.encode())
        try:
            for part in self._parts(value):
                whole.update(self.digest(part))
        except Exception:
            self.on_uncompared(_class_name(type(value)))
            return _hash(_class_name(type(value)).encode())
        return whole.digest()

    def _parts(self, value: Any) -> list[Any]:
        kind = type(value)
        if kind in (list, tuple):
            return self._items(value)
        if kind in (dict, types.MappingProxyType):
            return [list(value), list(value.values())]
        if kind in (set, frozenset):
            return self._unordered(value)
        if (parts := self.code_parts(value)) is not None:
            return parts
        names = class_names(value)
        if _is_irrelevant(value, names) and not self.is_project_class(kind):
            return []
        if names & _EXTERNAL:
            self.on_uncompared(_class_name(kind))
            return [kind, getattr(value, "url", None) if "sqlalchemy.Engine" in names else None]
        if names & _RANDOM_GENERATORS:
            return self._random_generator(value)
        if "torch.Module" in names and "torch._Loss" not in names and hasattr(value, "_buffers"):
            return self._torch_module(value)
        if "torch.Parameter" in names:
            self.on_volatile("weights", self.digest(value.data))
            return [tuple(value.shape), str(value.dtype), value.requires_grad]
        if "keras.Layer" in names:
            # Its pickle contains the time, and its configuration has numbered layer names.
            self.on_volatile("weights or configuration", self.digest([value.get_weights(), value.get_config()]))
            return [kind, [tuple(weight.shape) for weight in value.weights]]
        if "gymnasium.Env" in names and value.unwrapped._np_random is not None:
            # A reset has drawn a random state.
            self.on_volatile("state", self.digest(self._object(value)))
            return [kind, value.spec, str(value)]
        if (parts := array_content.parts_of(value, names)) is not None:
            return [*parts, kind, _attributes(value)] if self.is_project_class(kind) else parts
        return self._object(value)

    def _items(self, items: Any) -> list[Any]:
        if not _SCALARS.issuperset(map(type, items)):
            return list(items)
        self.on_texts(item for item in items if type(item) is str)
        return [ascii(items).encode()]

    def _unordered(self, items: Any) -> list[Any]:
        if _SCALARS.issuperset(map(type, items)):
            return self._items(sorted(items, key=ascii))
        return sorted(map(self.digest, items))

    def _random_generator(self, generator: Any) -> list[Any]:
        if _is_seeded_per_trial(generator):
            return []
        state = generator.get_state() if hasattr(generator, "get_state") else _reduce(generator)[1:3]
        self.on_volatile("random state", self.digest(state))
        # NumPy keeps the seed. Without one, it draws 128 bits.
        seed = getattr(getattr(getattr(generator, "bit_generator", None), "seed_seq", None), "entropy", None)
        return [type(generator), seed if isinstance(seed, int) and seed < 2**64 else None]

    def _torch_module(self, module: Any) -> list[Any]:
        state = dict(vars(module))
        if buffers := dict(state.pop("_buffers").items()):
            self.on_volatile("weights", self.digest(buffers))
        # Hooks are keyed by a process-wide counter.
        hooks = {
            name: list(it.values()) for name, it in state.items() if "_hooks" in name and isinstance(it, dict)
        }
        return [type(module), list(buffers), _by_name({**state, **hooks})]

    def _object(self, value: Any) -> list[Any]:
        kind = type(value)
        if isinstance(value, enum.Enum):
            return [kind, value.name, value.value]
        if isinstance(value, pathlib.PurePath):
            return [str(value)]
        if isinstance(value, weakref.ref):
            return [value()]
        if isinstance(value, (set, frozenset)):
            return [kind, set(value), _attributes(value)]
        # The user's `__getstate__` may leave out what matters.
        own = _attributes(value) if self.is_project_class(kind) else None
        try:
            reduced = _reduce(value)
        except Exception:
            if hasattr(kind, "__array__"):
                return [kind, value.__array__(), own]
            self.on_uncompared(_class_name(kind))
            return [kind, own]
        if isinstance(reduced, str):
            return [kind, reduced, own]
        make, arguments, state, items, pairs = (*reduced, None, None, None)[:5]
        return [kind, make, arguments, _by_name(state), list(items or ()), list(pairs or ()), own]


def _hash(content: Any) -> bytes:
    return hashlib.sha256(content).digest()


def _reduce(value: Any) -> Any:
    reducer = copyreg.dispatch_table.get(type(value))
    with warnings.catch_warnings():
        warnings.simplefilter("ignore")
        return reducer(value) if reducer else value.__reduce_ex__(4)


def _attributes(value: Any) -> Any:
    return _by_name(getattr(value, "__dict__", None))


def _by_name(state: Any) -> Any:
    """The order in which attributes were set does not matter."""
    if type(state) is not dict or not all(type(name) is str for name in state):
        return state
    # Some objects keep the `id` of an attribute, to notice when it is replaced.
    addresses = set(map(id, state.values()))
    is_address = {name: type(value) is int and value in addresses for name, value in state.items()}
    return [(name.encode(), state[name]) for name in sorted(state) if not is_address[name]]


def _is_irrelevant(value: Any, names: set[str]) -> bool:
    if isinstance(value, io.IOBase) and not isinstance(value, (io.BytesIO, io.StringIO)):
        # What was read from a closed file is in other variables.
        return value.closed or not value.readable()
    # The environment variables that the code names are compared one by one.
    return value is os.environ or value is sys.stdout or value is sys.stderr or bool(names & _IRRELEVANT)


def _is_seeded_per_trial(generator: Any) -> bool:
    places = [("random", "_inst"), ("numpy.random.mtrand", "_rand"), ("torch", "default_generator")]
    return any(getattr(sys.modules.get(module), name, None) is generator for module, name in places)
