"""Runs the units of a class: builds or reuses the model, calls its hooks, trains it and validates it."""

import contextlib
import hashlib
import inspect
import os
import re
import time
from collections.abc import Iterator
from typing import Any, Callable, Optional

from .. import keras_model, models, programs
from .._models import determinism, inherit, skew
from .._models.generators import seed
from .._state import baseline, comparison
from ..lightning_model import LightningModel
from ..partitions import Shards, Table
from . import output_checks, state_checks
from .instances import Instances, number_hooks
from .wire import Wire

Order = dict[str, Any]
Metrics = dict[str, Any]

# So many examples, or batches of a loader, show whether a checkpoint is complete.
_FEW_ROWS = 64
_FEW_BATCHES = 2

# A nondeterministic class passes for one that loses state in at most one round of four.
_CHECK_ROUNDS = 6

# Shards cannot be shortened, so they are used for that check only if a pass takes less than this.
_QUICK_SECONDS = 2.0

_TRAIN_WITH_LOADER = (models.TorchModel.train, LightningModel.train, keras_model.KerasModel.train)

# Metrics whose value over all samples is not the mean of their values over the shards.
_NOT_MEANS = re.compile(
    r"(^|[^a-z])(auc|auroc|auprc|ap|map|f1|fbeta|precision|recall|r2|rmse|rmsle|perplexity|ppl|bleu|mcc|kappa"
    r"|iou|miou|dice|macro|balanced|median|max|min|pearson|spearman|corr|correlation|wer|cer|fid)($|[^a-z])"
)


class StateLost(Exception):
    """A checkpoint lacks state that training depends on."""


class Units:
    """Serves one class. The model of the last training unit may stay loaded for that trial's next unit."""

    def __init__(self, model: Any, wire: Wire):
        self._model, self._instances, self._wire = model, Instances(model), wire
        self._loaded: Any = None
        self._skew = skew.Detector()
        self._own = state_checks.OwnCheckpoints()

    def run(self, order: Order) -> dict[str, Any]:
        """Runs a unit and returns the response."""
        trial, self._loaded = self._loaded if order.get("loaded") else None, None
        has_shards, stays = order["data"].get("format") == "files", order.get("stays", False)
        if order.get("check") and not has_shards:
            stays = self._check(order, rows_of(order).first(_FEW_ROWS))
        if trial is None:
            self._wire.enter("loading")
            trial = self._instances.restore(order)
        if order["do"] == "complete":
            trial.save(order["next"])
            return {"metrics": {}}
        if order["do"] != "train":
            with state_checks.watching_shared(trial):
                return self._validate(trial, order)
        self._wire.enter("saving")
        is_own = state_checks.has_own_checkpoint(trial)
        before = comparison.values(trial) if is_own else {}
        with state_checks.watching_shared(trial):
            self._wire.enter("training")
            number_hooks(order["unit_seed"])
            # The checkpoint test has not covered the hook, so its model is reloaded.
            is_loaded = not _end_epoch(trial, order)
            began = time.monotonic()
            metrics = self._train(trial, order)
            is_quick = time.monotonic() - began < _QUICK_SECONDS
            # The first checkpoint of some code is tested before much training depends on it.
            goes_on = order.get("route") and not order.get("check") and getattr(trial, "keep_loaded", True)
            while goes_on and is_loaded and self._wire.advance(order, metrics) == "train":
                number_hooks(order["unit_seed"])
                metrics = self._train(trial, order)
            self._wire.enter("saving")
        self._instances.save(trial, order["next"])
        # A change that is not saved must be lost wherever the trial continues.
        is_lossy = bool(getattr(baseline.of(trial), "unsaved", None))
        is_loaded &= not is_lossy
        trained = comparison.values(trial) if is_own else {}
        if paths := self._own.untested(order["trial"], before, trained):
            self._wire.enter("checking")
            # The device may not hold two models.
            del trial
            trial = self._instances.for_checkpoint(order, order["next"])
            built = comparison.values(trial)
            trial.load(order["next"])
            self._own.test(order["trial"], paths, built, trained, comparison.values(trial))
        if order.get("check") and has_shards:
            has_loader = getattr(type(trial), "train", None) in _TRAIN_WITH_LOADER
            if (is_quick or has_loader) and getattr(trial, "keep_loaded", None) is not True:
                trial, is_loaded, rows = None, False, rows_of(order)
                rows._batches_max = _FEW_BATCHES
                stays = self._check(order, rows)
        is_lossy = (is_lossy or self._own.is_lossy) and getattr(trial, "keep_loaded", None) is not True
        stays = getattr(trial, "keep_loaded", stays and not self._own.is_lossy)
        self._loaded = trial if stays and is_loaded else None
        is_loaded = bool(stays and is_loaded)
        return {"metrics": metrics, "loaded": is_loaded, "stays": bool(stays), "is_lossy": is_lossy}

    def _train(self, trial: Any, order: Order) -> Metrics:
        seed(order["unit_seed"])
        rows = rows_of(order, self._wire.progress)
        labels = _count_labels(rows, order)
        rows._closes_epoch = order.get("closes_epoch", False)
        with state_checks.watching(trial, rows):
            metrics: Metrics = trial.train(rows) or {}
        if labels:
            self._skew.trained(order["trial"], labels, metrics)
        return metrics

    def _validate(self, trial: Any, order: Order) -> dict[str, Any]:
        seed(order["unit_seed"])
        rows, rates = rows_of(order, self._wire.progress), inherit.rates(trial)
        before = comparison.values(trial) if rows.epoch and not order.get("predict") else None
        labels = _count_labels(rows, order)
        metrics, scores = (
            (_over_shards(trial, rows), None) if isinstance(rows, Shards) else _answers(trial, rows, order)
        )
        if scores is not None:
            with open(order["next"], "wb") as file:
                file.write(scores.tobytes())
        warning = "what validate changes is discarded: step the scheduler in end_epoch(self, epoch, metrics)"
        warnings = [warning] if inherit.rates(trial) != rates else []
        if before is not None and not warnings:
            warnings = state_checks.discarded(before, trial)
        warnings += self._skew.warnings(order["trial"], labels, metrics) if labels else []
        warnings += [] if order.get("predict") else _output_warnings(trial, rows, scores, order["data"])
        return {"metrics": metrics, "warnings": warnings}

    def _check(self, order: Order, rows: Any) -> bool:
        """Two short passes must give the same result with and without a save and load between them. Returns
        whether they also give the same checkpoint, so that a model may stay loaded."""
        self._wire.enter("checking")
        saved, compared = order["next"] + ".check", order["next"] + ".compared"
        compares, rows.epoch, rows.epochs = "epochs" in order["data"], 1, order.get("epochs") or 0

        instances = self._instances

        def outcome(is_restored: bool) -> tuple[Any, bytes, list[str]]:
            trial = instances.restore({**order, "donor": None, "state": saved if is_restored else None})
            if not is_restored:
                seed(1)
                trial.train(rows)
                instances.save(trial, saved)
            seed(2)
            trial.train(rows)
            if compares:
                instances.save(trial, compared)
            seed(3)
            metrics, scores = _answers(trial, rows, order)
            names = [f"self.{name}" for name in vars(trial) if name not in ("config", "_built", "_as_built")]
            names = getattr(baseline.of(trial), "unsaved", None) or names
            return repr(metrics if scores is None else scores.tobytes()), _digest(compared), names

        try:
            for attempt in range(_CHECK_ROUNDS):
                (whole, whole_bytes, names), (restored, restored_bytes, _) = outcome(False), outcome(True)
                if whole == restored and attempt == 0:
                    return compares and whole_bytes == restored_bytes
                if whole == restored or outcome(True)[0] != restored:
                    determinism.warn(
                        "training is nondeterministic: the results of this study cannot be reproduced"
                    )
                    return compares
        finally:
            for path in filter(os.path.exists, (saved, compared)):
                os.remove(path)
        raise StateLost(
            f"{self._model.__name__} trains differently after save and load: the checkpoint is missing state "
            f"from one of {', '.join(names)}, or from a global variable. Random generators, as of dropout, are "
            "easy to miss. wallaby.TorchModel and wallaby.KerasModel keep those, but no running generator or "
            "open file: create it for each partition"
        )


def _output_warnings(trial: Any, rows: Any, scores: Any, data: dict[str, Any]) -> list[str]:
    if data.get("target_scaling"):
        return output_checks.for_regression(trial, rows.y, scores)
    is_classifier = scores is not None and data["task"] == "classification"
    return output_checks.for_classes(rows.y, scores) if is_classifier else []


def _digest(path: str) -> bytes:
    digest = hashlib.sha1(usedforsecurity=False)
    if os.path.isfile(path):
        with open(path, "rb") as file:
            while block := file.read(1 << 20):
                digest.update(block)
    return digest.digest()


def rows_of(order: Order, tell: Callable[[int, int], None] = lambda done, of: None) -> Any:
    data = order["data"]
    rows: Any
    if data.get("format") == "files":
        rows = Shards(order["shards"], order["unit_seed"])
    elif data.get("format") == "raw":
        rows = Table(order["shards"][0], data, order["unit_seed"], tell)
    else:
        rows = models.Rows(order["rows"], data, order["unit_seed"], tell)
    rows.epoch, rows.epochs = order.get("epoch", 0), order.get("epochs") or 0
    return rows


@contextlib.contextmanager
def explaining_companions(order: Order) -> Iterator[None]:
    """A shard is given in a folder of its own."""
    try:
        yield
    except FileNotFoundError as error:
        shards = [*(order.get("shards") or ()), *(order.get("validation") or ())]
        if not any(os.path.dirname(it) + os.sep in str(error) for it in shards):
            raise
        suffix = os.path.splitext(str(error.filename))[1] or ".idx"
        raise FileNotFoundError(f'a file beside a shard needs data.companions = ["{suffix}"]: {error}') from error


def _count_labels(rows: Any, order: Order) -> Optional[skew.Labels]:
    """Only users' own shards can be sorted; Wallaby shuffles tables."""
    if not isinstance(rows, Shards) or rows.epoch != 1 or order["data"].get("partitions", 1) < 2:
        return None
    labels = rows._labels = skew.Labels()
    return labels


def _end_epoch(trial: Any, order: Order) -> bool:
    """Whether the hook ran. It precedes the next epoch's first pass, whose checkpoint keeps its changes."""
    hook, fit = getattr(trial, "end_epoch", None), keras_model.fit_of(trial)
    if order.get("previous") is None or "epochs" not in order["data"]:
        return False
    hooks = [fit.end_epoch] if fit else []
    if callable(hook):
        try:
            inspect.signature(hook).bind(0, {})
            hooks.append(hook)
        except TypeError:
            determinism.warn("end_epoch is not called, because it does not take (epoch, metrics)")
    if not hooks:
        return False
    before, settings = models.part_types(trial), _unsaved_settings(trial)
    seed(order["unit_seed"] + 1)
    for hook in hooks:
        hook(order["epoch"] - 1, order["previous"])
    keeps_new_parts = baseline.of(trial) and not state_checks.has_own_checkpoint(trial)
    for name, kind in models.part_types(trial).items():
        if before.get(name) is not kind and not keeps_new_parts:
            raise StateLost(f"end_epoch sets self.{name} to a new {kind.__name__}: create it in build instead")
    if changed := [name for name, it in _unsaved_settings(trial).items() if settings.get(name) != it]:
        raise StateLost(
            f"end_epoch changes {changed[0]}, which the checkpoint does not hold: keep the value in a Keras "
            "variable, or in an attribute of your class that JSON can represent, and apply it in train or loader"
        )
    if isinstance(trial, keras_model.KerasModel):
        # A compiled step has the settings of the time when it was traced.
        trial.model.train_function = None
    return True


def _unsaved_settings(trial: Any) -> dict[str, Any]:
    return keras_model.unsaved_settings(trial) if isinstance(trial, keras_model.KerasModel) else {}


def _answers(trial: Any, rows: Any, order: Order) -> tuple[Metrics, Any]:
    """The model's own validation metrics, or else the scores to compute them from."""
    predicts, has_scores = order.get("predict"), getattr(trial, "_has_scores", lambda: hasattr(trial, "scores"))()
    if predicts and not has_scores:
        raise TypeError(f"{type(trial).__name__} cannot predict: define scores(self, rows)")
    has_own = hasattr(trial, "validate") or hasattr(trial, "_framework_metrics") and not has_scores
    if not predicts and (has_own or order["data"]["task"] is None):
        return _own_metrics(trial, rows), None
    import numpy as np

    metrics = trial._framework_metrics(rows) if hasattr(trial, "_framework_metrics") and not predicts else {}
    scores = trial.scores(rows)
    scores = np.asarray(scores.detach().float().cpu() if hasattr(scores, "detach") else scores)
    if scores.ndim == 1 and order["data"]["outputs"] == 2:
        # How much more likely the second class is.
        scores = np.stack([np.zeros_like(scores), scores], 1)
    return metrics, scores.astype("<f4")


def _own_metrics(trial: Any, rows: Any) -> Metrics:
    if not hasattr(trial, "validate") and hasattr(trial, "_framework_metrics"):
        if logged := dict(trial._framework_metrics(rows)):
            return logged
    if not hasattr(trial, "validate") and not isinstance(trial, models.TorchModel):
        raise TypeError(
            f"{type(trial).__name__} needs validate(self, rows), which returns metrics such as "
            '{"loss": 0.3, "samples": 1000}: this data has no single target to compute them from'
        )
    metrics = trial.validate(rows) if hasattr(trial, "validate") else models.evaluate(trial, rows)
    if not isinstance(metrics, dict):
        raise TypeError(f'validate returned {metrics!r}, expected metrics by name, such as {{"loss": 0.3}}')
    return metrics


def _over_shards(trial: Any, rows: Shards) -> Metrics:
    """Means of the shards' metrics, weighted by `samples`. Where that would be wrong, one call gets all shards."""
    results: list[dict[str, float]] = []
    for path in rows.paths:
        shard = Shards([path], rows.seed)
        shard.epoch, shard.epochs, shard._labels = rows.epoch, rows.epochs, rows._labels
        metrics = _own_metrics(trial, shard)
        if len(rows.paths) == 1:
            return metrics
        if "samples" not in metrics or any(_NOT_MEANS.search(name.lower()) for name in metrics):
            if rows._labels:
                rows._labels.clear()
            whole = _own_metrics(trial, rows)
            if "samples" in metrics and whole.get("samples") == metrics["samples"]:
                raise ValueError(f"validate counted one of its {len(rows.paths)} shards: read all of rows.paths")
            return whole
        results += [programs.numbers(metrics)] if metrics["samples"] else []
    total = sum(result["samples"] for result in results)
    if not total or any(result.keys() != results[0].keys() for result in results):
        raise ValueError(f"validate returned {results[:3]}, expected samples, and the same metrics for each shard")
    means = {name: sum(it[name] * it["samples"] for it in results) / total for name in results[0]}
    return {**means, "samples": total}
