"""Samplers. Those with Optuna's names select Wallaby's; a subclass of `BaseSampler` runs in Python."""

import hashlib
import json
import math
import os
import random
import warnings
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any, Callable, ClassVar, Optional

from ..dynamic import labels_of
from ._frozen import FrozenTrial, TrialState
from ._interop import bases, borrowed
from ._mirror import Mirror
from .distributions import BaseDistribution, FloatDistribution, IntDistribution, _adopt

if TYPE_CHECKING:
    from .study import Study

__all__ = [
    "AutoSampler",
    "BaseSampler",
    "BruteForceSampler",
    "CmaEsSampler",
    "GPSampler",
    "GridSampler",
    "NSGAIIISampler",
    "NSGAIISampler",
    "PartialFixedSampler",
    "QMCSampler",
    "RandomSampler",
    "TPESampler",
    "WallabySampler",
]

_Constraints = Callable[[FrozenTrial], Sequence[float]]


class BaseSampler:
    """Optuna's interface for samplers of your own."""

    def infer_relative_search_space(self, study: "Study", trial: FrozenTrial) -> dict[str, BaseDistribution]:
        return {}

    def sample_relative(
        self, study: "Study", trial: FrozenTrial, search_space: dict[str, BaseDistribution]
    ) -> dict[str, Any]:
        return {}

    def sample_independent(
        self, study: "Study", trial: FrozenTrial, param_name: str, param_distribution: BaseDistribution
    ) -> Any:
        raise NotImplementedError(
            f"{type(self).__name__} has no sample_independent in Python: use RandomSampler, or Optuna's own class"
        )

    def before_trial(self, study: "Study", trial: FrozenTrial) -> None:
        """Called before a trial's first suggestion."""

    def after_trial(
        self, study: "Study", trial: FrozenTrial, state: TrialState, values: Optional[Sequence[float]]
    ) -> None:
        """Called before a trial's end is stored."""

    def reseed_rng(self) -> None:
        """Called before a search in several threads."""

    def __str__(self) -> str:
        return type(self).__name__


class _EngineSampler(BaseSampler):
    """One of Wallaby's samplers, which run in the study's process."""

    #: Its name in the journal, and in a study file.
    _kind: ClassVar[tuple[Optional[str], str]] = (None, "auto")
    _startup_trials: ClassVar[int] = 10
    #: Optuna's options that only tune its own algorithm.
    _tuning: ClassVar[str] = ""

    def __init__(
        self,
        seed: Optional[int] = None,
        *,
        n_startup_trials: Optional[int] = None,
        constraints_func: Optional[_Constraints] = None,
        **options: Any,
    ):
        name = type(self).__name__
        if unknown := sorted(options.keys() - {*self._tuning.split(), "warn_independent_sampling"}):
            raise TypeError(f"{name} has no argument {unknown[0]!r}")
        # These are what ours does anyway.
        implied = {
            "multivariate": True,
            "group": True,
            "constant_liar": True,
            "scramble": True,
            "qmc_type": "sobol",
        }
        ignored = [
            key
            for key, value in options.items()
            if value is not None and not key.startswith("warn_") and implied.get(key, None) != value
        ]
        if ignored:
            advice = f"`from optuna.samplers import {name}` gives Optuna's, if it is installed"
            warnings.warn(f"Wallaby's {name} ignores {', '.join(ignored)}; {advice}", stacklevel=2)
        self._seed = None if seed is None else int(seed)
        self._n_startup_trials = self._startup_trials if n_startup_trials is None else int(n_startup_trials)
        self._constraints_func = constraints_func

    def __getstate__(self) -> dict[str, Any]:
        return {name: it for name, it in vars(self).items() if name != "_mirrors"}

    def reseed_rng(self) -> None:
        """From here on it uses a random seed of each study."""
        self._seed = None

    def _settings(self, default_seed: int) -> dict[str, Any]:
        seed = default_seed if self._seed is None else self._seed
        startup_trials = min(max(self._n_startup_trials, 0), 10**6)
        return {"sampler": self._kind[0], "seed": seed % 2**64, "startup_trials": startup_trials}

    def sample_relative(
        self, study: "Study", trial: FrozenTrial, search_space: dict[str, BaseDistribution]
    ) -> dict[str, Any]:
        return {name: self.sample_independent(study, trial, name, it) for name, it in search_space.items()}

    def sample_independent(
        self, study: "Study", trial: FrozenTrial, param_name: str, param_distribution: BaseDistribution
    ) -> Any:
        """Despite the name, a trial's first call makes one joint proposal, from which the others read."""
        # By process, since a fork may copy a lock that is held.
        mirror = vars(self).setdefault("_mirrors", {}).setdefault(os.getpid(), Mirror())
        return mirror.sample(self, study, trial, param_name, param_distribution)

    def after_trial(
        self, study: "Study", trial: FrozenTrial, state: TrialState, values: Optional[Sequence[float]]
    ) -> None:
        if self._constraints_func and state in (TrialState.COMPLETE, TrialState.PRUNED):
            constraints = tuple(map(float, self._constraints_func(trial)))
            if any(map(math.isnan, constraints)):
                raise ValueError(f"constraints_func returned {constraints}, expected no NaN")
            study._storage.set_trial_system_attr(trial._trial_id, "constraints", constraints)


class AutoSampler(_EngineSampler):
    """The default, which chooses a Gaussian process or TPE by the space and the number of trials."""


class WallabySampler(AutoSampler, *bases("samplers.BaseSampler")):  # type: ignore[misc]
    """The default sampler, for a study of Optuna itself. Workers may share a `seed`: trials differ by number."""


class TPESampler(_EngineSampler):
    """A multivariate tree-structured Parzen estimator, which takes running trials into account."""

    _kind = ("Tpe", "tpe")
    _tuning = """consider_prior prior_weight consider_magic_clip consider_endpoints n_ei_candidates gamma weights
        multivariate group constant_liar categorical_distance_func"""


class GPSampler(_EngineSampler):
    """Bayesian optimisation with a Gaussian process."""

    _kind = ("Gp", "gp")
    _tuning = "independent_sampler deterministic_objective"


class CmaEsSampler(_EngineSampler):
    """The covariance matrix adaptation evolution strategy."""

    _kind = ("CmaEs", "cma-es")
    _tuning = """x0 sigma0 independent_sampler consider_pruned_trials restart_strategy popsize inc_popsize
        use_separable_cma with_margin lr_adapt source_trials"""


class NSGAIISampler(_EngineSampler):
    """The multi-objective genetic algorithm NSGA-II."""

    _kind = ("Nsga2", "nsga2")
    _tuning = """population_size mutation mutation_prob crossover crossover_prob swapping_prob
        elite_population_selection_strategy child_generation_strategy after_trial_strategy
        reference_points dividing_parameter"""


class NSGAIIISampler(NSGAIISampler):
    """Also NSGA-II: Wallaby has no reference points."""

    def __init__(self, seed: Optional[int] = None, **options: Any):
        advice = "`from optuna.samplers import NSGAIIISampler` gives Optuna's, if it is installed"
        warnings.warn(f"Wallaby's NSGAIIISampler runs NSGA-II; {advice}", stacklevel=2)
        super().__init__(seed, **options)


class QMCSampler(_EngineSampler):
    """A scrambled Sobol sequence, from the second trial on."""

    _kind = ("Sobol", "sobol")
    _tuning = "qmc_type scramble independent_sampler warn_asynchronous_seeding"


class RandomSampler(_EngineSampler):
    """Independent uniform draws. A sampler of your own can call its `sample_independent`."""

    _kind = ("Random", "random")

    def sample_independent(
        self, study: "Study", trial: FrozenTrial, param_name: str, param_distribution: BaseDistribution
    ) -> Any:
        rng, domain = _rng(self._seed, study, trial, param_name), _adopt(param_distribution)
        if isinstance(domain, IntDistribution) and domain.log:
            value = math.exp(rng.uniform(math.log(domain.low - 0.5), math.log(domain.high + 0.5)))
            return min(max(round(value), domain.low), domain.high)
        if isinstance(domain, FloatDistribution) and domain.step is None:
            if not domain.log:
                return rng.uniform(domain.low, domain.high)
            value = math.exp(rng.uniform(math.log(domain.low), math.log(domain.high)))
            return min(max(value, domain.low), domain.high)
        return rng.choice(domain._values() or ())


def _in_engine(sampler: BaseSampler) -> Optional[_EngineSampler]:
    """The sampler, if Wallaby's engine chooses its values. A subclass that samples itself runs in Python."""
    if not isinstance(sampler, _EngineSampler):
        return None
    methods = (sampler.sample_relative, sampler.sample_independent)
    return sampler if all(method.__module__ == __name__ for method in methods) else None


def _name_of(sampler: BaseSampler) -> str:
    """What the commands and the dashboard call the algorithm that runs."""
    if engine := _in_engine(sampler):
        return engine._kind[1]
    package, name = type(sampler).__module__.partition(".")[0], type(sampler).__name__
    return f"optuna.{name}" if package == "optuna" else name


def _rng(seed: Optional[int], study: "Study", trial: FrozenTrial, name: str) -> random.Random:
    if seed is None:
        seed = study._client.table.seed if hasattr(study, "_client") else random.SystemRandom().getrandbits(53)
    return random.Random(f"{seed} {trial.number} {name}")


class PartialFixedSampler(BaseSampler):
    """Fixes some hyperparameters, and leaves the others to `base_sampler`."""

    def __init__(self, fixed_params: dict[str, Any], base_sampler: BaseSampler):
        self._fixed_params, self._base_sampler = fixed_params, base_sampler


def _unwrap(sampler: BaseSampler) -> tuple[dict[str, Any], BaseSampler]:
    """The values that it fixes, and the sampler of the others."""
    # Optuna's own class has the same fields.
    if type(sampler).__name__ != PartialFixedSampler.__name__:
        return {}, sampler
    fixed, base = _unwrap(vars(sampler)["_base_sampler"])
    return {**fixed, **vars(sampler)["_fixed_params"]}, base


class GridSampler(BaseSampler):
    """Every combination once, in a random order. `optimize` returns when all have been tried."""

    def __init__(self, search_space: Mapping[str, Sequence[Any]], seed: Optional[int] = None):
        self._search_space = {name: list(values) for name, values in sorted(search_space.items())}
        labels = json.dumps({name: labels_of(values) for name, values in self._search_space.items()})
        self._id = f"grid-{hashlib.sha256(labels.encode()).hexdigest()[:16]}"
        self._order = list(range(math.prod(map(len, self._search_space.values()))))
        random.Random(seed or 0).shuffle(self._order)

    def _next_claim(self, study: "Study") -> Optional[str]:
        """Names a point that no trial has taken."""
        claims = study._client.synced().claims
        return next((claim for point in self._order if (claim := f"{self._id}-{point}") not in claims), None)

    def is_exhausted(self, study: "Study") -> bool:
        return self._next_claim(study) is None

    def sample_independent(
        self, study: "Study", trial: FrozenTrial, param_name: str, param_distribution: BaseDistribution
    ) -> Any:
        if param_name not in self._search_space:
            raise ValueError(f"{param_name!r} is not in the grid, which has {', '.join(self._search_space)}")
        if "grid_point" not in trial.system_attrs:
            raise ValueError(f"no value for {param_name!r}: the grid is exhausted, or an enqueued trial lacks it")
        point = int(trial.system_attrs["grid_point"].rpartition("-")[2])
        for name, values in self._search_space.items():
            point, index = divmod(point, len(values))
            if name == param_name:
                return values[index]


class BruteForceSampler(BaseSampler):
    """Every combination that the objective can ask for. `optimize` returns when all have been tried."""

    def __init__(self, seed: Optional[int] = None, avoid_premature_stop: bool = False):
        self._seed = seed

    def is_exhausted(self, study: "Study") -> bool:
        return _is_covered([it for it in study._client.synced().trials if it.state.is_finished()], set())

    def sample_independent(
        self, study: "Study", trial: FrozenTrial, param_name: str, param_distribution: BaseDistribution
    ) -> Any:
        values = param_distribution._values()
        if values is None:
            raise ValueError(f"{param_name!r} is continuous: BruteForceSampler needs a step")
        others = [it for it in study._client.table.trials if it.number != trial.number]
        for name, value in trial.params.items():
            others = _by_value(others, name).get(_key(value), [])
        branches, decided = _by_value(others, param_name), {*trial.params, param_name}
        untried = [value for value in values if not _is_covered(branches.get(_key(value), []), decided)]
        return _rng(self._seed, study, trial, param_name).choice(untried or values)


def _key(value: Any) -> str:
    return repr(labels_of([value]))


def _by_value(trials: list[FrozenTrial], name: str) -> dict[str, list[FrozenTrial]]:
    groups: dict[str, list[FrozenTrial]] = {}
    for trial in trials:
        if name in trial.params:
            groups.setdefault(_key(trial.params[name]), []).append(trial)
    return groups


def _is_covered(trials: list[FrozenTrial], decided: set[str]) -> bool:
    """Whether trials that agree in the `decided` hyperparameters have all combinations of the others."""
    for trial in trials:
        for name in (name for name in trial.params if name not in decided):
            branches, values = _by_value(trials, name), trial.distributions[name]._values()
            subtrees = [branches.get(_key(value), []) for value in values] if values else list(branches.values())
            return all(_is_covered(subtree, decided | {name}) for subtree in subtrees)
    return bool(trials)


def __getattr__(name: str) -> Any:
    return borrowed("samplers", name)
