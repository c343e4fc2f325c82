"""Puts a checkpoint's values into the objects that `build` has made."""

import base64
import contextlib
import functools
import importlib
import inspect
import json
import sys
import types
import weakref
from collections.abc import Iterator
from typing import Any, Optional

from .._models import checkpoint, determinism
from . import buffers, objects
from .baseline import ROOT, Baseline, Node, held, of
from .objects import Kind

#: The entry of the file's metadata, with the number of its layout.
KEY = "wallaby state 2"


class FrozenWeightsDiffer(ValueError):
    """`build` has not reproduced what a checkpoint left out."""


class _Gone(LookupError):
    """The checkpoint refers to something that this code does not have."""


def document_of(path: str) -> Optional[dict[str, Any]]:
    """None for any other kind of checkpoint."""
    text = checkpoint.metadata(path).get(KEY)
    return dict(json.loads(text)) if text else None


def read(path: str, model: Any) -> bool:
    """False, without any change, for another kind of checkpoint."""
    document = document_of(path)
    if document is None:
        return False
    baseline = vars(model)["_as_built"] = of(model) or Baseline(model, document["seed"])
    _Reader(baseline, document).restore(checkpoint.tensors(path)[0])
    return True


def find(root: Any, module: str, name: str) -> Any:
    """A global, or None. The module "" is the one that defines the model's class."""
    first, *rest = name.split(".")
    with contextlib.suppress(ImportError, AttributeError, StopIteration):
        if module:
            return functools.reduce(getattr, [first, *rest], importlib.import_module(module))
        own = type(root).__module__
        methods = (it for base in type(root).__mro__ if base.__module__ == own for it in vars(base).values())
        scopes = [
            *(getattr(it, "__globals__", {}) for it in methods),
            getattr(sys.modules.get(own), "__dict__", {}),
        ]
        return functools.reduce(getattr, rest, next(it[first] for it in scopes if first in it))
    return None


def inner_codes(function: Any, name: str) -> list[tuple[Any, Any]]:
    """The code of the functions of this name that `function` defines, each with its globals."""
    function = inspect.unwrap(getattr(function, "__func__", function))
    codes = [function.__code__] if hasattr(function, "__code__") else []
    for code in codes:
        codes += [it for it in code.co_consts if isinstance(it, types.CodeType)]
    return [(it, function.__globals__) for it in codes[1:] if it.co_name == name]


class _Reader:
    def __init__(self, baseline: Baseline, document: dict[str, Any]):
        self._baseline, self._document, self._root = baseline, document, baseline.nodes[ROOT].get()
        self._has_gpu = any("device" in it.layout for it in baseline.nodes.values())
        self._buffers: dict[int, Any] = {}
        self._objects: dict[int, Any] = {}

    def restore(self, stored: dict[str, Any]) -> None:
        self._restore_buffers(self._document["buffers"], stored)
        for node in self._baseline.nodes.values():
            self._reset(node)
        for path, change in self._document["changes"].items():
            with _unless_gone(path):
                self._apply(path, self._built(path), change)
        for path, saved in self._document["state_dicts"].items():
            with _unless_gone(path):
                owner, state = self._built(path), self._decode(saved["state"])
                # Loading may replace or convert what is right already, as an optimizer does.
                if "is_needed" in saved or not _are_equal(owner.state_dict(), state):
                    owner.load_state_dict(state)

    def _restore_buffers(self, entries: list[dict[str, Any]], stored: dict[str, Any]) -> None:
        nodes = [self._baseline.nodes.get(it.get("path", "")) for it in entries]
        built = {at: it.get() for at, it in enumerate(nodes) if it and it.kind is Kind.BUFFER}
        built = self._buffers = {at: it for at, it in built.items() if it is not None}
        for at, entry in enumerate(entries):
            _require_fitting(entry, built.get(at))
        self._baseline.frozen = {it["path"]: it["digest"] for it in entries if "digest" in it}
        owners = [it.get("view", [at])[0] for at, it in enumerate(entries)]
        for at, (owner, *_) in buffers.views(built).items():
            if owners[at] != owners[owner] and buffers.is_tensor(built[at]):
                built[at].data = built[at].data.clone()
        for at, entry in sorted(enumerate(entries), key=lambda it: "view" in it[1]):
            if "digest" in entry:
                continue
            if "view" in entry:
                data = buffers.view(built[owners[at]], entry["shape"], *entry["view"][1:])
            else:
                data = buffers.decoded(entry, stored[entry.get("path", str(at))])
                if at in built and "converted" not in entry:
                    buffers.overwrite(built[at], data)
                    continue
                data = buffers.created(entry, data, self._has_gpu)
            if buffers.is_tensor(built.get(at)):
                built[at].data = data
            elif at in built:
                if built[at].shape != data.shape:
                    built[at].resize(data.shape, refcheck=False)
                buffers.overwrite(built[at], data)
            else:
                built[at] = data
                if (node := nodes[at]) and node.kind is Kind.BUFFER:
                    self._baseline.revive(node, data)
                elif "path" in entry:
                    determinism.warn(f"the checkpoint has {entry['path']}, which build no longer makes")

    def _reset(self, node: Node) -> None:
        """A model that has trained since `build` can load a checkpoint too."""
        value = node.get()
        if node.kind not in (Kind.PLAIN, Kind.BUFFER) or value is None:
            return
        now = self._baseline.attributes(node.path, value)
        for name, copied in node.attributes.items():
            if name not in now or now[name] is not held(copied):
                objects.set_attribute(value, name, held(copied))
        items = list(map(held, node.items))
        if list(map(id, items)) != list(map(id, objects.items(value))):
            objects.set_items(value, items)

    def _apply(self, path: str, value: Any, change: dict[str, Any]) -> None:
        for name, encoded in change.get("set", {}).items():
            with _unless_gone(f"{path}.{name}"):
                objects.set_attribute(value, name, self._decode(encoded))
        for name in change.get("deleted", ()):
            with contextlib.suppress(AttributeError):
                object.__delattr__(value, name)
        if "items" in change:
            objects.set_items(value, list(map(self._decode, change["items"])))
        if "state" in change:
            value.__setstate__(self._decode(change["state"]))

    def _built(self, path: str) -> Any:
        if path not in self._baseline.nodes:
            raise _Gone(path)
        return self._baseline.nodes[path].get()

    def _decode(self, encoded: Any, index: int = -1) -> Any:
        """`index` is that of a new object, which its own content may refer to."""
        if type(encoded) is not list:
            return encoded
        tag, *parts = encoded
        if tag in ("built", "id", "type"):
            built = self._built(parts[0])
            if tag == "type":
                return self._baseline.nodes[parts[0]].attributes["__class__"]
            return id(built) if tag == "id" else built
        if tag == "new":
            if parts[0] not in self._objects:
                self._objects[parts[0]] = self._decode(self._document["objects"][parts[0]], parts[0])
            return self._objects[parts[0]]
        if tag == "bytes":
            return base64.b64decode(parts[0])
        if tag in ("tuple", "frozenset"):
            return (tuple if tag == "tuple" else frozenset)(map(self._decode, parts))
        if tag == "global":
            if (found := find(self._root, *parts)) is None:
                raise _Gone(parts[1])
            return found
        if tag == "closure":
            return self._closure(*parts)
        if tag == "weak":
            target = self._decode(parts[0])
            return weakref.ref(set() if target is None else target)
        return self._called(index, *parts) if tag == "call" else self._filled(index, tag, *parts)

    def _closure(self, module: str, outer: str, name: str, place: int, title: str, own: Any, parts: Any) -> Any:
        codes = inner_codes(find(self._root, module, outer), name)
        if place >= len(codes):
            raise _Gone(title)
        cells, defaults, keyword_defaults = self._decode(parts)
        function = types.FunctionType(*codes[place], name, defaults, cells)
        function.__qualname__, function.__kwdefaults__ = title, keyword_defaults
        vars(function).update({key: self._decode(it) for key, it in own.items()})
        return function

    def _filled(self, index: int, tag: str, cls: Any, source: Any, attributes: Any, items: list[Any]) -> Any:
        cls = self._decode(cls)
        if tag == "plain":
            value = objects.native(cls).__new__(cls)
            objects.native(cls).__init__(value, *map(self._decode, source))
        else:
            value = self._buffers[source].as_subclass(cls) if cls else self._buffers[source]
        self._objects[index] = value
        for name, encoded in attributes.items():
            objects.set_attribute(value, name, self._decode(encoded))
        if items:
            objects.set_items(value, list(map(self._decode, items)))
        return value

    def _called(self, index: int, create: Any, arguments: Any, *contents: Any) -> Any:
        value = self._objects[index] = self._decode(create)(*self._decode(arguments))
        state, listed, keyed = map(self._decode, contents)
        for item in listed:
            value.append(item)
        for key, item in keyed:
            value[key] = item
        if state is not None and hasattr(value, "__setstate__"):
            value.__setstate__(state)
        else:
            for part in state if isinstance(state, tuple) else [state]:
                for name, inner in (part or {}).items():
                    objects.set_attribute(value, name, inner)
        return value


@contextlib.contextmanager
def _unless_gone(path: str) -> Iterator[None]:
    """Weights stay usable after an edit of the class, or an upgrade of a library."""
    try:
        yield
    except _Gone as missing:
        determinism.warn(f"{path} is not restored, because the code that loads it has no {missing}")


def _require_fitting(entry: dict[str, Any], built: Any) -> None:
    if "digest" in entry:
        if built is None or buffers.digest(built) != entry["digest"]:
            raise FrozenWeightsDiffer(
                f"{entry['path']} is frozen and not in this checkpoint, but build has given it other values than "
                "when the trial began. Provide the same pretrained weights on each machine, or start a study "
                "with save_frozen = True in the class"
            )
    elif built is not None and "converted" not in entry and list(built.shape) != entry["shape"]:
        raise ValueError(
            f"size mismatch for {entry['path']}: {entry['shape']} as saved, {list(built.shape)} after build"
        )


def _are_equal(one: Any, other: Any) -> bool:
    if one is other or type(one) is not type(other):
        return one is other
    if isinstance(one, (dict, list, tuple)):
        return len(one) == len(other) and all(map(_are_equal, objects.items(one), objects.items(other)))
    if objects.kind_of(one) is Kind.BUFFER:
        is_shared = buffers.layout(one) == buffers.layout(other) and buffers.views({0: one, 1: other})
        return bool(is_shared) or buffers.digest(one) == buffers.digest(other)
    return repr(one) == repr(other)
