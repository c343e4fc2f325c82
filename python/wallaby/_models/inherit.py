"""Makes a population's changed hyperparameters take effect after the donor's checkpoint is loaded.

Loading restores the donor's learning rate, momentum and the like. For a class, the model is built with both
configurations: the values in which the two differ follow from the change, and are carried into the loaded model.
For a function, PyTorch's optimizers and schedulers keep the values that they were created with.
"""

import functools
import json
import logging
import math
import numbers
import os
import sys
import types
import weakref
from collections.abc import Iterator
from typing import Any, Optional

# Larger or deeper containers are data, not settings.
_ITEMS_MAX = 1000
_DEPTH_MAX = 40

_SKIPPED = (type, types.ModuleType, types.FunctionType, types.MethodType, logging.Logger)
_RATE_NAMES = ("lr", "rate", "learning_rate")
_OPAQUE = object()


def _scalar(value: Any) -> Any:
    if value is None or isinstance(value, (str, numbers.Real)):
        return value
    is_mutable = any(hasattr(type(value), name) for name in ("assign", "fill_", "fill"))
    if not is_mutable or "float" not in str(getattr(value, "dtype", "")) or getattr(value, "requires_grad", False):
        return _OPAQUE
    if value.shape == ():
        return float(value.item() if hasattr(value, "item") else value.numpy())
    # A small constant, such as class weights.
    is_small = hasattr(value, "tolist") and math.prod(value.shape) <= _ITEMS_MAX
    return value.tolist() if is_small else _OPAQUE


def _children(value: Any) -> Optional[dict[Any, Any]]:
    if isinstance(value, _SKIPPED):
        return None
    if not isinstance(value, (dict, list, tuple)):
        value = getattr(value, "__dict__", None)
    if value is None or len(value) > _ITEMS_MAX:
        return None
    items = value.items() if isinstance(value, dict) else enumerate(value)
    return {key: inner for key, inner in items if isinstance(key, (str, int)) and key != "_as_built"}


def snapshot(value: Any, depth: int = 0, seen: Optional[dict[int, Any]] = None) -> Any:
    """The scalars that can be reached from an object, as nested dictionaries."""
    seen = {} if seen is None else seen
    scalar = _scalar(value)
    if scalar is not _OPAQUE:
        return scalar
    if id(value) not in seen:
        children = _children(value) if depth < _DEPTH_MAX else None
        if children is None:
            return _OPAQUE
        node: dict[Any, Any] = {}
        seen[id(value)] = node
        node.update((key, snapshot(inner, depth + 1, seen)) for key, inner in children.items())
    return seen[id(value)]


def merge(current: Any, old: Any, new: Any, seen: Optional[set[int]] = None) -> Any:
    """Applies the difference between two snapshots. A value that training has changed is rescaled."""
    seen = set() if seen is None else seen
    if id(current) in seen:
        return current
    if not (isinstance(old, dict) and isinstance(new, dict)):
        return _merge_scalar(current, old, new, seen)
    if not isinstance(current, tuple):
        seen.add(id(current))
    changed = {}
    for key, inner in (_children(current) or {}).items():
        twin = key
        if key not in old and isinstance(key, int) and isinstance(inner, dict) and "params" in inner:
            # A parameter group that was added during training.
            twin = len(old) - 1
        elif key == "lr" and "initial_lr" in old:
            twin = "initial_lr"
        if twin in old and twin in new and (merged := merge(inner, old[twin], new[twin], seen)) is not inner:
            changed[key] = merged
    if isinstance(current, tuple) and changed:
        items = [changed.get(at, inner) for at, inner in enumerate(current)]
        return getattr(current, "_make", tuple)(items)
    for key, merged in changed.items():
        (current if isinstance(current, (dict, list)) else vars(current))[key] = merged
    return current


def _merge_scalar(current: Any, old: Any, new: Any, seen: set[int]) -> Any:
    now = _scalar(current)
    if any(it is _OPAQUE or isinstance(it, dict) for it in (now, old, new)) or new in (old, now):
        return current
    if now != old:
        if not all(isinstance(it, numbers.Real) for it in (now, old, new)) or isinstance(now, int) or not old:
            return current
        new = now * new / old
    if now is current:
        return new
    seen.add(id(current))
    if hasattr(current, "assign"):
        current.assign(new)
    else:
        current[...] = current.new_tensor(new) if hasattr(current, "new_tensor") else new
    return current


def rates(model: Any) -> list[Any]:
    """A model's learning rates, and the positions of its schedulers."""
    found: list[Any] = []
    for name, part in getattr(model, "__dict__", {}).items():
        if name in _RATE_NAMES and isinstance(part, float):
            found.append(part)
        elif hasattr(type(part), "add_param_group"):
            found += [_scalar(group.get("lr")) for group in part.param_groups]
        elif "last_epoch" in getattr(part, "__dict__", {}):
            found.append(part.last_epoch)
    return found


def patch_torch() -> None:
    """Until the function's first report, loading an optimizer or a scheduler keeps the new hyperparameters."""
    import torch

    old, new = json.loads(os.environ["WALLABY_DONOR"]), json.loads(os.environ["WALLABY_CONFIG"])
    changes = {name: (old[name], it) for name, it in new.items() if old.get(name, it) != it}
    schedulers = torch.optim.lr_scheduler
    base = getattr(schedulers, "LRScheduler", None) or schedulers._LRScheduler
    _wrap(torch.optim.Optimizer, functools.partial(_load_optimizer, changes))
    for scheduler in _subclasses(base):
        _wrap(scheduler, _load_scheduler)


def _subclasses(base: Any) -> Iterator[type]:
    yield base
    for inner in base.__subclasses__():
        yield from _subclasses(inner)


def _wrap(owner: Any, replacement: Any) -> None:
    load = vars(owner).get("load_state_dict")
    loaded: weakref.WeakSet[Any] = weakref.WeakSet()

    def load_state_dict(self: Any, state_dict: Any) -> None:
        if "WALLABY_DONOR" not in os.environ or self in loaded:
            load(self, state_dict)
        else:
            loaded.add(self)
            replacement(self, lambda: load(self, state_dict))

    if load:
        owner.load_state_dict = load_state_dict


def _load_optimizer(changes: dict[str, tuple[Any, Any]], optimizer: Any, load: Any) -> None:
    built = [dict(group) for group in optimizer.param_groups]
    load()
    for group, fresh in zip(optimizer.param_groups, built):
        base = float(fresh.get("initial_lr", fresh["lr"]))
        if group.get("initial_lr"):
            ratio = base / float(group["initial_lr"])
            group["initial_lr"] = base
        else:
            exact = [pair for pair in changes.values() if pair[1] == base]
            named = [pair for name, pair in changes.items() if name.lower() in _RATE_NAMES]
            before, after = next(iter(exact + named), (1.0, 1.0))
            ratio = after / before if before else 1.0
            if not exact and not named and group["lr"] != base:
                print(f"wallaby: the loaded optimizer has lr {group['lr']}, not {base}", file=sys.stderr)
        rate = group["lr"] * ratio
        group.update((key, value) for key, value in fresh.items() if key != "params")
        group["lr"] = base if abs(rate - base) <= 1e-12 * base else rate


def _load_scheduler(scheduler: Any, load: Any) -> None:
    progress = ("last_epoch", "best", "num_bad_epochs", "cooldown_counter", "T_cur", "T_i")
    built = {name: it for name, it in vars(scheduler).items() if name[0] != "_" and name not in progress}
    load()
    vars(scheduler).update(built)
    if hasattr(scheduler, "_last_lr"):
        scheduler._last_lr = [group["lr"] for group in scheduler.optimizer.param_groups]
