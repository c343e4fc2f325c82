"""The loop of `Study.optimize`."""

import concurrent.futures
import contextlib
import gc
import importlib
import logging
import threading
import time
import warnings
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any, Callable, Optional

from ._client import new_key
from ._frozen import FrozenTrial, TrialState
from .exceptions import StorageInternalError, TrialPruned
from .logging import logger
from .trial import Trial

if TYPE_CHECKING:
    from .study import Study

Objective = Callable[[Trial], Any]
Callback = Callable[["Study", FrozenTrial], object]


class Optimization:
    """One call of `optimize`."""

    def __init__(
        self,
        study: "Study",
        objective: Objective,
        trials: Optional[int],
        timeout: Optional[float],
        catch: tuple[type[BaseException], ...],
        callbacks: Sequence[Callback],
        collects_garbage: bool,
    ):
        self.is_stopped = self._has_started = False
        self.threads: set[int] = set()
        self._study, self._objective, self._catch, self._callbacks = study, objective, catch, callbacks
        self._left, self._collects_garbage = trials, collects_garbage
        self._planned = None if trials is None else len(study._client.synced().trials) + int(trials)
        self._deadline = None if timeout is None else time.monotonic() + timeout
        self._lock = threading.Lock()

    def run(self, threads: int, shows_progress: bool) -> None:
        with _progress_bar(self._left, shows_progress) as bar:
            if threads == 1:
                return self._work(bar)
            with concurrent.futures.ThreadPoolExecutor(threads) as pool:
                try:
                    for worker in concurrent.futures.as_completed(
                        [pool.submit(self._work, bar) for _ in range(threads)]
                    ):
                        worker.result()
                finally:
                    self.is_stopped = True

    def _next_trial(self, key: str) -> Optional[Trial]:
        study = self._study
        with self._lock:
            is_late = self._deadline is not None and time.monotonic() >= self._deadline
            if self.is_stopped or is_late or self._left is not None and self._left <= 0:
                return None
            self._left = None if self._left is None else self._left - 1
            trial = study._ask(self._planned, is_optimizing=True, key=key)
            if not trial and not self._has_started:
                logger.warning("Every combination has been tried, so no trial runs; Optuna would repeat one")
            self._has_started = True
            return trial

    def _work(self, bar: Any) -> None:
        self.threads.add(threading.get_ident())
        while True:
            key = new_key()
            try:
                if not (trial := self._next_trial(key)):
                    return
                finished = self._evaluate(trial)
            except BaseException as error:
                self._fail_if_running(key, error)
                raise
            finally:
                if self._collects_garbage:
                    gc.collect()
            for callback in self._callbacks:
                callback(self._study, finished)
            if bar is not None:
                bar.update()

    def _fail_if_running(self, key: str, error: BaseException) -> None:
        """An interrupt may also come before or after the objective, even before the trial's number is known."""
        with contextlib.suppress(StorageInternalError):
            table = self._study._client.synced()
            if key in table.started and not table.trials[table.started[key]].state.is_finished():
                self._study._finish(table.started[key], TrialState.FAIL, reason=f"{type(error).__name__}: {error}")

    def _evaluate(self, trial: Trial) -> FrozenTrial:
        study = self._study
        try:
            result = self._objective(trial)
        except BaseException as error:
            if isinstance(error, TrialPruned):
                logger.info(f"Trial {trial.number} pruned. {error}")
                return study._finish(trial.number, TrialState.PRUNED)
            is_caught = isinstance(error, self._catch)
            message = f"Trial {trial.number} failed with parameters: {trial.params} because of: {error!r}"
            logger.warning(message, exc_info=is_caught)
            if not is_caught:
                raise
            if not trial._state.state.is_finished():
                study._finish(trial.number, TrialState.FAIL, reason=f"{type(error).__name__}: {error}")
            return study._frozen(trial.number)
        try:
            values = study._checked_values(result)
        except ValueError as problem:
            logger.warning(f"Trial {trial.number} failed with parameters: {trial.params} because {problem}")
            return study._finish(trial.number, TrialState.FAIL, reason=str(problem))
        finished = study._finish(trial.number, TrialState.COMPLETE, values)
        if logger.isEnabledFor(logging.INFO):
            logger.info(_summary(study, finished))
        return finished


def _summary(study: "Study", trial: FrozenTrial) -> str:
    if len(study.directions) > 1:
        return f"Trial {trial.number} finished with values: {trial.values} and parameters: {trial.params}."
    best = study._client.table.best
    leader = f" Best is trial {best.number} with value: {best.value}." if best else ""
    return f"Trial {trial.number} finished with value: {trial.value} and parameters: {trial.params}.{leader}"


@contextlib.contextmanager
def _progress_bar(total: Optional[int], is_shown: bool) -> Iterator[Any]:
    try:
        bar = importlib.import_module("tqdm.auto").tqdm(total=total) if is_shown else None
    except ImportError:
        warnings.warn("show_progress_bar needs `tqdm`", stacklevel=5)
        bar = None
    with contextlib.nullcontext() if bar is None else bar:
        yield bar
