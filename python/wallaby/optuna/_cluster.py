"""`optimize(cluster=…)`: runs the trials with `wallaby.run`, and adds their results to the study."""

import contextlib
import functools
import math
import random
import re
import warnings
from typing import TYPE_CHECKING, Any, Optional

from ..dynamic import labels_of
from ..process import StudyFailed
from ..source import name_of
from ..study import run
from . import _remote, pruners
from ._convert import results_of_run
from ._frozen import FrozenTrial, TrialState
from ._optimize import Objective
from .logging import logger
from .samplers import QMCSampler, _in_engine

if TYPE_CHECKING:
    from .study import Study


def optimize(study: "Study", objective: Objective, trials: int, timeout: Optional[float], cluster: Any) -> None:
    """If this process dies, the cluster goes on, and the same call on the loaded study collects its results."""
    sampler, table = _in_engine(study.sampler), study._client.synced()
    pruner = study.pruner if len(table.directions) == 1 else pruners.NopPruner()
    if not sampler or isinstance(sampler, QMCSampler):
        alternative = "use the default, TPE, GP, CMA-ES, NSGA-II or random sampler"
        raise unsupported(type(study.sampler).__name__, alternative)
    if sampler._constraints_func or any(trial.constraints for trial in table.trials):
        raise unsupported("a constraint", "use wallaby.run with objective.limits")
    if not _compares_one_step(pruner):
        raise unsupported(f"this {type(pruner).__name__}", "use one of wallaby.optuna.pruners, but not Wilcoxon")
    if sampler._n_startup_trials != sampler._startup_trials:
        warnings.warn(f"with cluster=, the sampler has {sampler._startup_trials} startup trials", stacklevel=3)
    waiting = study.get_trials(deepcopy=False, states=[TrialState.WAITING])[:trials]
    first = [entry.system_attrs["fixed_params"] for entry in waiting]
    settings: dict[str, Any] = {}
    if first:
        settings["search.first"] = [{name: labels_of([it])[0] for name, it in fixed.items()} for fixed in first]
    if any(trial.state == TrialState.COMPLETE and trial.params for trial in table.trials):
        settings["search.known"] = [study]
    seed = table.seed if sampler._seed is None else sampler._seed
    count = len(study.get_trials(deepcopy=False))
    numbers = [*(it.number for it in waiting), *range(count, count + trials - len(waiting))]
    try:
        remote, failure = (
            run(
                functools.partial(_remote.evaluate, objective, pruner, _remote.describe(study, numbers, waiting)),
                name=re.sub(r"[^a-z0-9_]+", "-", name_of(objective).lower()).strip("-")[:48] or "study",
                direction=[direction.name.lower() for direction in table.directions],
                trials=trials,
                timeout=timeout,
                sampler=sampler._kind[1],
                policy="none",
                seed=random.Random(f"{seed} {len(table.trials)}").getrandbits(31),
                settings={**settings, "search.space": "dynamic"},
                cluster=cluster,
            ),
            None,
        )
    except StudyFailed as error:
        if error.exit_code != StudyFailed.NO_RESULT or error.study is None:
            raise
        remote, failure = error.study, error
    results = [_as_in_a_local_run(study, it) for it in results_of_run(remote, by_step=True).trials]
    with study._client.batch():
        added = [study._add(it, numbers[at] if at < len(waiting) else None) for at, it in enumerate(results)]
    if added != numbers[: len(added)]:
        warnings.warn(f"others have used the study meanwhile: the trials {numbers} are now {added}", stacklevel=3)
    failed = [(number, it) for number, it in zip(added, results) if it.state == TrialState.FAIL]
    for number, trial in failed:
        logger.warning(f"Trial {number} failed on the cluster: {trial.system_attrs.get('fail_reason')}")
    if failure and len(failed) == len(results):
        raise failure


def _compares_one_step(pruner: Any) -> bool:
    """A trial on a cluster knows the others only at its own step."""
    if type(pruner) is pruners.PatientPruner:
        return pruner._wrapped is None or _compares_one_step(pruner._wrapped)
    return pruner.prune.__module__ == pruners.__name__ and not isinstance(pruner, pruners.WilcoxonPruner)


def _as_in_a_local_run(study: "Study", trial: FrozenTrial) -> FrozenTrial:
    """The cluster has no infinite results, and ranks a trial that has not completed by its best report."""
    result = _remote.apply_record(trial)
    with contextlib.suppress(ValueError):
        trial.state, trial.values = TrialState.COMPLETE, study._checked_values(result)
        trial.system_attrs.pop("fail_reason", None)
    if trial.state == TrialState.PRUNED:
        last = trial.intermediate_values.get(trial.last_step or 0, math.nan)
        trial.values = None if math.isnan(last) else [last]
    return trial


def unsupported(what: str, alternative: str) -> Exception:
    return NotImplementedError(f"{what} is not supported with cluster=: {alternative}")
