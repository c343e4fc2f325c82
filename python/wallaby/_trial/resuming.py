"""Compares the variables of a function that hops: at its first shard, at its save, and once it has resumed."""

import sys
import types
from collections.abc import Iterator
from typing import Any, Optional

from .._loops import readers
from .._models import determinism
from .._state import comparison, objects
from . import state_checks
from .units import StateLost

LOOP = "for shard in wallaby.shards(save=…)"
VISITS = "for paths in wallaby.visits(save=…)"

_STATE_DICT = ".state_dict()"

Variables = dict[str, comparison.Values]


def running(outermost: types.CodeType) -> list[types.FrameType]:
    """The frames of the user's functions, up to a call of `outermost`."""
    frame: Optional[types.FrameType] = sys._getframe()
    found = []
    while frame and frame.f_code is not outermost:
        if readers.package_of(frame) not in ("wallaby", "tqdm", "rich", "torch"):
            found.append(frame)
        frame = frame.f_back
    return found


def variables(frames: list[types.FrameType]) -> Iterator[tuple[str, Any]]:
    seen, reading = set(), [it for it in frames if readers.is_reader(it)]
    for frame in frames:
        for name, value in list(frame.f_locals.items()):
            # A reader's place in the shards is Wallaby's to restore.
            is_ours = type(value).__module__.startswith("wallaby._trial") or (
                isinstance(value, Iterator) and frame in reading
            )
            if name.isidentifier() and not is_ours and not isinstance(value, types.FunctionType):
                yield f"{frame.f_code.co_name}'s {name}" if name in seen else name, value
                seen.add(name)


def values(frames: list[types.FrameType]) -> Variables:
    found = dict(variables(frames))
    found |= {
        name + _STATE_DICT: it.state_dict()
        for name, it in found.items()
        if objects.is_of_torch(it) and objects.has_state_dict(it)
    }
    for name, module in list(found.items()):
        if objects.is_of_torch(module) and hasattr(module, "named_modules"):
            found[f"{name}.training"] = {path: it.training for path, it in module.named_modules()}
    return {name: comparison.values_of(name, it) for name, it in found.items()}


def has_idle_model(before: Variables, after: Variables) -> bool:
    """Whether there is a PyTorch model, and no shard has changed it."""
    states = [name for name in after if name.endswith(_STATE_DICT)]
    return bool(states) and all(before.get(name) == after[name] for name in states)


def trained_late(before: Variables, after: Variables, resumed: Variables, drained: Variables) -> Optional[str]:
    """Describes a saved variable that training has changed once the shards had run out."""
    is_idle = has_idle_model(before, after)
    for name, saved in after.items():
        for path in comparison.changed(saved, drained.get(name, saved)):
            old, new = saved.get(path), drained[name].get(path)
            is_trained = before.get(name, {}).get(path) != old or is_idle and name.endswith(_STATE_DICT)
            is_count = str(old).isdigit() and str(new).isdigit() and int(str(new)) > int(str(old))
            is_saved = resumed.get(name, {}).get(path) == old
            if is_trained and is_saved and (is_count and not is_idle or isinstance(new, comparison.Digest)):
                return f"{name.removesuffix(_STATE_DICT)} still trains after the last shard of a visit"
    return None


def changed_late(before: Variables, after: Variables, resumed: Variables, drained: Variables) -> Optional[str]:
    """Like `trained_late`, if the loop's end cannot be seen: any change of a trained and saved value counts."""
    for name, saved in after.items():
        is_kept = name in resumed and not comparison.lost(before.get(name, {}), saved, resumed[name])
        for path in comparison.changed(saved, drained.get(name, saved)) if is_kept else ():
            was_trained = before.get(name, {}).get(path) != saved.get(path)
            has_grown = path not in saved and len(saved) > len(before.get(name, {}))
            if was_trained or has_grown:
                return f"{name.removesuffix(_STATE_DICT)} still changes after the last shard of a visit"
    return None


def reading_ahead(evidence: str) -> RuntimeError:
    return RuntimeError(
        f"a loader reads ahead in wallaby.shards(), so rows would be lost when the trial hops: {evidence}. "
        f"Create the loader inside `{VISITS}`, which gives it all shards of a visit at once"
    )


def compare(before: Variables, after: Variables, resumed: Variables, *, is_in_first_epoch: bool) -> None:
    """Fails if a model, an optimizer or a scheduler differs, and warns of any other variable."""
    lost = {it: comparison.lost(before.get(it, {}), after[it], resumed[it]) for it in after if it in resumed}
    advice = (
        "save it in the save of wallaby.shards, and load it when the function starts. Code between the start "
        "of an epoch and its loop over the shards runs again whenever the function resumes"
    )
    if names := [lost[it][0] for it in lost if lost[it] and it.endswith(_STATE_DICT)]:
        raise StateLost(f"{state_checks.listed(names)} differs once the function has resumed: {advice}")
    # Within the first epoch, a resumed function is where a new one starts.
    moved = [it for it in after if is_in_first_epoch and _is_next(before.get(it), after[it], resumed.get(it), it)]
    if moved:
        determinism.warn(
            f"{state_checks.listed(moved)} is one ahead once the function has resumed: if it counts "
            "epochs, resume the saved one, not the next"
        )
    if paths := [it[0].partition(".keys()")[0] for it in lost.values() if it]:
        determinism.warn(
            f"{state_checks.listed(paths)} differs once the function has resumed. If it matters, as do rows "
            f"that wait for their batch, {advice}"
        )


def _is_next(before: Any, after: Any, resumed: Any, name: str) -> bool:
    """Whether an integer that training has left alone comes back larger by one."""
    value = str(after.get(name))
    return bool(before == after and value.isdigit() and resumed == {name: str(int(value) + 1)})
