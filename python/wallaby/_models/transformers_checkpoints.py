"""Where a Transformers training keeps its checkpoints, and which of them it resumes from.

The user's are in `output_dir`, where only the trainer adds and deletes any. A step that has none of those gets one
in `resume`, which holds at most one, and which the trainer's `save_total_limit` and best model do not see.
"""

import contextlib
import copy
import json
import os
import pathlib
import shutil
from collections.abc import Iterator
from typing import Any, Optional

from .. import programs
from . import places, preemption

OWN = "resume"


def output_dir(place: places.Place, wanted: str) -> pathlib.Path:
    """The user's if it is in the trial's folder, and no other training has saved there."""
    if "output_dir" in place.record:
        return programs.folder() / str(place.record["output_dir"])
    # Without a record, a training resumes only from the place itself.
    is_free = (
        "WALLABY_RESUMES" in os.environ and places.is_in_folder(wanted) and not _checkpoints(pathlib.Path(wanted))
    )
    return pathlib.Path(wanted) if is_free and not _checkpoints(place.path) else place.path


def newest(place: places.Place) -> tuple[Optional[pathlib.Path], Optional[dict[str, Any]]]:
    """The checkpoint to resume from, and the position that was recorded with it, if any."""
    if not places.may_resume():
        return None, None
    position = place.record.get("position")
    if position and _is_complete(path := programs.folder() / position["checkpoint"]):
        return path, position
    folders = (programs.folder() / place.record.get("output_dir", place.path), place.path / OWN)
    complete = [it for folder in folders for it in _checkpoints(folder) if _is_complete(it)]
    return max(complete, key=_step, default=None), None


def save_own(trainer: Any, place: places.Place) -> Optional[pathlib.Path]:
    """Saves without an effect on the trainer. Returns None if the model cannot be saved."""
    args, state, own = trainer.args, trainer.state, place.path / OWN
    name, failure = f"checkpoint-{state.global_step}", None
    settings: dict[str, Any] = {
        "output_dir": str(own / "partial"),
        "save_strategy": type(args.save_strategy)("no"),
    }
    settings.update(push_to_hub=False, save_total_limit=None)
    if preemption.resumes():
        settings.update(save_only_model=False)
    callbacks = {"stateful_callbacks": copy.deepcopy(getattr(state, "stateful_callbacks", None))}
    with _replaced(args, settings), _replaced(state, callbacks):
        try:
            trainer._save_checkpoint(trainer.model_wrapped, None)
        except OSError:
            raise
        except Exception as error:
            # The user's run may never save this model.
            failure = error
            programs.warn(f"the training cannot be saved, so an interrupted trial starts over: {error}")
    has_failed = preemption.on_any_rank(failure is not None, args.device)
    if place.is_writer:
        if not has_failed:
            shutil.rmtree(own / name, ignore_errors=True)
            (own / "partial" / name).rename(own / name)
        shutil.rmtree(own / "partial", ignore_errors=True)
    return None if has_failed else own / name


def remove_own(place: places.Place, but: pathlib.Path) -> None:
    for other in _checkpoints(place.path / OWN) if place.is_writer else ():
        if other != but:
            shutil.rmtree(other)
    with contextlib.suppress(OSError):
        (place.path / OWN).rmdir()


def find_best(trainer: Any, resumed: pathlib.Path) -> None:
    """The folder may have had another path, and then the trainer forgets its best checkpoint."""
    best = json.loads((resumed / "trainer_state.json").read_text()).get("best_model_checkpoint")
    if best and os.path.isdir(path := os.path.join(trainer.args.output_dir, os.path.basename(best))):
        trainer.state.best_model_checkpoint = path


@contextlib.contextmanager
def _replaced(owner: Any, values: dict[str, Any]) -> Iterator[None]:
    before = {name: getattr(owner, name, None) for name in values}
    vars(owner).update(values)
    try:
        yield
    finally:
        vars(owner).update(before)


def _is_complete(checkpoint: pathlib.Path) -> bool:
    """The trainer writes its state last."""
    try:
        return bool(json.loads((checkpoint / "trainer_state.json").read_text()))
    except (OSError, ValueError):
        return False


def _checkpoints(folder: pathlib.Path) -> list[pathlib.Path]:
    return [it for it in folder.glob("checkpoint-*") if it.name.partition("-")[2].isdigit()]


def _step(checkpoint: pathlib.Path) -> int:
    return int(checkpoint.name.partition("-")[2])
