"""Studies, and the functions that create and load them."""

import copy
import dataclasses
import datetime
import math
import os
import pathlib
import threading
import uuid
import warnings
from collections.abc import Container, Iterable, Sequence
from typing import Any, Optional, Union

from ..dynamic import labels_of
from . import _cluster, _convert
from ._adapter import StorageAdapter
from ._catalog import Catalog
from ._client import NO_SEARCH, Client, creation_event
from ._dataframe import dataframe
from ._frozen import FrozenTrial, StudyDirection, TrialState, validate
from ._interop import LookAlike, missing_name
from ._optimize import Callback, Objective, Optimization
from .distributions import _adopt
from .exceptions import StorageInternalError
from .logging import logger
from .pruners import BasePruner, MedianPruner
from .samplers import AutoSampler, BaseSampler, BruteForceSampler, GridSampler, _in_engine, _name_of, _unwrap
from .trial import Trial

__all__ = [
    "MaxTrialsCallback",
    "Study",
    "StudyDirection",
    "StudySummary",
    "copy_study",
    "create_study",
    "delete_study",
    "get_all_study_names",
    "get_all_study_summaries",
    "load_study",
]

_Direction = Union[str, StudyDirection]

_COLUMNS = "number value datetime_start datetime_complete duration params user_attrs system_attrs state".split()


class Study(LookAlike):
    """A study, from `create_study` or `load_study`. Its `sampler` and `pruner` may be replaced."""

    _optuna_class = "study.Study"

    def __init__(
        self,
        study_name: str,
        storage: Any,
        sampler: Optional[BaseSampler] = None,
        pruner: Optional[BasePruner] = None,
    ):
        client = storage if isinstance(storage, Client) else Catalog(storage).load(study_name, _import)
        if client is None:
            raise KeyError(f"there is no study {study_name!r}; the storage has {get_all_study_names(storage)}")
        self._client = client
        self.study_name = client.synced().name
        self.sampler = sampler or AutoSampler()
        self.pruner = pruner or MedianPruner()
        self._study_id = client.table.seed
        # The running calls of `optimize`, by thread.
        self._optimizations: dict[int, Optimization] = {}

    def __reduce__(self) -> tuple[Any, ...]:
        return Study, (self.study_name, self._client, self.sampler, self.pruner)

    @property
    def path(self) -> Optional[pathlib.Path]:
        """Its run folder, for `wallaby ui` and the other commands; None for a study in memory."""
        return self._client.folder

    @property
    def directions(self) -> list[StudyDirection]:
        return list(self._client.table.directions)

    @property
    def direction(self) -> StudyDirection:
        self._require_one_objective("direction", RuntimeError, "directions")
        return self._client.table.directions[0]

    @property
    def trials(self) -> list[FrozenTrial]:
        return self.get_trials()

    def get_trials(
        self, deepcopy: bool = True, states: Optional[Container[TrialState]] = None
    ) -> list[FrozenTrial]:
        """By number."""
        with self._client.lock:
            trials = self._client.synced().snapshot(states)
            return copy.deepcopy(trials) if deepcopy else trials

    @property
    def best_trial(self) -> FrozenTrial:
        """The best complete and feasible trial. ValueError if there is none."""
        self._require_one_objective("best_trial", RuntimeError, "best_trials")
        best = self._client.synced().best
        if best is None:
            raise ValueError("no trial is complete and feasible yet")
        return copy.deepcopy(best)

    @property
    def best_params(self) -> dict[str, Any]:
        return self.best_trial.params

    @property
    def best_value(self) -> float:
        return (self.best_trial.values or [math.nan])[0]

    @property
    def best_trials(self) -> list[FrozenTrial]:
        """The Pareto front of the complete and feasible trials."""
        table = self._client.synced()
        front: list[tuple[list[float], FrozenTrial]] = []
        # In this order no trial dominates an earlier one.
        for costs, trial in sorted((table.costs(it), it) for it in table.trials if table.is_ranked(it)):
            if not any(other != costs and all(a <= b for a, b in zip(other, costs)) for other, _ in front):
                front.append((costs, trial))
        return copy.deepcopy(sorted(trial for _, trial in front))

    @property
    def user_attrs(self) -> dict[str, Any]:
        return copy.deepcopy(self._client.synced().attributes["user"])

    @property
    def system_attrs(self) -> dict[str, Any]:
        return copy.deepcopy(self._client.synced().attributes["system"])

    def set_user_attr(self, key: str, value: Any) -> None:
        self._client.set_attribute(None, "user", str(key), value)

    def set_system_attr(self, key: str, value: Any) -> None:
        self._client.set_attribute(None, "system", key, value)

    @property
    def metric_names(self) -> Optional[list[str]]:
        names: Optional[list[str]] = self.system_attrs.get(_convert.METRIC_NAMES)
        return names

    def set_metric_names(self, metric_names: list[str]) -> None:
        """Names the objectives in `trials_dataframe` and `to_optuna`."""
        if len(metric_names) != len(self.directions):
            raise ValueError(f"got {len(metric_names)} metric names, expected {len(self.directions)}")
        self.set_system_attr(_convert.METRIC_NAMES, list(metric_names))

    def optimize(
        self,
        func: Objective,
        n_trials: Optional[int] = None,
        timeout: Optional[float] = None,
        n_jobs: int = 1,
        catch: Union[Iterable[type[Exception]], type[Exception]] = (),
        callbacks: Optional[Iterable[Callback]] = None,
        gc_after_trial: bool = False,
        show_progress_bar: bool = False,
        *,
        cluster: Any = None,
    ) -> None:
        """Runs `n_trials` further trials in this process; none starts after `timeout` seconds or `stop`.

        `n_jobs` is the number of threads, or -1 for one per core. An exception of `func` fails its trial, and is
        raised unless `catch` has it. With `cluster`, as for `wallaby.run`, each trial is a process there.
        """
        if any(threading.get_ident() in it.threads for it in list(self._optimizations.values())):
            raise RuntimeError("optimize is already running on this study, and cannot be nested")
        if n_jobs != -1 and n_jobs < 1:
            raise ValueError(f"n_jobs is {n_jobs}, expected at least 1, or -1 for one per core")
        callbacks = list(callbacks or ())
        if cluster is not None:
            if callbacks or n_trials is None:
                raise _cluster.unsupported(
                    "a callback, or n_trials=None,", "call optimize for a few trials at a time"
                )
            return _cluster.optimize(self, func, n_trials, timeout, cluster) if n_trials > 0 else None
        caught = tuple(catch) if isinstance(catch, Iterable) else (catch,)
        optimization = Optimization(self, func, n_trials, timeout, caught, callbacks, gc_after_trial)
        if n_jobs != 1:
            self.sampler.reseed_rng()
        try:
            self._optimizations[threading.get_ident()] = optimization
            with self._client.working():
                optimization.run((os.cpu_count() or 1) if n_jobs == -1 else n_jobs, show_progress_bar)
        finally:
            self._optimizations.pop(threading.get_ident(), None)

    def stop(self) -> None:
        """From an objective or a callback: `optimize` returns once its running trials have finished."""
        if not self._optimizations:
            raise RuntimeError("stop works only within optimize: call it from an objective or a callback")
        for optimization in list(self._optimizations.values()):
            optimization.is_stopped = True

    def ask(self, fixed_distributions: Optional[dict[str, Any]] = None) -> Trial:
        """Starts a trial, which stays open until `tell`, also across processes."""
        trial = self._ask(None, is_optimizing=False)
        assert trial
        for name, distribution in (fixed_distributions or {}).items():
            trial._suggest(name, _adopt(distribution))
        return trial

    def tell(
        self,
        trial: Union[Trial, int],
        values: Union[float, Sequence[float], None] = None,
        state: Optional[TrialState] = None,
        skip_if_finished: bool = False,
    ) -> FrozenTrial:
        """Finishes a trial. Without `state` it is complete, or fails with a warning if `values` is unusable."""
        number = trial.number if isinstance(trial, Trial) else trial
        if not hasattr(number, "__index__"):
            raise TypeError(f"tell got {trial!r}, expected a trial or its number")
        number = int(number)
        try:
            table = self._client.synced()
        except StorageInternalError as failure:
            raise _not_recorded(number, values, failure) from None
        if number in table.reserved or 0 <= number - len(table.trials) < len(table.waiting):
            raise ValueError(f"trial {number} is WAITING: start it with ask")
        if not 0 <= number < len(table.trials):
            raise ValueError(f"there is no trial {number}")
        if table.trials[number].state.is_finished():
            if skip_if_finished:
                return self._frozen(number)
            raise ValueError(f"trial {number} is {table.trials[number].state.name} already; see skip_if_finished")
        if state in (TrialState.PRUNED, TrialState.FAIL) and values is None:
            return self._finish(number, TrialState(state))
        if state not in (None, TrialState.COMPLETE):
            raise ValueError(f"state is {state!r}, expected COMPLETE with values, or PRUNED or FAIL without")
        try:
            checked = self._checked_values(values)
        except ValueError as problem:
            if state is not None:
                raise
            warnings.warn(f"trial {number} failed because {problem}", stacklevel=2)
            return self._finish(number, TrialState.FAIL, reason=str(problem))
        return self._finish(number, TrialState.COMPLETE, checked)

    def enqueue_trial(
        self, params: dict[str, Any], user_attrs: Optional[dict[str, Any]] = None, skip_if_exists: bool = False
    ) -> None:
        """The next trial gets these hyperparameters; others are sampled."""
        if not isinstance(params, dict):
            raise TypeError(f"params is {params!r}, expected a dict")
        trials = self.get_trials(deepcopy=False) if skip_if_exists else []
        if not any(_are_same(trial.system_attrs.get("fixed_params", trial.params), params) for trial in trials):
            self._client.enqueue(dict(user_attrs or {}), {"fixed_params": dict(params)})

    def add_trial(self, trial: FrozenTrial) -> None:
        """Adds a trial from `create_trial` or another study, which may be one of Optuna's."""
        self.add_trials([trial])

    def add_trials(self, trials: Iterable[FrozenTrial]) -> None:
        trials = list(trials)
        for trial in trials:
            validate(trial)
            if trial.values is not None and len(trial.values) != len(self.directions):
                raise ValueError(f"a trial has the values {trial.values}, expected {len(self.directions)}")
        with self._client.batch():
            self._client.synced()
            for trial in trials:
                self._add(trial)

    def trials_dataframe(self, attrs: Sequence[str] = tuple(_COLUMNS), multi_index: bool = False) -> Any:
        """A pandas DataFrame with a row for each trial."""
        return dataframe(
            self.get_trials(deepcopy=False), attrs, len(self.directions), self.metric_names, multi_index
        )

    def to_optuna(self, storage: Any = None, study_name: Optional[str] = None) -> Any:
        """A copy as a study of Optuna itself, for its plots; with a `storage`, for its dashboard."""
        trials = self.get_trials()
        for trial in (it for it in trials if it.number in self._client.table.excluded):
            trial.state, trial.values = TrialState.FAIL, None
        directions = [direction.name.lower() for direction in self.directions]
        results = _convert.Results(self.study_name, directions, trials, self.user_attrs, self.system_attrs)
        return _convert.to_optuna(results, storage, study_name)

    def _ask(self, planned: Optional[int], is_optimizing: bool, key: Optional[str] = None) -> Optional[Trial]:
        """`optimize` gets None once the sampler is exhausted, and its trials fail if this process ends."""
        client, (_, sampler) = self._client, _unwrap(self.sampler)
        number = point = None
        with client.lock:
            while number is None:
                table = client.synced()
                if table.reserved:
                    number, point = client.start(min(table.reserved), is_optimizing, key), None
                    continue
                claim = next(iter(table.waiting), None)
                point = sampler._next_claim(self) if isinstance(sampler, GridSampler) and not claim else None
                is_exhausted = isinstance(sampler, GridSampler) and not point
                is_exhausted |= isinstance(sampler, BruteForceSampler) and sampler.is_exhausted(self)
                if is_optimizing and is_exhausted and not claim:
                    return None
                planned = planned or client.planned()
                number = client.ask(self._search(sampler), planned, claim or point, is_optimizing, key=key)
        trial = Trial(self, number)
        if point:
            trial.set_system_attr("grid_point", point)
        self._show_enqueued_attributes(number)
        sampler.before_trial(self, trial._state)
        return trial

    def _show_enqueued_attributes(self, number: int) -> None:
        """The dashboard has only those that are set on a running trial."""
        for key, value in list(self._client.table.trials[number].user_attrs.items()):
            self._client.set_attribute(number, "user", key, value)

    def _search(self, sampler: BaseSampler) -> dict[str, Any]:
        search = {**NO_SEARCH, "sampler_name": _name_of(sampler), "pruner_name": type(self.pruner).__name__}
        engine = _in_engine(sampler)
        return {**search, **engine._settings(self._client.table.seed)} if engine else search

    def _checked_values(self, result: Any) -> list[float]:
        is_many = isinstance(result, Sequence) and not isinstance(result, str) or getattr(result, "ndim", 0) == 1
        try:
            values = [math.nan if isinstance(it, str) else float(it) for it in (result if is_many else [result])]
        except (TypeError, ValueError, RuntimeError):
            values = []
        count = len(self.directions)
        if len(values) != count or any(map(math.isnan, values)):
            raise ValueError(
                f"its value is {result!r}, expected {'a number' if count == 1 else f'{count} numbers'}"
            )
        return values

    def _finish(
        self, number: int, state: TrialState, values: Optional[list[float]] = None, reason: str = ""
    ) -> FrozenTrial:
        running = self._client.table.trials[number]
        if state == TrialState.PRUNED and running.last_step is not None:
            last = running.intermediate_values[running.last_step]
            values = None if math.isnan(last) else [last]
        try:
            self._end(running, state, values, reason)
        except StorageInternalError as failure:
            if state != TrialState.COMPLETE or not values:
                raise
            result = values[0] if len(values) == 1 else values
            raise _not_recorded(number, result, failure, running.params) from None
        return self._frozen(number)

    def _end(self, running: FrozenTrial, state: TrialState, values: Optional[list[float]], reason: str) -> None:
        def tell(state: TrialState, values: Optional[list[float]], reason: str) -> None:
            ended = copy.copy(self._client.table.trials[running.number])
            ended.state, ended.values = state, values
            self._client.tell(ended, reason)

        try:
            _unwrap(self.sampler)[1].after_trial(self, running, state, values)
        except BaseException as problem:
            # Its constraints may be unknown, so it must not count as feasible.
            tell(TrialState.FAIL, None, f"{type(problem).__name__} in the sampler: {problem}")
            raise
        try:
            tell(state, values, reason)
        except KeyboardInterrupt:
            if not self._client.synced().trials[running.number].state.is_finished():
                tell(state, values, reason)
            raise

    def _frozen(self, number: int) -> FrozenTrial:
        return copy.deepcopy(self._client.table.trials[number])

    def _add(self, trial: FrozenTrial, number: Optional[int] = None) -> Optional[int]:
        """With `number`, it is the result of that enqueued trial, unless another process has started that."""
        client = self._client
        if trial.state == TrialState.WAITING:
            fixed = {**trial.system_attrs.get("fixed_params", {}), **trial.params}
            client.enqueue(dict(trial.user_attrs), {**trial.system_attrs, "fixed_params": fixed})
            return None
        client.reserve(self._search(_unwrap(self.sampler)[1]))
        if number is not None and client.start(number) is not None:
            self._show_enqueued_attributes(number)
        else:
            number = client.ask(NO_SEARCH, time=trial.datetime_start)
            assert number is not None
        client.complete(number, trial)
        return number

    def _require_one_objective(self, what: str, kind: type[Exception], alternative: str = "") -> None:
        if self._is_multi_objective():
            raise kind(f"{what} is for a study of one objective{alternative and f'; use {alternative}'}")

    # Optuna's plots, integrations and samplers use the rest.

    @property
    def _storage(self) -> StorageAdapter:
        return StorageAdapter(self._client)

    def _is_multi_objective(self) -> bool:
        return len(self._client.table.directions) > 1

    def _get_trials(
        self, deepcopy: bool = True, states: Optional[Container[TrialState]] = None, use_cache: bool = False
    ) -> list[FrozenTrial]:
        return self.get_trials(deepcopy, states)


def _not_recorded(
    number: int, result: object, failure: Exception, params: Optional[dict[str, Any]] = None
) -> Exception:
    source = f"trial {number}" if params is None else f"trial {number} with parameters {params}"
    message = f"the value {result} of {source} was not recorded: {failure}"
    # Of several threads, only one raises its error.
    logger.error(message)
    return StorageInternalError(message)


def _are_same(first: dict[str, Any], second: dict[str, Any]) -> bool:
    """Compares hyperparameters as they are stored, and floats with Optuna's tolerance."""
    pairs = ((labels_of([first[name]])[0], labels_of([second[name]])[0]) for name in first)
    return first.keys() == second.keys() and all(
        math.isclose(a, b, rel_tol=1e-5) if isinstance(a, float) and isinstance(b, float) else a == b
        for a, b in pairs
    )


@dataclasses.dataclass
class StudySummary:
    """A study in `get_all_study_summaries`. With several objectives, `direction` and `best_trial` are None."""

    study_name: str
    direction: Optional[StudyDirection]
    directions: list[StudyDirection]
    best_trial: Optional[FrozenTrial]
    user_attrs: dict[str, Any]
    n_trials: int
    datetime_start: Optional[datetime.datetime]


class MaxTrialsCallback:
    """Stops `optimize` once the study has `n_trials` trials in these states, over all calls and processes."""

    def __init__(self, n_trials: int, states: Optional[Container[TrialState]] = (TrialState.COMPLETE,)):
        self._count, self._states = n_trials, states

    def __call__(self, study: Study, trial: FrozenTrial) -> None:
        if len(study.get_trials(deepcopy=False, states=self._states)) >= self._count:
            study.stop()


def create_study(
    *,
    storage: Any = None,
    sampler: Optional[BaseSampler] = None,
    pruner: Optional[BasePruner] = None,
    study_name: Optional[str] = None,
    direction: Optional[_Direction] = None,
    load_if_exists: bool = False,
    directions: Optional[Sequence[_Direction]] = None,
) -> Study:
    """A new study, or with `load_if_exists` the one of that name. One with a name or a storage is kept on disk.

    Raises:
        DuplicatedStudyError: The storage has a study of this name.
    """
    if direction is not None and directions is not None:
        raise ValueError("expected only one of direction and directions")
    goals = [direction or "minimize"] if directions is None else directions
    name = f"no-name-{uuid.uuid4()}" if study_name is None else study_name
    creation = creation_event(name, goals)
    if study_name is None and storage is None:
        return Study(name, Client(None, creation), sampler, pruner)
    catalog = Catalog(storage)
    loaded = catalog.load(name, _import) if load_if_exists else None
    client = loaded or catalog.create(creation, load_if_exists)
    client.keeps_objects = storage is None
    study = Study(name, client, sampler, pruner)
    stored = [it.name.lower() for it in study.directions]
    if stored != creation["directions"] and (direction or directions):
        raise ValueError(
            f"the study {name!r} has the directions {stored}, not {creation['directions']}; use another name"
        )
    if loaded and storage is None and (count := len(loaded.table.trials)):
        warnings.warn(
            f"the study {name!r} continues with the {count} trials in {study.path}, whereas Optuna starts afresh "
            "without a storage. For a new search, leave out load_if_exists; to continue, use load_study",
            stacklevel=2,
        )
    logger.info(f"{'Using the existing' if loaded else 'A new'} study {name!r} in {study.path or 'memory'}")
    return study


def load_study(
    *,
    study_name: Optional[str],
    storage: Any = None,
    sampler: Optional[BaseSampler] = None,
    pruner: Optional[BasePruner] = None,
) -> Study:
    """The study of this name, or the storage's only one. Without a storage, the newest of the name in `runs/`."""
    if study_name is None:
        names = get_all_study_names(storage)
        if len(names) != 1:
            raise ValueError(f"the storage has the studies {names}, expected one, or a study_name")
        study_name = names[0]
    return Study(study_name, storage, sampler, pruner)


def delete_study(*, study_name: str, storage: Any = None) -> None:
    """Deletes its run folder. KeyError if there is none."""
    Catalog(storage).delete(study_name)


def copy_study(
    *, from_study_name: str, from_storage: Any, to_storage: Any, to_study_name: Optional[str] = None
) -> None:
    source = load_study(study_name=from_study_name, storage=from_storage)
    name = to_study_name or from_study_name
    _copy(source, create_study(study_name=name, storage=to_storage, directions=source.directions))


def _copy(source: Any, target: Study) -> None:
    for key, value in source.user_attrs.items():
        target.set_user_attr(key, value)
    for key, value in source._storage.get_study_system_attrs(source._study_id).items():
        target.set_system_attr(key, value)
    target.add_trials(source.get_trials(deepcopy=False))


def _import(source: Any, folder: pathlib.Path) -> None:
    client = Client(folder, creation_event(source.study_name, source.directions))
    try:
        _copy(source, Study(source.study_name, client))
    finally:
        client.detach()


def get_all_study_names(storage: Any = None) -> list[str]:
    catalog = Catalog(storage)
    catalog.warn_of_earlier_studies()
    return catalog.names()


def get_all_study_summaries(storage: Any = None, include_best_trial: bool = True) -> list[StudySummary]:
    summaries = []
    for name in get_all_study_names(storage):
        study = Study(name, storage)
        trials, direction = (
            study.get_trials(deepcopy=False),
            None if study._is_multi_objective() else study.direction,
        )
        best = copy.deepcopy(study._client.table.best) if direction and include_best_trial else None
        start = trials[0].datetime_start if trials else None
        summaries.append(
            StudySummary(name, direction, study.directions, best, study.user_attrs, len(trials), start)
        )
    return summaries


def __getattr__(name: str) -> Any:
    raise missing_name("optuna.study", name)
