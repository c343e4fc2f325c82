"""Names state of a class that no checkpoint of ours holds, and settings that have no effect."""

import contextlib
import re
import sys
import types
import weakref
from collections.abc import Iterator
from typing import Any, Callable

from .._models import determinism
from .._state import baseline, comparison
from ..keras_model import KerasModel
from ..lightning_model import LightningModel
from ..models import Rows, TorchModel
from ..partitions import Shards
from . import shared_state

_NAMES_MAX = 5
_TRIALS_MAX = 256

PENDING_GRADIENTS = (
    "gradients that no optimizer step has applied are lost between partitions, unless you save them"
)


def listed(names: list[str]) -> str:
    more = len(names) - _NAMES_MAX
    return ", ".join(names[:_NAMES_MAX]) + (f" and {more} more" if more > 0 else "")


def has_own_checkpoint(trial: Any) -> bool:
    return getattr(type(trial), "save", None) not in (TorchModel.save, KerasModel.save)


class OwnCheckpoints:
    """Tests a class's own `save` and `load` on each value, when a trial first changes it in this worker."""

    def __init__(self) -> None:
        self._tested: dict[int, set[int]] = {}
        self.is_lossy = False

    def untested(self, trial: int, before: comparison.Values, after: comparison.Values) -> list[str]:
        tested = self._tested.get(trial, ())
        return [it for it in comparison.changed(before, after) if _pattern(it) not in tested]

    def test(self, trial: int, paths: list[str], *stages: comparison.Values) -> None:
        """`stages` are the model as it is built, trained and restored."""
        built, trained, restored = stages
        # A value that is as `build` made it says nothing about `load`.
        paths = [it for it in paths if built.get(it) != trained.get(it)]
        self._tested.setdefault(trial, set()).update(map(_pattern, paths))
        if len(self._tested) > _TRIALS_MAX:
            del self._tested[next(iter(self._tested))]
        lost = [
            it
            for it in paths
            if restored.get(it) != trained.get(it)
            # A handle has another address once it is loaded, and a number may have another type.
            if restored.get(it) == built.get(it) or isinstance(restored.get(it), comparison.Digest)
        ]
        if lost:
            self.is_lossy = True
            determinism.warn(
                f"training changes {listed(comparison.attributes(lost))}, which your save and load do not "
                "restore: save it too, or, if training does not depend on it, name it in transient"
            )


def _pattern(path: str) -> int:
    """The items of a list count as one value, since a history grows with each pass."""
    return hash(re.sub(r"\[\d+\]", "", path))


class Globals(shared_state.Snapshot):
    """Also compares large values, and the content of libraries' objects."""

    def __init__(self, function: Any, ignored: Any = ()):
        self._ignored = ignored
        super().__init__(function)

    def _variable(self, name: str, read: Callable[[], Any]) -> Iterator[Any]:
        return iter(()) if name in self._ignored else super()._variable(name, read)

    def _fingerprint(self, read: Callable[[], Any]) -> Any:
        # Objects may do anything when they are inspected.
        with contextlib.suppress(Exception):
            return super()._fingerprint(read), comparison.values_of("", read())
        return super()._fingerprint(read)


@contextlib.contextmanager
def watching_shared(trial: Any) -> Iterator[None]:
    """Names the class attributes and globals that a unit changes."""
    cls = type(trial)
    # `_class_values` covers the class itself.
    ignored = {*baseline.transient_names(trial), cls.__name__, "__class__"}
    shared, reachable = _class_values(cls, ignored), Globals(cls, ignored)
    yield
    if names := [*comparison.changed(shared, _class_values(cls, ignored)), *reachable.changed()]:
        determinism.warn(
            f"training changes {listed(list(dict.fromkeys(names)))}, which a worker's trials share and no "
            "checkpoint holds: set it on self in build, or, if it is a cache, name it in transient"
        )


@contextlib.contextmanager
def watching(trial: Any, rows: Any) -> Iterator[None]:
    """Surrounds a training pass."""
    with contextlib.closing(Gradients(is_needed=has_own_checkpoint(trial))) as gradients:
        yield
    # An override that calls ours saves them.
    code = getattr(getattr(trial, "save", None), "__code__", None)
    is_extended = code and {"super", "save"}.issubset(code.co_names)
    if not is_extended and gradients.are_pending(getattr(trial, "__dict__", {}).values()):
        determinism.warn(f"{PENDING_GRADIENTS}: step at the end of train")
    for warning in _unused(trial, rows):
        determinism.warn(warning)


def discarded(before: comparison.Values, trial: Any) -> list[str]:
    """A warning if validation has changed the model."""
    ours = ("self._log.", "self._loop._state.metrics") if isinstance(trial, LightningModel) else ()
    paths = [it for it in comparison.changed(before, comparison.values(trial)) if not it.startswith(ours)]
    if not (names := comparison.attributes(paths)):
        return []
    return [
        f"validation changes {listed(names)}, which is discarded, unlike in a plain loop: if training depends on "
        "it, change it in end_epoch instead; if not, name it in the class attribute transient"
    ]


def _class_values(model: type, ignored: set[str]) -> dict[str, comparison.Values]:
    """The content of the class's own attributes."""
    own = (it for it in model.__mro__ if it.__module__.partition(".")[0] not in ("wallaby", "builtins"))
    return {
        f"{cls.__name__}.{name}": comparison.values_of(name, value)
        for cls in own
        for name, value in vars(cls).items()
        if not name.startswith("__") and not hasattr(type(value), "__get__")
        if name not in ignored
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
