"""`optimize(cluster=…)`: runs the trials with `wallaby.run`, and adds their results to the study."""

import random
from typing import TYPE_CHECKING, Any, Optional

from ..dynamic import labels_of
from ..process import StudyFailed
from ..study import run
from ._convert import results_despite_failures, results_of_run
from ._frozen import TrialState
from ._optimize import Objective
from .samplers import QMCSampler, _in_engine

if TYPE_CHECKING:
    from .study import Study


def optimize(study: "Study", objective: Objective, trials: int, timeout: Optional[float], cluster: Any) -> None:
    """If this process dies, the cluster goes on, and the same call on the loaded study collects its results."""
    sampler, table = _in_engine(study.sampler), study._client.synced()
    policy = getattr(study.pruner, "_policy", lambda: None)() if len(table.directions) == 1 else "none"
    if not sampler or isinstance(sampler, QMCSampler):
        alternative = "use the default, TPE, GP, CMA-ES, NSGA-II or random sampler"
        raise unsupported(type(study.sampler).__name__, alternative)
    if sampler._constraints_func or any(trial.constraints for trial in table.trials):
        raise unsupported("a constraint", "use wallaby.run with objective.limits")
    if policy is None:
        raise unsupported(
            f"this {type(study.pruner).__name__}", "use MedianPruner, SuccessiveHalvingPruner or NopPruner"
        )
    waiting = study.get_trials(deepcopy=False, states=[TrialState.WAITING])[:trials]
    first = [entry.system_attrs["fixed_params"] for entry in waiting]
    settings: dict[str, Any] = {}
    if first:
        settings["search.first"] = [{name: labels_of([it])[0] for name, it in fixed.items()} for fixed in first]
    if any(trial.state == TrialState.COMPLETE and trial.params for trial in table.trials):
        settings["search.known"] = [study]
    seed = table.seed if sampler._seed is None else sampler._seed
    try:
        results = results_of_run(
            run(
                objective,
                direction=[direction.name.lower() for direction in table.directions],
                trials=trials,
                timeout=timeout,
                sampler=sampler._kind[1],
                policy=policy,
                seed=random.Random(f"{seed} {len(table.trials)}").getrandbits(31),
                settings={**settings, "search.space": "dynamic"},
                cluster=cluster,
            )
        )
        failure = None
    except StudyFailed as error:
        results, failure = results_despite_failures(error), error
    with study._client.batch():
        for index, trial in enumerate(results.trials):
            # A cluster counts reports, so their steps are not known.
            trial.intermediate_values = {}
            study._add(trial, waiting[index].number if index < len(waiting) else None)
    if failure:
        raise failure


def unsupported(what: str, alternative: str) -> Exception:
    return NotImplementedError(f"{what} is not supported with cluster=: {alternative}")
