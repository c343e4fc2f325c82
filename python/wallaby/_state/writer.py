"""Writes a checkpoint: a safetensors file, with buffers as bytes and everything else as JSON.

In the JSON, an atom stands for itself and any other value is a list that starts with its tag.
"""

import base64
import collections
import json
import sys
import types
import weakref
from collections.abc import Iterable
from typing import Any

from .._models import checkpoint, determinism
from . import buffers, comparison, objects, reader
from .baseline import ROOT, Baseline, Node, held
from .objects import ATOMS, Kind

_ABSENT = object()
_TABLES = (dict, collections.OrderedDict, set)


def write(path: str, baseline: Baseline) -> None:
    """Copies at most one buffer at a time, and warns of each change that it cannot keep."""
    writer = _Writer(baseline)
    document = writer.document()
    entries, stored = writer.buffer_entries(may_omit=str(path) == baseline.partial_file)
    # The program knows a checkpoint without frozen weights by this first key.
    metadata = {"wallaby omits": "frozen weights"} if any("digest" in it for it in entries) else {}
    metadata[reader.KEY] = json.dumps({**document, "buffers": entries}, separators=(",", ":"))
    with open(path, "wb") as file:
        file.write(checkpoint.header({name: buffers.size(it) for name, it in stored.items()}, metadata))
        for value in stored.values():
            file.write(buffers.content(value))
    hidden = writer.hidden(owners=document["state_dicts"])
    baseline.unsaved = [*writer.unsaved, *hidden]
    for name in comparison.attributes(hidden)[:5]:
        determinism.warn(
            f"Wallaby cannot see the state of {name}, so each partition starts with it as build has made it. If "
            "training changes it, wrap it in an object with state_dict and load_state_dict. If not, set "
            f"transient = {[name.partition('.')[2]]} in the class"
        )
    for name, reason in writer.unsaved.items():
        # Without these, the restored network would be broken, not just behind.
        if name.endswith((".__class__", "._modules", "._parameters")):
            raise TypeError(
                f"training has changed the structure of {name.rpartition('.')[0]} in a way that cannot be saved "
                f"({reason}): make that change in build"
            )
    for name, reason in list(writer.unsaved.items())[:5]:
        determinism.warn(
            f"{name} has changed since build, but cannot be saved ({reason}), so each partition starts without "
            "the change. Create such an object in build, and keep what changes in numbers, tensors or plain "
            f"objects. If training does not depend on it, set transient = {[name.partition('.')[2]]} in the class"
        )


class _Writer:
    def __init__(self, baseline: Baseline):
        self._baseline, self._root = baseline, baseline.nodes[ROOT].get()
        self._writable = baseline.buffers()
        self._reached = {ROOT}
        self._queue = collections.deque([baseline.nodes[ROOT]])
        # New objects with their indices, by address. Holding them keeps the addresses unique.
        self._indices: dict[int, tuple[int, Any]] = {}
        self._objects: list[Any] = []
        self._buffers: list[Any] = []
        self._owners: list[Node] = []
        self.unsaved: dict[str, str] = {}
        # Opaque objects that have changed: True if `__setstate__` can restore them.
        self._changed: dict[str, bool] = {}
        for path, node in baseline.nodes.items():
            if node.kind is Kind.OPAQUE and (now := objects.fingerprint(node.get())) != node.fingerprint:
                self._changed[path] = now[0] == node.fingerprint[0] and hasattr(node.get(), "__setstate__")

    def document(self) -> dict[str, Any]:
        changes, state_dicts = {}, {}
        while self._queue or self._owners:
            if self._queue:
                node = self._queue.popleft()
                changes[node.path] = self._change(node)
            else:
                node = self._owners.pop()
                state_dicts[node.path] = self._state_dict(node)
        return {
            "seed": self._baseline.seed,
            "changes": {path: it for path, it in changes.items() if it},
            "state_dicts": {path: it for path, it in state_dicts.items() if it},
            "objects": self._objects,
        }

    def hidden(self, owners: Iterable[str]) -> list[str]:
        """The objects whose changes would go unnoticed, unless the `state_dict` of their owner covers them."""
        nodes = self._baseline.nodes
        covered = tuple(f"{it}." for it in owners if not objects.is_of_torch(nodes[it].get()))
        return [
            path
            for path, node in nodes.items()
            if node.kind is not Kind.PLAIN and path in self._reached and path not in self._baseline.transient
            if objects.is_hidden(node.get(), node.fingerprint, is_own=path.count(".") == 1)
            if not path.startswith(covered)
        ]

    def buffer_entries(self, may_omit: bool) -> tuple[list[dict[str, Any]], dict[str, Any]]:
        """A description of each buffer, and those whose bytes are stored, by name."""
        frozen, nodes = self._baseline.frozen, [self._baseline.node_at(id(it)) for it in self._buffers]
        views = buffers.views(dict(sorted(enumerate(self._buffers), key=lambda it: not nodes[it[0]])))
        entries, stored = [], {}
        for at, (value, node) in enumerate(zip(self._buffers, nodes)):
            entry, name = buffers.layout(value), node.path if node else str(at)
            if node:
                entry |= {"path": name} if entry == node.layout else {"path": name, "converted": True}
            if at in views:
                entry = {**(entry if node else {"shape": entry["shape"]}), "view": views[at]}
            elif (
                may_omit and name in frozen and "converted" not in entry and frozen[name] == buffers.digest(value)
            ):
                entry = {"path": name, "digest": frozen[name]}
            else:
                stored[name] = value
            entries.append(entry)
        if may_omit:
            self._baseline.frozen = {it["path"]: it["digest"] for it in entries if "digest" in it}
        return entries, stored

    def _change(self, node: Node) -> dict[str, Any]:
        path, value = node.path, node.get()
        change: dict[str, Any] = {}
        if path in self._changed:
            self._put(change, "state", path, lambda: self._encode(objects.reduced(value)[2]))
        for name, inner in objects.links(value).items() if node.links else ():
            if not self._is_same(node.links.get(name, _ABSENT), inner):
                self.unsaved[f"{path}.{name}"] = "it is read-only"
        if node.kind not in (Kind.PLAIN, Kind.BUFFER):
            return change
        if path in self._writable:
            self._buffers.append(value)
        is_attribute = path.count(".") == 1 and "[" not in path and path != "self.config"
        if objects.has_state_dict(value) and path != ROOT and (is_attribute or not objects.is_of_torch(value)):
            self._owners.append(node)
        # The model's own numbers are always kept, since `build` may have drawn them without a seed.
        attributes, items = self._baseline.attributes(path, value), objects.items(value)
        for name, inner in attributes.items():
            if (
                path == ROOT
                and type(inner) in ATOMS
                or not self._is_same(node.attributes.get(name, _ABSENT), inner)
            ):
                self._put(change.setdefault("set", {}), name, f"{path}.{name}", lambda it=inner: self._encode(it))
        if deleted := [name for name in node.attributes if name not in attributes]:
            change["deleted"] = deleted
        is_own = is_attribute and items and ATOMS.issuperset(map(type, items))
        if is_own or not self._are_same(node.items, items):
            self._put(change, "items", path, lambda: list(map(self._encode, items)))
        return change

    def _state_dict(self, node: Node) -> dict[str, Any]:
        """For state that only the object can reach. Its tensors are mostly views, which take no space."""
        found: dict[str, Any] = {}
        inner = [it for it in self.unsaved if it.startswith(f"{node.path}.")]
        self._put(found, "state", f"{node.path}.state_dict()", lambda: self._encode(node.get().state_dict()))
        if found and inner and not objects.is_of_torch(node.get()):
            found["is_needed"] = True
            self.unsaved = {path: reason for path, reason in self.unsaved.items() if path not in inner}
        return found

    def _is_same(self, copied: Any, value: Any) -> bool:
        """Whether a reference is as it was. What it refers to is then looked at in its turn."""
        before = held(copied)
        if type(before) is not type(value) or before is None and copied is not None:
            return False
        if type(value) in ATOMS:
            return before is value or repr(before) == repr(value)
        if objects.kind_of(value) is Kind.VALUE:
            return (
                self._are_same(before, value) if isinstance(value, tuple) else before is value or before == value
            )
        node = self._baseline.node_at(id(value))
        return before is value and (node is None or self._reach(node))

    def _are_same(self, copied: Any, values: Any) -> bool:
        return all([*map(self._is_same, copied, values), len(copied) == len(values)])

    def _reach(self, node: Node) -> bool:
        """False if the object has to be replaced."""
        # Most objects of a network are its empty tables of hooks.
        if type(node.get()) in _TABLES and not node.items and not node.get():
            return True
        can_restore = self._changed.get(node.path, True)
        if can_restore and node.path not in self._reached:
            self._reached.add(node.path)
            self._queue.append(node)
        return can_restore

    def _attempt(self, encode: Any) -> Any:
        """Forgets the objects of an encoding that fails."""
        object_count, buffer_count = len(self._objects), len(self._buffers)
        try:
            return encode()
        except Exception:
            del self._objects[object_count:], self._buffers[buffer_count:]
            while len(self._indices) > object_count:
                self._indices.popitem()
            raise

    def _put(self, target: dict[str, Any], key: str, path: str, encode: Any) -> None:
        try:
            target[key] = self._attempt(encode)
        except MemoryError:
            raise
        except Exception as error:
            self.unsaved[path] = str(error)

    def _encode(self, value: Any) -> Any:
        cls = type(value)
        if cls is int and value >> 32 and (node := self._baseline.node_at(value)):
            return ["id", node.path]
        if cls in ATOMS:
            return value
        if cls is bytes:
            return ["bytes", base64.b64encode(value).decode()]
        if cls in (tuple, frozenset):
            return [cls.__name__, *map(self._encode, objects.items(value))]
        if (node := self._baseline.node_at(id(value))) and self._reach(node):
            return ["built", node.path]
        if isinstance(value, type) or cls is types.FunctionType and "<" not in value.__qualname__:
            return self._by_name(value, value.__qualname__)
        if objects.kind_of(value) is Kind.VALUE:
            return self._reduced(value)
        if id(value) not in self._indices:
            index = len(self._objects)
            self._indices[id(value)] = index, value
            self._objects.append(None)
            self._objects[index] = self._new(value)
        return ["new", self._indices[id(value)][0]]

    def _by_name(self, value: Any, name: str) -> Any:
        if value is types.CellType:
            return ["global", "types", "CellType"]
        module = getattr(value, "__module__", None) or type(value).__module__
        # The script has another name in each way of running it.
        for candidate in ([""] if module == type(self._root).__module__ else []) + [module]:
            if reader.find(self._root, candidate, name) is value:
                return ["global", candidate, name]
        for node in self._baseline.nodes.values():
            if node.attributes.get("__class__") is value:
                return ["type", node.path]
        raise TypeError(f"{name} is not defined at the top of a module")

    def _new(self, value: Any) -> Any:
        kind = objects.kind_of(value)
        cls: Any = type(value)
        if cls.__module__.startswith("pyarrow"):
            return self._reduced(value)
        if kind is Kind.FOREIGN or kind is Kind.PLAIN and objects.links(value) or buffers.is_variable(cls):
            raise TypeError(f"it holds a new {cls.__name__}")
        if cls is types.FunctionType:
            return self._closure(value)
        if cls is weakref.ref:
            return ["weak", self._encode(value())]
        if kind not in (Kind.PLAIN, Kind.BUFFER) or buffers.has_no_data(value):
            return self._reduced(value)
        try:
            return self._attempt(lambda: self._plain(value, kind))
        except TypeError:
            # The class may know how to do without the part that failed, as a metric of torchmetrics does.
            if kind is Kind.BUFFER or not hasattr(cls, "__setstate__") or hasattr(cls, "add_param_group"):
                raise
            return self._reduced(value)

    def _closure(self, function: Any) -> Any:
        """Its code is found again inside the function that defines it."""
        module, outer = function.__globals__.get("__name__"), function.__qualname__.partition(".<locals>")[0]
        module = "" if module == type(self._root).__module__ else module
        name = function.__code__.co_name
        codes = reader.inner_codes(reader.find(self._root, module, outer), name)
        places = [at for at, it in enumerate(codes) if it[0] is function.__code__]
        if not places:
            raise TypeError(f"{function.__qualname__} is not defined inside a named function")
        parts = function.__closure__, function.__defaults__, function.__kwdefaults__
        attributes = {name: self._encode(it) for name, it in vars(function).items()}
        return ["closure", module, outer, name, places[0], function.__qualname__, attributes, self._encode(parts)]

    def _plain(self, value: Any, kind: Kind) -> Any:
        attributes = {} if buffers.is_array(value) else objects.attributes(value)
        attributes.pop("__class__", None)
        if kind is Kind.BUFFER:
            is_subclass = buffers.is_tensor(value) and type(value) is not sys.modules["torch"].Tensor
            start = ["buffer", self._encode(type(value)) if is_subclass else None, len(self._buffers)]
            self._buffers.append(value)
            for name in ("requires_grad", "grad", "_backward_hooks"):
                if attributes.get(name) is None or attributes[name] is False:
                    attributes.pop(name, None)
        else:
            arguments: tuple[Any, ...] = ((), value.maxlen) if isinstance(value, collections.deque) else ()
            arguments = (value.default_factory,) if isinstance(value, collections.defaultdict) else arguments
            start = ["plain", self._encode(type(value)), list(map(self._encode, arguments))]
        encoded = {name: self._encode(it) for name, it in attributes.items()}
        return [*start, encoded, list(map(self._encode, objects.items(value)))]

    def _reduced(self, value: Any) -> Any:
        found = objects.reduced(value)
        if isinstance(found, str):
            return self._by_name(value, found)
        *parts, listed, keyed = found
        return ["call", *map(self._encode, (*parts, tuple(listed or ()), tuple(keyed or ())))]
