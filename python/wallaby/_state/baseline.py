"""The objects of a model as `build` has left them."""

import collections
import weakref
from collections.abc import Iterator
from typing import Any, Callable, Optional

from . import buffers, objects
from .objects import ATOMS, Kind

ROOT = "self"

# Wallaby's own attributes, which each process sets anew.
_TRANSIENT = ("device", "_built", "_as_built")

# The items of these are a PyTorch module's attributes.
_REGISTRIES = ("._modules", "._parameters", "._buffers")

# Smaller frozen tensors, and less than this in all, are saved like any other.
_FROZEN_TENSOR_BYTES_MIN = 1 << 12
_FROZEN_BYTES_MIN = 1 << 20


class Node:
    """An object, and a shallow copy of its content."""

    def __init__(self, path: str, value: Any, kind: Kind):
        self.path, self.kind = path, kind
        self.hold(value)
        self.attributes: dict[str, Any] = {}
        self.items: list[Any] = []
        self.links: dict[str, Any] = {}
        self.layout = buffers.layout(value) if kind is Kind.BUFFER else {}
        self.fingerprint = objects.fingerprint(value) if kind is Kind.OPAQUE else (None, None)

    def hold(self, value: Any) -> None:
        """A tensor that training replaces must be freed. PyTorch cannot convert a weakly referenced parameter."""
        self.is_weak = type(value).__name__ == "Tensor" or self.path == ROOT and hasattr(value, "__weakref__")
        self.get: Callable[[], Any] = weakref.ref(value) if self.is_weak else lambda: value


def held(copied: Any) -> Any:
    """An attribute or item of a `Node` as it was in the object."""
    return copied.get() if type(copied) is Node else copied


def item_paths(path: str, value: Any, items: list[Any]) -> Iterator[str]:
    """Keys other than strings, such as the numbers of hooks, may differ between processes."""
    if not issubclass(type(value), dict):
        yield from (f"{path}[{at}]" for at in range(len(items)))
        return
    for at, key in enumerate(items[::2]):
        yield f"{path}.keys()[{at}]"
        if type(key) is not str:
            yield f"{path}.values()[{at}]"
        else:
            yield f"{path.rpartition('.')[0]}.{key}" if path.endswith(_REGISTRIES) else f"{path}[{key!r}]"


class Baseline:
    """All that can be reached from `root`, by path. `seed` is the one that it was built with."""

    def __init__(self, root: Any, seed: Optional[int] = None):
        self.seed = seed
        self.nodes: dict[str, Node] = {}
        #: The digests of the buffers that `build` reproduces, and that training has not changed.
        self.frozen: dict[str, str] = {}
        #: The one file that may lack those.
        self.partial_file: Optional[str] = None
        #: What the last save could not keep; None before the first.
        self.unsaved: Optional[list[str]] = None
        self.transient = {f"{ROOT}.{name}" for name in (*_TRANSIENT, *transient_names(root))}
        self._by_id: dict[int, Node] = {}
        self._queue: collections.deque[tuple[Node, Any]] = collections.deque()
        self._add(ROOT, root)
        self._read(*self._queue.pop())
        # The network names the weights, and not its optimizer.
        for first in sorted(self._queue, key=lambda it: it[0].path not in ("self.net", "self.model")):
            self._queue = collections.deque([first])
            while self._queue:
                self._read(*self._queue.popleft())

    def __reduce__(self) -> Any:
        """A copy of the model has other objects, and so no baseline."""
        return type(None), ()

    def node_at(self, address: int) -> Optional[Node]:
        node = self._by_id.get(address)
        return node if node and id(node.get()) == address else None

    def revive(self, node: Node, value: Any) -> None:
        node.hold(value)
        self._by_id[id(value)] = node

    def attributes(self, path: str, value: Any) -> dict[str, Any]:
        found = objects.attributes(value)
        return {name: it for name, it in found.items() if f"{path}.{name}" not in self.transient}

    def _add(self, path: str, value: Any) -> Any:
        if type(value) in ATOMS:
            return value
        kind = objects.kind_of(value)
        if kind is Kind.VALUE:
            for at, inner in enumerate(value if isinstance(value, tuple) else ()):
                self._add(f"{path}[{at}]", inner)
            return value
        if not (node := self.node_at(id(value))):
            while path in self.nodes:
                path += "'"
            kind = Kind.FOREIGN if path in self.transient else kind
            node = self.nodes[path] = self._by_id[id(value)] = Node(path, value, kind)
            self._queue.append((node, value))
        return node if node.is_weak else value

    def _read(self, node: Node, value: Any) -> None:
        path = node.path
        if node.kind in (Kind.PLAIN, Kind.BUFFER):
            found, node.items = self.attributes(path, value), objects.items(value)
            node.attributes = {name: self._add(f"{path}.{name}", it) for name, it in found.items()}
            # The members of a set have no position that another process could find.
            if not ATOMS.issuperset(map(type, node.items)) and not isinstance(value, set):
                node.items = list(map(self._add, item_paths(path, value, node.items), node.items))
        if node.kind in (Kind.PLAIN, Kind.LINK):
            node.links = {name: self._add(f"{path}.{name}", it) for name, it in objects.links(value).items()}

    def buffers(self) -> dict[str, Any]:
        """Those that training can change: not arrays that are read-only, or mapped from a file."""
        found = {path: node.get() for path, node in self.nodes.items() if node.kind is Kind.BUFFER}
        return {
            path: it
            for path, it in found.items()
            if it is not None and not buffers.has_no_data(it)
            if not (buffers.is_array(it) and (not it.flags.writeable or getattr(it, "filename", None)))
        }

    def untrained(self) -> dict[str, str]:
        """The digests of the large buffers that no optimizer trains; none unless they are worth leaving out."""
        optimizers = (it.get() for it in self.nodes.values() if hasattr(type(it.get()), "add_param_group"))
        groups = (group for it in optimizers for group in getattr(it, "param_groups", ()))
        trained = {id(it) for group in groups for it in group["params"] if it.requires_grad}
        found = {
            path: it
            for path, it in self.buffers().items()
            if id(it) not in trained and not getattr(it, "trainable", False) and ".optimizer." not in path
            if buffers.size(it) >= _FROZEN_TENSOR_BYTES_MIN
        }
        is_worthwhile = sum(map(buffers.size, found.values())) >= _FROZEN_BYTES_MIN
        return {path: buffers.digest(it) for path, it in found.items() if is_worthwhile}


def transient_names(model: Any) -> list[str]:
    own = getattr(model, "transient", ())
    return [own] if isinstance(own, str) else list(own) if isinstance(own, (tuple, list, set)) else []


def of(model: Any) -> Optional[Baseline]:
    """None outside a study."""
    found = getattr(model, "__dict__", {}).get("_as_built")
    return found if isinstance(found, Baseline) else None
