"""Runs a function with `[data]` for as long as its trial stays on this node, and at most for one epoch.

The function is called, resumes from its folder, and gets shards from `wallaby.shards()` or `wallaby.visits()`.
Now and then it saves and goes on. When its next shard is elsewhere, it saves, and an exception ends the call. At
the end of an epoch its loop ends instead, so it validates and reports, and it is stopped at the next epoch's first
shard.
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
from .._loops import readers
from .._models import determinism, generators, inherit
from ..partitions import Shards
from . import resuming, state_checks, units
from .resuming import LOOP, VISITS
from .wire import Wire

_Save = Optional[Callable[[], Any]]


class _Leave(BaseException):
    """Ends the call of the function."""


class _Epoch:
    def __init__(self, items: Callable[["_Epoch"], Iterator[Any]]):
        self._items = items(self)

    def __iter__(self) -> Iterator[Any]:
        if getattr(self._items, "gi_frame", None) is None:
            raise RuntimeError("these shards have been trained on: call wallaby.shards() again in each epoch")
        return self

    def __next__(self) -> Any:
        return next(self._items)

    def __length_hint__(self) -> int:
        raise RuntimeError(
            f"the shards are on several nodes, and cannot be listed: train inside `{LOOP}`, or inside "
            f"`{VISITS}` to get a list for each node"
        )


class Hop:
    """What `wallaby.shards`, `wallaby.visits` and `wallaby.report` do during one call of the function."""

    def __init__(self, function: Callable[..., Any], order: units.Order, wire: Wire):
        self._function, self._order, self._wire = function, order, wire
        self._owner = (os.getpid(), threading.get_ident())
        # "starting", "training", "validating", "draining" (see `_epoch`), "left" or "resuming".
        self._phase = "starting"
        self._save: _Save = None
        self._is_direct, self._has_broken = True, False
        # The reports since the last shard.
        self._metrics: dict[str, float] = {}
        # The function's variables at its first shard, at its save, once drained, and once it has resumed.
        self._values: dict[str, resuming.Variables] = {}
        self._buffers: dict[str, readers.Buffers] = {}
        self._late_rows = readers.LateRows()
        # Fails the trial, whatever the function does about it.
        self._refusal: Optional[RuntimeError] = None
        self._frames: list[types.FrameType] = []
        self._gradients = state_checks.Gradients()

    def run(self) -> dict[str, Any]:
        order, programs.hop = self._order, self
        os.environ["WALLABY_BUDGET"] = str(order["epochs"])
        if order["donor"]:
            os.environ["WALLABY_DONOR"] = json.dumps(order["donor"])
            if "torch" in sys.modules:
                inherit.patch_torch()
        result = self._call(order["epoch"] - 1)
        if self._refusal:
            raise self._refusal
        if self._phase in ("left", "draining"):
            self._check()
        else:
            self._finish(result)
        objective = {name: it for name, it in self._metrics.items() if name == os.environ["WALLABY_METRIC"]}
        # The node fails a trial whose unit returns a value that is not finite.
        diverged = {name: it for name, it in objective.items() if not math.isfinite(it)}
        return {"metrics": diverged, "has_broken": self._has_broken}

    def shards(self, save: _Save) -> _Epoch:
        return _Epoch(lambda epoch: self._epoch(epoch, save, is_whole=False))

    def visits(self, save: _Save) -> _Epoch:
        return _Epoch(lambda epoch: self._epoch(epoch, save, is_whole=True))

    def validation(self) -> list[Any]:
        self._end_draining()
        if not self._order["validation"]:
            self._require_own_thread()
            self._order["validation"] = self._wire.validation()
        paths = self._order["validation"]
        return self._parts({**self._order, "shards": paths, "rows": paths[0]})

    def report(self, metrics: dict[str, float]) -> None:
        self._end_draining()
        if self._phase in ("starting", "training", "validating"):
            self._metrics |= metrics

    def _call(self, epochs_done: int) -> Any:
        os.environ["WALLABY_EPOCH"] = str(epochs_done)
        generators.seed(self._order["trial_seed"])
        try:
            return self._function(json.loads(json.dumps(self._order["config"])))
        except _Leave:
            return None
        except Exception:
            # The rest of an epoch's code need not work in the middle of the epoch.
            if self._phase != "draining":
                raise
            return None

    def _parts(self, order: units.Order) -> list[Any]:
        rows = units.rows_of(order, self._wire.progress)
        return rows.paths if isinstance(rows, Shards) else [rows]

    def _require_own_thread(self) -> None:
        if self._owner != (os.getpid(), threading.get_ident()):
            refusal = RuntimeError(
                "a loader cannot read ahead in the shards from another thread or process: create it inside "
                f"`{VISITS}`, and give it the paths"
            )
            if self._owner[0] == os.getpid():
                # The function may wait for this thread forever.
                print(f"RuntimeError: {refusal}", file=sys.stderr, flush=True)
                os._exit(1)
            raise refusal

    def _epoch(self, epoch: _Epoch, save: _Save, is_whole: bool) -> Iterator[Any]:
        self._begin(epoch, save)
        order = self._order
        while True:
            parts = self._parts(order)
            while is_whole and not order["ends_visit"]:
                self._wire.advance(order, {}, joins=True)
                parts += self._parts(order)
            for item in [parts] if is_whole else parts:
                self._discard_reports()
                yield item
                self._require_own_thread()
            self._discard_reports()
            if order["closes_epoch"]:
                break
            # The first checkpoint of some code is tested before much training depends on it.
            goes_on = order["route"] and not (order["check"] and self._is_direct)
            step = self._wire.advance(order, {}, can_save=self._is_direct) if goes_on else "leave"
            if step == "save":
                self._pause()
            elif step == "leave":
                self._store_and_note()
                if self._is_direct and not resuming.has_idle_model(self._values["first"], self._values["saved"]):
                    self._leave()
                if evidence := readers.collector(epoch):
                    self._refusal = resuming.reading_ahead(evidence)
                    self._leave()
                # If the end of the shards makes a loader hand out more rows, the save has missed those.
                self._phase = "draining"
                shutil.copytree(programs.folder(), self._kept_folder(), symlinks=True)
                self._late_rows.watch()
                if not self._late_rows.is_watching:
                    determinism.warn(
                        "wallaby.shards() is not read by a `for` statement, so Wallaby cannot tell whether a hop "
                        f"loses rows that were read ahead: train inside `{VISITS}`"
                    )
                return
        # The function may return without another save.
        self._call_save()
        self._phase = "validating"
        self._wire.enter("validating")

    def _begin(self, epoch: _Epoch, save: _Save) -> None:
        """Ends the call, unless this is its first loop over the shards."""
        self._require_own_thread()
        self._end_draining()
        if self._phase == "training":
            self._note_break(
                "the last loop over wallaby.shards() has not ended: an epoch needs all shards, or a report "
                "after its break"
            )
        self._save = save
        if self._phase == "validating":
            self._store_and_note()
            self._leave()
        if self._phase == "resuming":
            self._note("resumed")
        if self._phase != "starting":
            raise _Leave
        self._wire.enter("checking")
        self._note("first")
        self._phase, self._is_direct = "training", readers.is_direct(epoch)
        os.environ.pop("WALLABY_DONOR", None)
        self._globals = state_checks.Globals(self._function)
        if self._order["epoch"] == 1 and readers.is_counted(epoch):
            determinism.warn(
                "enumerate or zip over wallaby.shards() starts again whenever the function resumes: if the "
                "position matters, count in a variable that you save"
            )
        generators.set_states(self._order["generators"] or {})
        self._wire.enter("training")

    def _discard_reports(self) -> None:
        if self._metrics:
            determinism.warn("only a report after the loop over wallaby.shards() counts; the others are ignored")
            self._metrics = {}

    def _note_break(self, refusal: str) -> None:
        """The function has left its loop, which ends the epoch."""
        if not self._metrics or not (self._order["route"] or self._order["closes_epoch"]):
            raise RuntimeError(refusal)
        self._phase, self._has_broken = "validating", True

    def _call_save(self) -> None:
        self._wire.enter("saving")
        if self._save:
            self._save()

    def _pause(self) -> None:
        """Ends the unit, and waits inside the loop for the trial's next one."""
        self._call_save()
        self._store(has_ended=False)
        self._wire.respond({"metrics": {}, "loaded": True, "warnings": determinism.warnings()})
        order = self._wire.next_order()
        if order is None:
            os._exit(0)
        self._order.update(order, validation=self._order["validation"])
        self._wire.enter("training")

    def _store_and_note(self) -> None:
        self._call_save()
        self._store(has_ended=False)
        self._wire.enter("checking")
        self._note("saved")
        if self._gradients.are_pending(it for _, it in resuming.variables(self._frames)):
            determinism.warn(f"{state_checks.PENDING_GRADIENTS}: step at the end of each shard")
        if changed := self._globals.changed():
            determinism.warn(
                f"training changes the global {state_checks.listed(list(changed))}, and each visit runs in a "
                "new process: save and load it, and make it local, so that Wallaby can check that"
            )

    def _leave(self) -> NoReturn:
        self._phase = "left"
        raise _Leave

    def _end_draining(self) -> None:
        if self._phase == "draining":
            raise _Leave

    def _finish(self, result: Any) -> None:
        """The function has returned."""
        metric = os.environ["WALLABY_METRIC"]
        returned = programs.numbers(result if isinstance(result, dict) else {metric: result})
        if any(self._metrics.get(name, it) != it for name, it in returned.items()):
            determinism.warn("a function with [data] is ranked by its reports, and not by the value it returns")
        self._metrics = {**returned, **self._metrics}
        refusal = (
            f"the function returned in epoch {self._order['epoch']} before it had trained on all of [data]: "
            f"in each epoch, run `{LOOP}` to its end, or report after a break. If it loads its own data, "
            "remove [data], or data= in Python"
        )
        if self._phase == "starting":
            raise RuntimeError(refusal)
        if self._phase == "training" and not self._metrics and self._order["route"] and self._order["epoch"] > 1:
            # Its last report was that of the previous epoch.
            self._has_broken = True
        elif self._phase == "training":
            self._note_break(refusal)
        # No save has followed the last training step.
        if self._has_broken or not self._is_direct:
            self._call_save()
        self._wire.enter("saving")
        self._store(has_ended=True)

    def _store(self, has_ended: bool) -> None:
        if not any(names for _, _, names in os.walk(programs.folder())):
            raise units.StateLost(f"wallaby.folder() is empty: write a checkpoint there, in the save of `{LOOP}`")
        if self._phase == "validating" and not self._metrics:
            raise RuntimeError("an epoch has no metrics: call wallaby.report after the loop over its shards")
        metrics = {name: it for name, it in self._metrics.items() if math.isfinite(it)}
        self._epochs_done = int(self._order["epoch"] - (self._phase != "validating"))
        header = {"reports": self._epochs_done, "has_ended": has_ended, "metrics": metrics}
        self._wire.store_folder(header, generators.states())

    def _note(self, moment: str) -> None:
        self._frames = resuming.running(Hop._call.__code__)
        self._values[moment], self._buffers[moment] = resuming.values(self._frames), readers.buffers()

    def _kept_folder(self) -> str:
        return f"{self._order['next']}.saved"

    def _put_folder_back(self) -> None:
        """The code after the loop may have saved again, which does not count."""
        for entry in os.scandir(programs.folder()):
            (shutil.rmtree if entry.is_dir(follow_symlinks=False) else os.remove)(entry.path)
        for entry in os.scandir(self._kept_folder()):
            shutil.move(entry.path, os.path.join(programs.folder(), entry.name))
        os.rmdir(self._kept_folder())

    def _check(self) -> None:
        """Resumes the function from what it has saved, up to its first shard, and compares its variables."""
        drained, is_drained = {}, self._phase == "draining"
        if is_drained:
            drained = resuming.values(self._frames)
            self._put_folder_back()
        self._frames, self._save, self._phase = [], None, "resuming"
        gc.collect()
        self._call(self._epochs_done)
        if "resumed" not in self._values:
            raise units.StateLost(
                "after loading its save, the function returns: save the current epoch, not the next"
            )
        before, after, resumed = (self._values[it] for it in ("first", "saved", "resumed"))
        buffered = readers.lost(self._buffers["saved"], self._buffers["resumed"], is_drained)
        late = resuming.trained_late if self._late_rows.is_watching else resuming.changed_late
        if evidence := buffered or self._late_rows.evidence or late(before, after, resumed, drained):
            raise resuming.reading_ahead(evidence)
        resuming.compare(before, after, resumed, is_in_first_epoch=self._epochs_done == 0)
        if self._order["check"] and all(after.get(name) == it for name, it in before.items()):
            determinism.warn(f"a partition has changed no variable of the function: train inside `{LOOP}`")
