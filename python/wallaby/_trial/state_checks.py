"""Names state of a class that no checkpoint of ours holds, and settings that have no effect."""

import contextlib
import sys
import types
import weakref
from collections.abc import Iterator
from typing import Any

from .._models import determinism
from .._state import baseline, buffers, comparison
from ..keras_model import KerasModel
from ..lightning_model import LightningModel
from ..models import Rows, TorchModel
from ..partitions import Shards
from . import shared_state

_NAMES_MAX = 5

PENDING_GRADIENTS = (
    "gradients that no optimizer step has applied are lost between partitions, unless you save them"
)


def listed(names: list[str]) -> str:
    more = len(names) - _NAMES_MAX
    return ", ".join(names[:_NAMES_MAX]) + (f" and {more} more" if more > 0 else "")


def has_own_checkpoint(trial: Any) -> bool:
    return getattr(type(trial), "save", None) not in (TorchModel.save, KerasModel.save)


def warn_of_lost(built: comparison.Values, trained: comparison.Values, restored: comparison.Values) -> bool:
    """Whether a class's own save and load lose anything."""
    paths = [it for it in comparison.lost(built, trained, restored) if restored.get(it) == built.get(it)]
    if names := list(dict.fromkeys(it.partition("[")[0].partition(".keys()")[0] for it in paths)):
        names = [it for it in names if not any(it.startswith(f"{other}.") for other in names)]
        determinism.warn(
            f"training changes {listed(names)}, which your save and load do not restore: save it too, or, if "
            "training does not depend on it, name it in the class attribute transient"
        )
    return bool(names)


@contextlib.contextmanager
def watching(trial: Any, rows: Any, order: dict[str, Any]) -> Iterator[None]:
    """Surrounds a training pass."""
    if not order.get("complete_state"):
        yield
        return
    shared = _class_values(trial) if order.get("check") else None
    reachable = shared_state.Snapshot(type(trial)) if order.get("check") else None
    with contextlib.closing(Gradients(is_needed=has_own_checkpoint(trial))) as gradients:
        yield
    # An override that calls ours saves them.
    code = getattr(getattr(trial, "save", None), "__code__", None)
    is_extended = code and {"super", "save"}.issubset(code.co_names)
    if not is_extended and gradients.are_pending(getattr(trial, "__dict__", {}).values()):
        determinism.warn(f"{PENDING_GRADIENTS}: step at the end of train")
    if shared is not None and reachable:
        names = [name for name, it in _class_values(trial).items() if shared.get(name) != it]
        names += [it for it in reachable.changed() if it not in getattr(trial, "transient", ())]
        if names:
            determinism.warn(
                f"training changes {listed(list(dict.fromkeys(names)))}, which a worker's trials share and no "
                "checkpoint holds: set it on self in build, or, if it is a cache, name it in transient"
            )
    for warning in _unused(trial, rows):
        determinism.warn(warning)


def counters(trial: Any) -> dict[str, str]:
    """The model's own numbers, and the lengths of its lists."""
    return {
        f"self.{name}": repr(len(it) if type(it) is list else it)
        for name, it in getattr(trial, "__dict__", {}).items()
        if type(it) in (int, float, bool, list, type(None)) and name not in getattr(trial, "transient", ())
    }


def network_state(trial: Any) -> dict[str, str]:
    """The digests of the network's tensors that are no parameters, such as statistics and recurrent states."""
    if isinstance(trial, KerasModel):
        found = {it.path: it for layer in trial.model._flatten_layers() for it in layer._non_trainable_variables}
        found = {name: it for name, it in found.items() if "seed_generator" not in name}
        for layer in trial.model._flatten_layers():
            states = sys.modules["keras"].tree.flatten(getattr(layer, "states", None))
            found |= {f"{layer.name}.states[{at}]": it for at, it in enumerate(states) if hasattr(it, "assign")}
    elif isinstance(trial, TorchModel) and hasattr(getattr(trial, "net", None), "named_buffers"):
        found = dict(trial.net.named_buffers("self.net"))
        for path, module in trial.net.named_modules(prefix="self.net"):
            # Pruning computes these in each forward pass, and selects its next mask by them.
            names = [it.removesuffix("_orig") for it in module._parameters.keys() if it.endswith("_orig")]
            found |= {f"{path}.{it}": getattr(module, it) for it in names if hasattr(module, f"{it}_mask")}
    else:
        found = {}
    transient = getattr(baseline.of(trial), "transient", ())
    return {name: buffers.digest(it) for name, it in found.items() if name not in transient}


def _class_values(trial: Any) -> dict[str, comparison.Values]:
    """The content of the class's own attributes."""
    own = (it for it in type(trial).__mro__ if it.__module__.partition(".")[0] not in ("wallaby", "builtins"))
    return {
        f"{cls.__name__}.{name}": comparison.values_of(name, value)
        for cls in own
        for name, value in vars(cls).items()
        if not name.startswith("__") and not hasattr(type(value), "__get__")
        if name not in getattr(trial, "transient", ()) and name not in getattr(trial, "__dict__", ())
    }


class Gradients:
    """Knows which gradients an optimizer has applied."""

    def __init__(self, is_needed: bool = True):
        self._applied: weakref.WeakKeyDictionary[Any, list[Any]] = weakref.WeakKeyDictionary()
        register = getattr(sys.modules.get("torch.optim.optimizer"), "register_optimizer_step_post_hook", None)
        self._hook = register(self._note) if register and is_needed else None

    def close(self) -> None:
        if self._hook:
            self._hook.remove()

    def _note(self, optimizer: Any, *_: Any) -> None:
        self._applied[optimizer] = [(weakref.ref(it), it._version) for it in _gradients(optimizer)]

    def are_pending(self, values: Any) -> bool:
        """Whether an optimizer among `values` has accumulated gradients that no step has used."""
        applied = {(id(ref()), version) for each in self._applied.values() for ref, version in each}
        optimizers = (it for it in values if self._hook and hasattr(type(it), "add_param_group"))
        found = (it for optimizer in optimizers for it in _gradients(optimizer))
        return any((id(it), it._version) not in applied and it.abs().sum() > 0 for it in found)


def _gradients(optimizer: Any) -> list[Any]:
    return [it.grad for group in optimizer.param_groups for it in group["params"] if it.grad is not None]


def _overrides(trial: Any, *names: str) -> bool:
    methods = (getattr(type(trial), it, None) for it in names)
    return any(isinstance(it, types.FunctionType) and not it.__module__.startswith("wallaby.") for it in methods)


def _is_read(trial: Any, name: str) -> bool:
    """Whether the class's own methods, other than `build`, mention an attribute."""
    own = (it for it in type(trial).__mro__ if not it.__module__.startswith("wallaby."))
    methods = (it for cls in own for key, it in vars(cls).items() if key != "build" and hasattr(it, "__code__"))
    return any(name in it.__code__.co_names for it in methods)


def _unused(trial: Any, rows: Any) -> Iterator[str]:
    """After a pass: the overrides and settings of a subclass of ours that neither we nor it use."""
    if not isinstance(trial, (TorchModel, KerasModel)):
        return
    if isinstance(rows, Shards) and _overrides(trial, "scores") and not hasattr(trial, "validate"):
        yield "scores is not called for the metrics of shards: define validate(self, rows) to compute them from it"
    if not isinstance(trial, TorchModel):
        return
    if isinstance(rows, Rows) and _overrides(trial, "loader") and not _is_read(trial, "loader"):
        yield "loader is not called for a preprocessed table: set data.raw = true, or override train"
    if isinstance(trial, LightningModel):
        names = "precision max_steps limit_train_batches limit_val_batches val_check_interval strategy".split()
        names += ["check_val_every_n_epoch"]
        if _overrides(trial, "loss") and trial._framework_validates():
            yield "loss is not called in a LightningModel: compute it in training_step"
    else:
        names = ["gradient_clip_val", "accumulate_grad_batches", "callbacks", "class_weight"]
        names = [] if _overrides(trial, "step", "train", "loss") else names
        for name, part in vars(trial).items():
            if (
                getattr(part, "__dict__", {}).get("last_epoch") == 0
                and not _is_read(trial, name)
                and rows.epoch > 1
            ):
                yield f"self.{name} is never stepped: call its step in step or in end_epoch"
    for name in names:
        if getattr(trial, name, None) is not None and not _is_read(trial, name):
            yield f"Wallaby does not apply self.{name}: apply it in your own code, or remove it"
