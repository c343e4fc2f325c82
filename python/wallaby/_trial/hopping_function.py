"""Runs one training unit of a function with `[data]`.

The function is called, resumes from its folder, and gets the unit's shards from `wallaby.shards()`. When it asks
for more, it saves, and an exception ends the call. In the last unit of an epoch its loop ends instead, so it
validates and reports, and it is stopped at the next epoch's first shard. Each unit starts from the folder, so the
result does not depend on where the trial has run.
"""

import gc
import json
import math
import os
import shutil
import sys
import threading
import types
from collections.abc import Iterator
from typing import Any, Callable, NoReturn, Optional

from .. import programs
from .._models import determinism, generators, inherit
from .._state import comparison, objects
from ..partitions import Shards
from . import state_checks, units
from .saved_folder import SavedFolder

_Save = Optional[Callable[[], Any]]

_LOOP = "for shard in wallaby.shards(save=…)"
_STATE_DICT = ".state_dict()"


class _Leave(BaseException):
    """Ends the call of the function."""


class _Epoch:
    def __init__(self, shards: Iterator[Any]):
        self._shards = shards

    def __iter__(self) -> Iterator[Any]:
        if getattr(self._shards, "gi_frame", None) is None:
            raise RuntimeError("these shards have been trained on: call wallaby.shards() again in each epoch")
        return self

    def __next__(self) -> Any:
        return next(self._shards)

    def __length_hint__(self) -> int:
        raise RuntimeError(f"the shards are on several nodes, and cannot be listed: train inside `{_LOOP}`")


class Hop:
    """What `wallaby.shards` and `wallaby.report` do during one unit."""

    def __init__(self, function: Callable[..., Any], order: units.Order, tell: Callable[[int, int], None]):
        self._function, self._order, self._tell = function, order, tell
        self._folder, self._owner = SavedFolder(programs.folder()), (os.getpid(), threading.get_ident())
        self._phase = "starting"
        self._epochs: list[_Epoch] = []
        self._metrics: dict[str, float] = {}
        self._generators: Any = {}
        # The function's variables at its first shard, at its save, and once it has resumed from that.
        self._values: list[dict[str, comparison.Values]] = []
        self._gradients = state_checks.Gradients()

    def run(self) -> dict[str, Any]:
        order, programs.hop = self._order, self
        header, self._generators = self._folder.restore(order["state"])
        if header.get("has_ended"):
            shutil.copyfile(order["state"], order["next"])
            determinism.warn(
                "the function has returned before budget.epochs, so its later epochs repeat its last report"
            )
            return {"metrics": {}}
        os.environ["WALLABY_BUDGET"] = str(order["epochs"])
        if order["donor"]:
            os.environ["WALLABY_DONOR"] = json.dumps(order["donor"])
            if "torch" in sys.modules:
                inherit.patch_torch()
        result = self._call(order["epoch"] - 1)
        if self._phase != "left":
            self._finish(result)
        else:
            self._check()
        objective = {name: it for name, it in self._metrics.items() if name == os.environ["WALLABY_METRIC"]}
        # The node fails a trial whose unit returns a value that is not finite.
        return {"metrics": {name: it for name, it in objective.items() if not math.isfinite(it)}}

    def shards(self, save: _Save) -> _Epoch:
        self._epochs.append(_Epoch(self._epoch(save)))
        return self._epochs[-1]

    def validation(self) -> list[Any]:
        paths = self._order["validation"]
        return self._parts({**self._order, "shards": paths, "rows": paths[0]})

    def report(self, metrics: dict[str, float]) -> None:
        if self._phase == "validating":
            self._metrics |= metrics
        elif self._phase in ("starting", "training"):
            determinism.warn("only a report after the loop over wallaby.shards() counts; the others are ignored")

    def _call(self, epochs_done: int) -> Any:
        os.environ["WALLABY_EPOCH"] = str(epochs_done)
        generators.seed(self._order["trial_seed"])
        try:
            return self._function(json.loads(json.dumps(self._order["config"])))
        except _Leave:
            return None

    def _parts(self, order: units.Order) -> list[Any]:
        rows = units.rows_of(order, self._tell)
        return rows.paths if isinstance(rows, Shards) else [rows]

    def _epoch(self, save: _Save) -> Iterator[Any]:
        if self._owner != (os.getpid(), threading.get_ident()):
            raise RuntimeError(f"a loader cannot read ahead in the shards: create it inside `{_LOOP}`")
        if self._phase == "training":
            raise RuntimeError("the last loop over wallaby.shards() has not ended: an epoch needs all shards")
        if self._phase == "validating":
            self._leave(save)
        self._note_values()
        if self._phase != "starting":
            raise _Leave
        self._phase = "training"
        os.environ.pop("WALLABY_DONOR", None)
        self._globals = state_checks.Globals(self._function)
        generators.set_states(self._generators)
        if self._order["epoch"] == 1 and _is_counted(self._epochs):
            determinism.warn(
                "enumerate or zip over wallaby.shards() starts again with each partition: if the position "
                "matters, count in a variable that you save"
            )
        yield from self._parts(self._order)
        if not self._order["closes_epoch"]:
            self._leave(save)
        # The function may return without another save.
        self._save(save)
        self._phase = "validating"

    def _save(self, save: _Save) -> None:
        self._folder.note_save()
        if save:
            save()
            self._folder.note_save()

    def _leave(self, save: _Save) -> NoReturn:
        self._save(save)
        self._store(has_ended=False)
        self._note_values()
        if self._gradients.are_pending(it for _, it in _variables()):
            determinism.warn(f"{state_checks.PENDING_GRADIENTS}: step at the end of each shard")
        if changed := self._globals.changed():
            determinism.warn(
                f"training changes the global {state_checks.listed(list(changed))}, and each partition runs in a "
                "new process: save and load it, and make it local, so that Wallaby can check that"
            )
        self._phase = "left"
        raise _Leave

    def _finish(self, result: Any) -> None:
        if self._phase != "validating":
            raise RuntimeError(
                f"the function returned in epoch {self._order['epoch']} before it had trained on all of [data]: "
                f"in each epoch, run `{_LOOP}` to its end. If it loads its own data, remove [data]"
            )
        metric = os.environ["WALLABY_METRIC"]
        returned = programs.numbers(result if isinstance(result, dict) else {metric: result})
        if any(self._metrics.get(name, it) != it for name, it in returned.items()):
            determinism.warn("a function with [data] is ranked by its reports, and not by the value it returns")
        self._metrics = {**returned, **self._metrics}
        self._store(has_ended=True)

    def _store(self, has_ended: bool) -> None:
        if not self._folder.files():
            raise units.StateLost(f"wallaby.folder() is empty: write a checkpoint there, in the save of `{_LOOP}`")
        if self._phase == "validating" and not self._metrics:
            raise RuntimeError("an epoch has no metrics: call wallaby.report after the loop over its shards")
        metrics = {name: it for name, it in self._metrics.items() if math.isfinite(it)}
        header = {"reports": self._epochs_done(), "has_ended": has_ended, "metrics": metrics}
        self._folder.write(self._order["next"], header, generators.states())

    def _epochs_done(self) -> int:
        return int(self._order["epoch"] - (not self._order["closes_epoch"]))

    def _note_values(self) -> None:
        if self._phase != "left":
            found = dict(_variables())
            found |= {
                name + _STATE_DICT: it.state_dict()
                for name, it in found.items()
                if objects.is_of_torch(it) and objects.has_state_dict(it)
            }
            for name, module in list(found.items()):
                if objects.is_of_torch(module) and hasattr(module, "named_modules"):
                    found[f"{name}.training"] = {path: it.training for path, it in module.named_modules()}
            self._values.append({name: comparison.values_of(name, it) for name, it in found.items()})

    def _check(self) -> None:
        """Resumes the function from what it has saved, up to its first shard, and compares its variables."""
        self._epochs.clear()
        gc.collect()
        self._folder.restore(self._order["next"])
        self._phase = "resuming"
        self._call(self._epochs_done())
        if len(self._values) < 3:
            raise units.StateLost(
                "after loading its save, the function returns: save the current epoch, not the next"
            )
        before, after, resumed = self._values[:3]
        lost = {it: comparison.lost(before.get(it, {}), after[it], resumed[it]) for it in after if it in resumed}
        advice = (
            "save it in the save of wallaby.shards, and load it when the function starts. Code between the start "
            "of an epoch and its loop over the shards runs again for each partition"
        )
        if names := [lost[it][0] for it in lost if lost[it] and it.endswith(_STATE_DICT)]:
            raise units.StateLost(f"{state_checks.listed(names)} differs once the function has resumed: {advice}")
        if not self._order["closes_epoch"] and self._order["epoch"] == 1:
            # Within the first epoch, a resumed function is where a new one starts.
            moved = [it for it in after if _is_next(before.get(it), after[it], resumed.get(it), it)]
            if moved:
                determinism.warn(
                    f"{state_checks.listed(moved)} is one ahead once the function has resumed: if it counts "
                    "epochs, resume the saved one, not the next"
                )
        if paths := [it[0].partition(".keys()")[0] for it in lost.values() if it]:
            determinism.warn(
                f"{state_checks.listed(paths)} differs once the function has resumed. If it matters, {advice}"
            )
        if self._order["check"] and all(after.get(name) == it for name, it in before.items()):
            determinism.warn(f"a partition has changed no variable of the function: train inside `{_LOOP}`")


def _is_next(before: Any, after: Any, resumed: Any, name: str) -> bool:
    """Whether an integer that training has left alone comes back larger by one."""
    value = str(after.get(name))
    return bool(before == after and value.isdigit() and resumed == {name: str(int(value) + 1)})


def _is_counted(iterators: list[Any], depth: int = 3) -> bool:
    """Whether an `enumerate` or a `zip` reads from these, also through a progress bar."""
    readers = gc.get_referrers(*iterators)
    if any(type(it) in (enumerate, zip) for it in readers):
        return True
    between = [it for it in readers if type(it) in (tuple, map, types.GeneratorType, types.FrameType)]
    return bool(between) and depth > 1 and _is_counted(between, depth - 1)


def _variables() -> Iterator[tuple[str, Any]]:
    """The local variables of the user's functions that are running."""
    frame: Optional[types.FrameType] = sys._getframe()
    seen = set()
    while frame and frame.f_code is not Hop._call.__code__:
        if frame.f_globals.get("__name__", "").partition(".")[0] not in ("wallaby", "tqdm", "rich", "torch"):
            for name, value in list(frame.f_locals.items()):
                if name.isidentifier() and not isinstance(value, (_Epoch, types.FunctionType)):
                    yield f"{frame.f_code.co_name}'s {name}" if name in seen else name, value
                    seen.add(name)
        frame = frame.f_back
