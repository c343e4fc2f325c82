"""Starts studies from a script or notebook, and returns their results as tables and models."""

import contextlib
import copy
import csv
import importlib
import inspect
import io
import json
import math
import os
import pathlib
import re
import shlex
import sys
from typing import TYPE_CHECKING, Any, Callable, Literal, Optional, Union

from . import dynamic, source
from ._code import recorded_class
from ._code.script_support import with_choices
from ._code.stored_code import identify
from ._host.paths import local_path
from ._host.scratch import ScratchFolder
from ._study import foreign_names, in_memory, scoring
from ._study.choices import Choices, study_file_syntax
from ._study.foreign_names import explaining_arguments
from ._study.manifest import Manifest
from ._study.plan import Model, Plan, Space
from ._study.start_or_resume import Start
from ._trial import instances
from .models import Rows, TorchModel
from .partitions import Table
from .process import StudyFailed, can_copy, follow, output_of
from .progress import Progress

if TYPE_CHECKING:
    from ._cluster.bootstrap import Cluster


@explaining_arguments
def run(
    model: Model = "mlp",
    *,
    data: Any = None,
    target: Union[str, int, list[str], None] = None,
    space: Optional[Space] = None,
    metric: Union[str, list[str], None] = None,
    direction: Union[str, list[str], None] = None,
    trials: Optional[int] = None,
    epochs: Union[int, Literal["any"], None] = None,
    sampler: Optional[str] = None,
    policy: Union[str, dict[str, Any], None] = None,
    slots: Optional[int] = None,
    seed: int = 0,
    name: Optional[str] = None,
    settings: Optional[dict[str, Any]] = None,
    folder: Union[str, os.PathLike] = "runs",
    cluster: "Union[str, Cluster, None]" = None,
    resources: Optional[dict[str, Any]] = None,
    accept_changes: bool = False,
    validation: Any = None,
    test: Any = None,
    repeats: Optional[int] = None,
    timeout: Optional[float] = None,
    env: Optional[list[str]] = None,
    edition: Optional[int] = None,
    trainings: Optional[int] = None,
) -> "Study":
    """Runs a hyperparameter search to its end and returns the study.

    Repeating the call resumes the study, or extends it if a budget has grown. A change to the code, data, space
    or seed starts a new one, and says what differs.

    Args:
        model: A function of the configuration that returns the objective, a class such as a `TorchModel`, a shell
            command with `{name}` placeholders, or one or more built-in families, such as "trees" or "auto".
            Without `space`, a function of a `trial` as written for Optuna.
        data: A path, URL, DataFrame or pair `(x, y)` of arrays or frames; on a Ray or Spark cluster, also a
            Dataset or a Spark DataFrame. Functions and commands load their own data.
        target: The name or index of the column to predict; for a class, also a list of them.
        space: For each hyperparameter a list of choices, a fixed value, or a range such as
            `dict(low=1e-4, high=1e-1, scale="log")`, to which `guess=1e-3` adds a best guess. Dicts of these may
            be nested.
        metric: The objective's name, or a list for multi-objective search. Required for commands, and for
            functions with a `space`.
        direction: "maximize" or "minimize", or one per metric. Default: inferred for well-known metrics.
        trials: The number of trials. Default: as many as `trainings` pays for.
        epochs: Epochs per trial; for a function or command, its number of reports, or "any" to leave that open.
            Default: 10 for built-in models and classes; otherwise "any".
        sampler: "auto" (default), "curve", "gp", "tpe", "cma-es", "nsga2", "random", "sobol" or "grid".
        policy: The pruner or scheduler: "none", "auto", "median", "halving", "hyperband", "asha", "pbt" or "pb2",
            or a dict with `name` and its options. Default: "auto", or "none" with `trials`.
        slots: How many trials train concurrently in a local run. Default: one per core or GPU.
        seed: The study's random seed.
        name: The prefix of the run's name. Default: derived from `model` or `data`.
        settings: Any other study-file keys, such as `{"data.partitions": 4}`.
        folder: The parent directory of run folders.
        cluster: The folder or configuration file of a cluster to run on, or a `wallaby.ray.cluster` or
            `wallaby.spark.cluster`. The latter two leave a run folder.
        resources: What each trial reserves, such as `{"gpus": 0.5, "cpus": 2, "memory": "8GB"}`.
        accept_changes: If the code or space has changed, continue the last study of this name as a new revision.
        validation: The share of `data` to validate on, or other rows, in any form that `data` takes.
        test: The same for the test set.
        repeats: How many of the trials repeat the top configurations on new seeds. The winner is then chosen by
            its mean, and `best.repeats` has an interval.
        timeout: The study ends after this many seconds of running time, if `trials` has not ended it before.
        env: Names of environment variables that trials on a cluster get from this process, such as "HF_TOKEN".
        edition: Sets no default. If this call was stored both with and without it, it selects the study.
        trainings: The most training, in trials that are not pruned. What pruning saves goes to further trials.
            Default, without `trials` or another policy: 20, or as many as fit `timeout`.

    Raises:
        StudyFailed: The study is invalid or cannot run, or no trial has a result.
    """
    local_path("folder", folder)
    if isinstance(env, (str, dict)):
        raise TypeError('env takes a list of names, such as ["HF_TOKEN"]; their values come from os.environ')
    keys = {
        "edition": edition,
        "objective.metric": metric,
        "objective.direction": _direction(direction),
        "budget.trials": trials,
        **({} if trainings is None else {"budget.trainings": trainings}),
        "budget.epochs": epochs,
        **({} if repeats is None else {"budget.repeats": repeats}),
        **({} if timeout is None else {"budget.wall_clock": f"{math.ceil(timeout)}s"}),
        "search.sampler": sampler,
        "search.policy": policy,
        "run.slots": slots,
        "study.seed": seed,
        "data.validation": validation,
        "data.test": test,
        **{f"resources.{key}": value for key, value in (resources or {}).items()},
    }
    keys.update(settings or {})
    if space is None and "search.space" not in keys and _takes_trial(model, keys["objective.metric"]):
        keys["search.space"] = "dynamic"
    name, launched = name or _usual_name(model, data), None
    if not isinstance(cluster, (str, os.PathLike, type(None))):
        launched, cluster = cluster, str(cluster.path)
        data = launched.stage(data, keys, as_shards=isinstance(model, type) and target is None)

    def start_of(model: Model, data: Any, target: Any, keys: dict[str, Any]) -> Start:
        plan = Plan(name, space or {}, keys, _is_code(model), callable(model))
        plan.notes += in_memory.index_note(data)
        plan.set_model(model, is_sent=cluster is not None)
        if cluster and env and plan.code:
            plan.code.require_without(env)
        plan.set_data(data, target)
        plan.set_holdouts()
        plan.set_prior_results()
        return Start(plan, pathlib.Path(folder), cluster, is_up=launched is None)

    def prepare(model: Model) -> Start:
        # Studies from before 0.6 have stored a DataFrame and its target as arrays.
        if in_memory.is_frame_pair(data) and any(pathlib.Path(folder).glob(f"{name}-*.study/data.npz")):
            if (start := start_of(model, data, target, keys)).has_study():
                return start
        return start_of(model, *in_memory.tables(data, target, keys))

    start = prepare(model)
    start.prepare(accept_changes)
    study, arguments = Study(start.path, cluster or None), start.arguments
    if cluster and env:
        arguments = [*arguments, *(f"--env={name}" for name in env)]
    study._attach(start)
    study._model, study._prepare, forked = model, prepare, study._forked
    progress = Progress(str(study.path), start.notes, study.log)

    def take(line: str) -> None:
        start.confirm()
        progress.take(line)
        study.path = pathlib.Path(progress.name)

    try:
        submit = arguments
        with launched.training(submit) if launched else contextlib.nullcontext():
            if cluster:
                printed: list[str] = []
                follow([*arguments, "--json"], printed.append, progress.warn)
                start.confirm()
                progress.release()
                submitted = json.loads("".join(printed))
                progress.name = submitted["study"]
                progress.inform(submitted.get("request"))
                study.path, arguments = pathlib.Path(progress.name), ["watch", progress.name, "--cluster", cluster]
            with launched.fetching(study, folder, submit) if launched else contextlib.nullcontext():
                follow([*arguments, "--json"], take, progress.warn, forked)
    except KeyboardInterrupt:
        results = "" if launched else f", or see results with wallaby.Study({str(study.path)!r})"
        progress.release()
        if cluster and not launched:
            pause = shlex.join(["wallaby", "pause", progress.name, "--cluster", str(cluster)])
            progress.end(f"a submitted study keeps running; repeat the call to follow it, or run `{pause}`")
        else:
            progress.end(f"paused; repeat the call to resume{results}{_outside_advice(start, study)}")
        raise
    except StudyFailed as error:
        start.abort()
        progress.fail(error)
        error.study = study
        # The frames below this one are of no use to the caller.
        raise error.with_traceback(None) from None
    start.confirm()
    progress.release()
    progress.end()
    return study


def _outside_advice(start: Start, study: "Study") -> str:
    """Whether the command line can resume a local study of a function or class."""
    code = start.plan.code
    if not code or study.cluster:
        return ""
    if start.is_stored():
        return f"\n`wallaby resume {shlex.quote(str(study.path))}` also resumes it"
    return f"\nthe command line cannot resume it: {code.not_stored or f'the {code.kind} was not stored'}"


def _direction(direction: Any) -> Any:
    """Also takes Optuna's enum."""
    if isinstance(direction, (list, tuple)):
        return [_direction(each) for each in direction]
    return direction.name.lower() if hasattr(direction, "name") else direction


def _is_code(model: Model) -> bool:
    return callable(model) or isinstance(model, str) and not model.isidentifier()


def _takes_trial(model: Model, metric: Any) -> bool:
    """Whether a function without a space defines its own. With a metric it may also just take an empty config."""
    if not callable(model) or isinstance(model, type):
        return False
    if metric is None:
        return True
    try:
        first = next(iter(inspect.signature(model).parameters.values()), None)
    except ValueError:
        return False
    names = getattr(getattr(model, "__code__", None), "co_names", ())
    is_named = first is not None and (first.name == "trial" or "Trial" in str(first.annotation))
    return is_named or any(name in vars(dynamic.Trial) for name in names if name.startswith("suggest_"))


def _usual_name(model, data):
    if callable(model):
        name = source.name_of(model)
    elif isinstance(data, (str, os.PathLike)):
        name = pathlib.Path(data).name.partition(".")[0]
    else:
        name = model if isinstance(model, str) and model.isidentifier() else "study"
    return re.sub(r"[^A-Za-z0-9_-]+", "-", name).strip("-").lower()[:48] or "study"


def _redefined(model: Any) -> Any:
    """What the name of a function or class now refers to, as after its notebook cell was run again."""
    module = sys.modules.get(getattr(model, "__module__", ""))
    current = getattr(module, getattr(model, "__qualname__", ""), None)
    return current if callable(current) and not inspect.ismethod(model) else model


class Study:
    """A local run, `Study("runs/digits-1")`, or a study on a cluster, `Study("digits", cluster="my-cluster")`."""

    def __init__(self, path: Union[str, os.PathLike], cluster: Optional[str] = None):
        self.path = local_path("path", path)
        self.cluster = cluster
        self._code: Optional[Callable] = None
        self._forked: Optional[Callable] = None
        self._start: Optional[Start] = None
        # The model of the call that returned this study, and a function that repeats the call's preparation.
        self._model: Any = None
        self._prepare: Optional[Callable[[Model], Start]] = None
        # For the copy of a launched cluster's study: runs a command on the original.
        self._change: Optional[Callable[..., None]] = None

    def _attach(self, start: Start) -> None:
        self._start = start
        if start.plan.code:
            self._code, self._forked = start.plan.code.model, start.plan.code.forked

    def _choices(self) -> Choices:
        if self._start:
            return self._start.plan.result_choices
        parent = pathlib.Path("runs") if self.cluster else self.path.parent
        title = re.sub(r"(-[0-9a-f]{8})-\w+$", r"\1", self.path.name)
        choices = Choices()
        for is_cluster in (bool(self.cluster), not self.cluster):
            manifest = Manifest.read(parent / f"{title}.study", is_cluster)
            choices.add_literals(manifest.choices if manifest else [])
        return choices

    def _unchanged_code(self) -> Optional[Callable]:
        """The function or class in this process, unless something that it uses has been redefined."""
        if not self._start or not (code := self._start.plan.code):
            return None
        is_same = identify(code.model, self._start.plan.choices.table).parts == code.identity.parts
        return code.model if is_same and not self._start.is_superseded() else None

    def _ask(self, command: str, *more: str) -> str:
        cluster = ["--cluster", self.cluster] if self.cluster else []
        code = self._unchanged_code() if command in ("predict", "weights") and can_copy() else None
        if code and self._start and self._start.plan.choices.table:
            code = with_choices(code, self._start.plan.choices.table)
        return output_of([command, str(self.path), *cluster, *more], code)

    @property
    def trials(self) -> Any:
        """One row per trial, best first: a DataFrame, or a list of dicts without pandas."""
        return self._trial_table()

    @property
    def pareto_front(self) -> Any:
        """The rows of `trials` that no other trial beats in every objective."""
        return self._trial_table("--pareto")

    def _trial_table(self, *flags: str) -> Any:
        rows, choices = json.loads(self._ask("trials", "--json", *flags)), self._choices()
        for row in rows:
            for name in (name for name in row if name.startswith("config.")):
                row[name] = choices.decode_value(name.removeprefix("config."), row[name])
        names = {name: name.removeprefix("config.") for row in rows for name in row if name != "state"}
        # A parameter may have the name of a metric.
        clash = {new for name, new in names.items() if name != new and new in names}
        names = {name: name if new in clash else new for name, new in names.items()}
        return _table([{new: row[name] for name, new in names.items()} for row in rows])

    @property
    def epochs(self) -> Any:
        """One row of metrics per trial and epoch: a DataFrame, or a list of dicts without pandas."""
        return _table(self._epoch_rows())

    def _epoch_rows(self) -> list[dict[str, Any]]:
        with ScratchFolder() as folder:
            self._ask("export", "--format", "json", "--out", folder)
            return list(json.loads(pathlib.Path(folder, "epochs.json").read_text()))

    def metrics(self, trial: int) -> Any:
        """The rows of `epochs` of one trial. KeyError if there is no such trial."""
        rows = [row for row in self._epoch_rows() if row["trial"] == trial]
        if not rows and not json.loads(self._ask("trials", "--json", f"--where=trial={int(trial)}")):
            raise KeyError(f"{self.path} has no trial {trial}")
        return _table(rows)

    @property
    def importances(self) -> dict[str, float]:
        """Each hyperparameter's share of the first objective's variance over the whole space, largest first.

        ValueError if the trials do not determine them.
        """
        return self._importances("importance")

    @property
    def importance_errors(self) -> dict[str, float]:
        """The standard error of each of the `importances`."""
        return self._importances("importance_errors")

    def _importances(self, field: str) -> dict[str, float]:
        about = json.loads(self._ask("show", "--json"))
        if not about["importance"]:
            raise ValueError(f"{self.path} has no importances: {about['no_importance']}")
        return {name: about[field][name] for name in sorted(about[field], key=lambda it: -about["importance"][it])}

    def to_optuna(self, storage: Any = None, study_name: Optional[str] = None) -> Any:
        """A copy as a study of Optuna, for its plots; with a `storage`, for its dashboard. Needs Optuna."""
        convert = importlib.import_module("wallaby.optuna._convert")
        return convert.to_optuna(convert.results_of_run(self), storage, study_name)

    if not TYPE_CHECKING:

        def __getattr__(self, name):
            raise foreign_names.no_attribute("'Study' object", foreign_names.STUDY, name)

    @property
    def best(self) -> "Best":
        """The best trial."""
        return Best(self, json.loads(self._ask("best", "--json")))

    def model(self, trial: int) -> Any:
        """The trained instance of the study's class, at a trial's best epoch; retrained if it was not kept."""
        best = self.best
        folder, python = best._about()
        with ScratchFolder() as scratch:
            state = pathlib.Path(scratch, "model.state")
            about = json.loads(self._ask("weights", str(trial), "--out", str(state), "--json"))
            originals = about["python"]["originals"]
            if originals != python.get("originals", "code") and not (folder.parent / originals).is_dir():
                raise StudyFailed(f"trial {trial} ran with another revision, whose code is not in {folder.parent}")
            return self._load(folder, {**python, **about["python"]}, about["config"], state)

    def _load(self, folder, python, recorded_config, state):
        # The class in this process is that of the newest revision.
        is_newest = python.get("is_newest_revision", True)
        live = self._unchanged_code() if is_newest else None
        originals = folder.resolve().parent / python.get("originals", "code")
        stored = recorded_class.loaded(originals, folder / python["folder"], python["class"], is_newest)
        with contextlib.nullcontext(live) if live else stored as make:
            config = copy.deepcopy(recorded_config)
            # A stored class decodes the choices of its own revision, in place.
            config = self._choices().decode(config) if live else config
            model = instances.trained(make, config, python["data"], str(state))
        return model.answering() if isinstance(model, TorchModel) else model

    def enqueue(self, **config: Any) -> None:
        """Queues a configuration as the next trial. Omitted hyperparameters are sampled."""
        (self._change or self._ask)("enqueue", *self._assignments(config))

    def _assignments(self, config: dict[str, Any]) -> list[str]:
        choices = self._choices()
        return [f"{name}={study_file_syntax(choices.encode_value(name, it))}" for name, it in config.items()]

    def repeat(self, repeats: int = 12) -> None:
        """Repeats the top configurations on new seeds, in this many further trials, and waits for the study."""
        self._train("extend", f"--repeats=+{repeats}")

    def stop(self, trial: int) -> None:
        """Stops one trial. It keeps its results, and `extend` resumes it."""
        self._ask("cancel", f"--trial={trial}")

    def extend(self, trial: int, epochs: Union[int, str, None] = None) -> None:
        """Trains one trial on without pruning, and waits for the study.

        `epochs` is its last epoch, or a number of further ones, such as "+5". Default: that of the study.
        """
        self._train("extend", f"--trial={trial}", *([] if epochs is None else [f"--epochs={epochs}"]))

    def clone(
        self,
        trial: int,
        changes: Optional[dict[str, Any]] = None,
        *,
        weights: bool = False,
        epochs: Union[int, str, None] = None,
    ) -> None:
        """Trains a copy of a trial with changed hyperparameters, on top of the budget, and waits for the study.

        With `weights` it starts from the trial's checkpoint. `epochs` is as for `extend`.
        """
        flags = ["--weights"] * weights + ([] if epochs is None else [f"--epochs={epochs}"])
        self._train("enqueue", f"--from={trial}", *flags, *self._assignments(changes or {}))

    def exclude(self, trial: int, excluded: bool = True) -> None:
        """Excludes an ended trial and its repeats from the ranking, or includes them again."""
        flags = [f"--trial={trial}", f"--excluded={str(bool(excluded)).lower()}"]
        if self._change or self.cluster:
            (self._change or self._ask)("label", *flags)
        else:
            output_of(["label", str(self.path), *flags], self._forked if self._unchanged_code() else None)

    def _train(self, command: str, *arguments: str) -> None:
        """Runs a command that gives the study more work, and waits for the study."""
        if self._change:
            self._change(command, *arguments)
        elif self.cluster:
            self._ask(command, *arguments)
            self._ask("wait")
        elif self._forked and not self._unchanged_code():
            remedy = "use retry(accept_changes=True)"
            if command != "retry":
                remedy = "repeat the call with accept_changes=True first"
            raise StudyFailed(f"the code has changed since {self.path} started; {remedy}")
        else:
            output_of([command, str(self.path), *arguments], self._forked)

    def retry(self, *trials: int, accept_changes: bool = False) -> None:
        """Reruns failed trials, all of them by default, and waits for the study.

        With `accept_changes` they run the current code, which is recorded as a revision.
        """
        numbers = list(map(str, trials))
        if accept_changes and self._prepare:
            return self._retry_revised(self._prepare(_redefined(self._model)), numbers)
        self._train("retry", *numbers, *["--accept-changes"] * accept_changes)

    def _retry_revised(self, start: Start, numbers: list[str]) -> None:
        assert self._start is not None
        if self._change:
            raise StudyFailed("on Ray or Spark, repeat the call with accept_changes=True, then use retry()")
        if all(row["end"] != "failed" for row in json.loads(self._ask("trials", "--json"))):
            # The binary would record no revision.
            print(f"{self.path} has no failed trial to retry; nothing was changed", file=sys.stderr)
            return
        start.prepare_study(self._start.title)
        progress = Progress(str(self.path), start.notes, self.log)

        def take(line: str) -> None:
            start.confirm()
            self._attach(start)
            progress.take(line)

        retry = ["retry", str(self.path), *numbers, "--accept-changes"]
        forked = start.plan.code.forked if start.plan.code else None
        try:
            follow([*(start.arguments if self.cluster else retry), "--json"], take, progress.warn, forked)
        except StudyFailed:
            start.abort()
            raise
        finally:
            progress.end()
        take("")
        if self.cluster:
            self.retry(*map(int, numbers))

    def log(self, trial: int) -> str:
        """The captured output of a trial."""
        return self._ask("logs", str(trial))

    def report(self) -> "Report":
        """The HTML report. A notebook displays it; its `html` attribute has the source."""
        with ScratchFolder() as folder:
            path = pathlib.Path(folder, "report.html")
            self._ask("report", "--out", str(path))
            return Report(path.read_text(encoding="utf-8"))

    def _ipython_display_(self) -> None:
        from IPython.display import display

        print(self._ask("best"))
        trials = self.trials
        if hasattr(trials, "columns"):
            about = json.loads(self._ask("show", "--json"))
            wanted = ["trial", *(name for name, _ in about["objectives"]), *about["space"], "end", "epochs"]
            wanted[1:1] = [f"metric.{name}" for name, _ in about["objectives"]]
            names = [f"config.{it}" if it in about["space"] and f"config.{it}" in trials else it for it in wanted]
            trials = trials[[name for name in dict.fromkeys(names) if name in trials]]
        display(trials)

    def __repr__(self) -> str:
        return f"{self.path}: {self.best!r}"


class Best:
    """The best trial of a study.

    Attributes:
        study: The `Study` that it belongs to.
        trial: Its number.
        epoch: The epoch that ranks it.
        metric: The objective's name.
        value: The objective's value.
        metrics: All metrics at that epoch.
        test: The metrics on the test set, or None without one.
        config: Its hyperparameters, fixed ones included.
        attributes: What its function has stored besides metrics: user attributes, returned strings and lists.
        selection: For built-in models `value` is an optimistic selection score: the best of `candidates` on
            `rows` rows, with a `standard_error`. None for your own code.
        repeats: With repeats, its configuration's `mean`, 95 % `interval` and `values` on seeds that did not
            choose it; otherwise None.
        within_noise: Set if its `lead` over the `runner_up` is within the `noise` that the study shows.
        next_step: What the results suggest doing next, if anything.
        ensemble: The trials whose average `predict` and `test` use, this one first.
        ensemble_metrics: The validation metrics of that average, or None if this trial predicts alone.
        baseline: For a table, what a predictor without features `predicts`, its `objective`, and whether it
            is `beaten`; otherwise None.
        column_importances: For a table, by what share the validation loss grows if a column is shuffled.
        revision: The revision of the code and space that it ran with, or None if the study was never revised.
        source_line: The printed line that `value` was read from, or None.
        files: The folder with the files that its function or command has saved, or None.
        command: For a study of a command, that command with this trial's values filled in; otherwise None.
    """

    def __init__(self, study: Study, about: dict[str, Any]):
        self.study = study
        self.trial: int = about["trial"]
        self.epoch: int = about["epoch"]
        self.metric: str = about["metric"]
        self.value: float = about["objective"]
        self.metrics: dict[str, float] = about["metrics"]
        self.test: Optional[dict[str, float]] = about["test"]
        self._recorded_config: dict[str, Any] = copy.deepcopy(about["config"])
        self.config: dict[str, Any] = study._choices().decode(about["config"])
        self.attributes: dict[str, Any] = about.get("attributes", {})
        self.selection: Optional[dict[str, Any]] = about.get("selection")
        self.repeats: Optional[dict[str, Any]] = about.get("repeats")
        self.within_noise: Optional[dict[str, Any]] = about.get("within_noise")
        self.next_step: Optional[str] = about.get("next_step")
        self.ensemble: list[int] = about.get("ensemble", [self.trial])
        self.ensemble_metrics: Optional[dict[str, float]] = about.get("ensemble_metrics")
        self.baseline: Optional[dict[str, Any]] = about.get("baseline")
        self.column_importances: dict[str, float] = about.get("column_importances", {})
        self.revision: Optional[int] = about.get("revision")
        self.source_line: Optional[str] = about.get("source_line")
        self.files: Optional[pathlib.Path] = pathlib.Path(about["files"]) if about.get("files") else None
        self.command: Optional[str] = about.get("command")

    if not TYPE_CHECKING:

        def __getattr__(self, name):
            raise foreign_names.no_attribute("'Best' object", foreign_names.BEST, name)

    @property
    def folder(self) -> pathlib.Path:
        """The run's `best` folder: model and preprocessing. A cluster study is fetched into `runs/` first."""
        if self.study.cluster:
            path = pathlib.Path("runs") / self.study.path
            output_of(["fetch", str(self.study.path), str(path), "--cluster", self.study.cluster, "--no-data"])
            return path / "best"
        return self.study.path / "best"

    def _about(self):
        folder = self.folder
        about = json.loads((folder / "config.json").read_text(encoding="utf-8"))
        python = about.get("python")
        if not python:
            raise TypeError(
                f"{self.study.path} has no class of yours: use best.predict(data) for predictions, or "
                f"the files in {folder}"
            )
        return folder, python

    def model(self) -> Any:
        """The trained instance of the study's class; `rows` prepares its input. TypeError for other models."""
        folder, python = self._about()
        return self.study._load(folder, python, self._recorded_config, folder / "model.state")

    def rows(self, data: Any) -> Union[Rows, Table]:
        """Preprocesses data as in training (scaling, one-hot encoding), for a study of a class.

        Pass the result to `model.scores`, or take the array from its `x`.
        """
        _, python = self._about()
        with _as_file(scoring.as_in_training(self, data)) as path, ScratchFolder() as folder:
            rows = os.path.join(folder, "rows")
            self.study._ask("predict", "--data", path, "--rows", rows)
            kind = Table if python["data"].get("format") == "raw" else Rows
            return kind(rows, python["data"], 0, lambda done, of: None)

    def predict(
        self, data: Any, output_columns: scoring.OutputColumns = None, **options: Union[str, bool, list[str]]
    ) -> Any:
        """Predictions for a file, or for a DataFrame or array with the training columns. They keep its index.

        `options` describe a file, as the flags of `wallaby predict` do: `decimal=","`, `dates`,
        `encoding`, `sheet`, `delimiter`, `header`, `quoting`. A Spark DataFrame or Ray Dataset is scored by the
        workers, and comes back with the columns `prediction` and `probability_LABEL`. Several targets give
        `prediction_NAME` for each. `output_columns` renames them: a list for the first ones, or a dict.
        """
        if hasattr(data, "mapInArrow"):
            return importlib.import_module("wallaby.spark").transform(self, data, output_columns)
        if type(data).__module__.startswith("ray.data"):
            return importlib.import_module("wallaby.ray").transform(self, data, output_columns)
        return scoring.with_index_of(data, self._predictions(data, output_columns, options))

    def _predictions(self, data: Any, output_columns: scoring.OutputColumns, options: dict[str, Any]) -> Any:
        if targets := scoring.several_targets(self):
            if options:
                raise TypeError(f"{min(options)} is not supported with several targets: pass a DataFrame")
            columns = scoring.predict_targets(self.model(), self.rows(data), targets)
            names = scoring.renamed(list(columns), output_columns)
            return _table([dict(zip(names, row)) for row in zip(*columns.values())])
        if "pyspark.sql" in sys.modules:
            importlib.import_module("wallaby.spark").warn_of_local_times(data)
        flags = [
            f"--{name}={str(value).lower() if isinstance(value, bool) else value}"
            for name, values in options.items()
            for value in (values if isinstance(values, list) else [values])
        ]
        with _as_file(scoring.as_in_training(self, data)) as path:
            answers = self.study._ask("predict", "--raw", "--data", path, *flags)
        rows = csv.DictReader(io.StringIO(answers))
        names = scoring.renamed(list(rows.fieldnames or []), output_columns)
        try:
            pandas = importlib.import_module("pandas")
        except ImportError:
            return [dict(zip(names, row.values())) for row in rows]
        labels = [name.removeprefix("probability_") for name in (rows.fieldnames or [])[1:]]
        # Labels such as 007, 3.10 and None stay text.
        typed = r"-?(0|[1-9]\d*)(\.\d*[1-9])?|true|false"
        are_typed = all(re.fullmatch(typed, label, re.IGNORECASE) for label in labels)
        dtype = None if are_typed else {"class": str}
        return pandas.read_csv(io.StringIO(answers), dtype=dtype, keep_default_na=False).set_axis(names, axis=1)

    def __repr__(self) -> str:
        error = (self.selection or {}).get("standard_error")
        note = (
            f" (selection score{'' if error is None else f', standard error {error:.2g}'})"
            if self.selection
            else ""
        )
        text = f"{self.metric} {self.value:.4g}{note} by trial {self.trial} with {self.config}"
        if self.baseline and not self.baseline["beaten"]:
            text += f"; does not beat {self.baseline['predicts']}, which has {self.baseline['objective']:.4g}"
        if self.repeats:
            text += f"; mean {self.repeats['mean']:.4g} on {len(self.repeats['values'])} held-out seeds"
            if interval := self.repeats["interval"]:
                text += f", 95 % interval {interval[0]:.4g} to {interval[1]:.4g}"
        if self.within_noise:
            text += f"; its lead over trial {self.within_noise['runner_up']} is within the noise"
        return text


class _as_file:
    """A context manager that gives a path for the data, using a temporary file if it is in memory."""

    def __init__(self, data: Any):
        self.data, self.folder = data, ScratchFolder()

    def __enter__(self) -> str:
        if isinstance(self.data, (str, os.PathLike)):
            return os.fspath(self.data)
        name, content = in_memory.file_of(self.data)
        path = pathlib.Path(self.folder.name, name)
        path.write_bytes(content)
        return str(path)

    def __exit__(self, *_: Any) -> None:
        self.folder.cleanup()


class Report:
    """An HTML report that renders in a notebook."""

    def __init__(self, html: str):
        self.html = html

    def _repr_html_(self) -> str:
        page = self.html.replace("&", "&amp;").replace('"', "&quot;")
        return f'<iframe srcdoc="{page}" style="width: 100%; height: 50rem; border: 0"></iframe>'


def _table(rows):
    try:
        return importlib.import_module("pandas").DataFrame(rows)
    except ImportError:
        return rows
