"""Reports and resumes a PyTorch Lightning `Trainer`:

Trainer(callbacks=[WallabyCallback()]).fit(model, data)
"""

import functools
import importlib
import importlib.util
import inspect
import os
import pathlib
import signal
import sys
from typing import Any, Callable, Optional

from . import programs
from ._models import digests, lightning_fit, lightning_loggers, places, preemption
from ._models.generators import Generators
from ._models.lightning_files import Files

_is_standalone = "pytorch_lightning" in sys.modules or not importlib.util.find_spec("lightning")
_package = "pytorch_lightning" if _is_standalone and "lightning" not in sys.modules else "lightning.pytorch"
_callbacks: Any = importlib.import_module(f"{_package}.callbacks")

programs.send("announce", {})


class WallabyCallback(_callbacks.Callback):  # type: ignore[misc]
    """Saves a checkpoint and reports the logged metrics after each validation, and resumes from it."""

    def __init__(self) -> None:
        self._session: Optional[_Session] = None

    def __getstate__(self) -> dict[str, Any]:
        return {**vars(self), "_session": None}

    @property
    def checkpoint(self) -> Optional[str]:
        """The checkpoint that the next `fit` resumes from, with or without `ckpt_path`; None for a new one."""
        return _saved_in(places.upcoming()) if places.may_resume() else None

    def _prepare(self, trainer: Any) -> None:
        """Runs before the loggers choose their versions."""
        if self._session or not places.in_trial():
            return
        is_tuner = any(getattr(it, "_early_exit", False) for it in trainer.callbacks)
        if trainer.state.fn == "fit" and not is_tuner:
            place = places.claim(_identity(trainer), trainer.is_global_zero, trainer.strategy.broadcast)
            self._session = _Session(trainer, self, place)
            if preemption.resumes():
                lightning_loggers.reuse_versions(trainer, place)
        elif preemption.resumes() and trainer.state.fn in ("fit", "validate"):
            # A validation or a search for the learning rate may come first, and shares its logger with the fit.
            lightning_loggers.reuse_versions(trainer, places.upcoming(_identity(trainer).labels))

    def setup(self, trainer: Any, pl_module: Any, stage: str) -> None:
        self._prepare(trainer)
        strategy = trainer.strategy
        if places.may_resume() and "weights_only" in inspect.signature(strategy.load_checkpoint).parameters:
            strategy.load_checkpoint = functools.partial(_load, strategy.load_checkpoint)
        if self._session:
            self._session.setup()

    def on_load_checkpoint(self, trainer: Any, pl_module: Any, checkpoint: dict[str, Any]) -> None:
        if self._session:
            self._session.load(checkpoint)

    def on_save_checkpoint(self, trainer: Any, pl_module: Any, checkpoint: dict[str, Any]) -> None:
        if self._session and self._session.fit and self._session.fit.state:
            checkpoint["wallaby"] = self._session.fit.state

    def on_train_start(self, trainer: Any, pl_module: Any) -> None:
        if self._session and self._session.fit:
            return
        if "WALLABY_RESUMES" in os.environ and not _follows_steps(trainer):
            programs.warn("with this version of Lightning, the callback saves and reports only once per epoch")
        path = self._session.place.path if self._session else programs.folder()
        trainer.callbacks.append(_Reporter(str(path / lightning_fit.CHECKPOINT)))

    def on_validation_end(self, trainer: Any, pl_module: Any) -> None:
        if self._session and self._session.fit:
            self._session.fit.is_validated = True

    def teardown(self, trainer: Any, pl_module: Any, stage: str) -> None:
        if stage != "fit":
            return
        trainer.callbacks = [it for it in trainer.callbacks if not isinstance(it, _Reporter)]
        if self._session:
            self._session.close()
        self._session = None

    def on_exception(self, trainer: Any, pl_module: Any, exception: BaseException) -> None:
        self.teardown(trainer, pl_module, "fit")


class _Session:
    """One call of `fit` in a trial, from its set-up to its teardown. It chooses the checkpoint to load."""

    def __init__(self, trainer: Any, callback: WallabyCallback, place: places.Place):
        self._trainer, self._callback, self.place = trainer, callback, place
        self._checkpoint = _saved_in(place) if places.may_resume() else None
        self._files = Files(trainer, place)
        self._is_restarted = "versions" in place.record
        self._resumed: Optional[dict[str, Any]] = None
        self._handler = signal.getsignal(signal.SIGTERM)
        self.fit: Optional[lightning_fit.Fit] = None

    def setup(self) -> None:
        trainer, connector = self._trainer, self._trainer._checkpoint_connector
        preemption.announce_exact_resume()
        if preemption.resumes():
            lightning_loggers.record_versions(trainer, self.place)
        # A finder of the learning rate or the batch size must start from the initial weights, as it did before.
        has_finder = any(hasattr(it, "_early_exit") for it in trainer.callbacks)

        def resume_start(given: Any = None, *arguments: Any, **options: Any) -> None:
            del connector.resume_start
            given = None if _is_own(given) else given
            connector.resume_start(given if has_finder else self._checkpoint or given, *arguments, **options)

        connector.resume_start = resume_start
        trainer.fit_loop.run = functools.partial(self._run, trainer.fit_loop.run)

    def _has_loaded(self) -> bool:
        return str(self._trainer.ckpt_path) == self._checkpoint

    def load(self, checkpoint: dict[str, Any]) -> None:
        if self._has_loaded():
            self._resumed = checkpoint.get("wallaby")
            self._files.restore(checkpoint)

    def _run(self, run: Callable[[], None]) -> None:
        trainer = self._trainer
        # A finder runs the loop without the user's callbacks.
        if self._callback not in trainer.callbacks:
            return run()
        if self._checkpoint and not self._has_loaded():
            trainer._checkpoint_connector.restore(self._checkpoint)
        elif self._is_restarted and not self._checkpoint:
            self._files.start_over()
        # A revised study may resume from a checkpoint of `_Reporter`.
        if not _follows_steps(trainer) or self._checkpoint and not self._resumed:
            return run()
        self.fit = lightning_fit.Fit(trainer, self.place, self._files, self._resumed)
        # Lightning's own handler exits without a save. It restores the user's when the fit ends.
        preemption.listen(self._handler)
        self.fit.run(run)

    def close(self) -> None:
        vars(self._trainer.fit_loop).pop("run", None)
        vars(self._trainer._checkpoint_connector).pop("resume_start", None)
        self.place.release()
        self.fit = None


def _prepare_callbacks_first(set_up: Callable[[Any], None]) -> Callable[[Any], None]:
    """Lightning fixes the loggers' versions when it sets up the profiler, before any hook of a callback."""

    @functools.wraps(set_up)
    def prepare_and_call(trainer: Any) -> None:
        for callback in trainer.callbacks:
            if isinstance(callback, WallabyCallback):
                callback._prepare(trainer)
        set_up(trainer)

    return prepare_and_call


_Trainer: Any = importlib.import_module(_package).Trainer
if hasattr(_Trainer, "_Trainer__setup_profiler"):
    _Trainer._Trainer__setup_profiler = _prepare_callbacks_first(_Trainer._Trainer__setup_profiler)


def _identity(trainer: Any) -> places.Identity:
    """Only loaders that were passed to `fit` exist yet. A data module's settings usually include its fold."""
    given = lightning_fit.flattened(trainer.fit_loop._data_source.instance)
    module = trainer.lightning_module
    settings = [*module.hparams.items(), *getattr(trainer.datamodule, "__dict__", {}).items()]
    settings += getattr(trainer.datamodule, "hparams", {}).items()
    settings += [("logger", getattr(it, "_name", None)) for it in trainer.loggers]
    for callback in trainer.callbacks:
        settings += [(name, getattr(callback, name, None)) for name in ("dirpath", "filename")]
    labels = {f"{name}={value}" for name, value in settings if type(value) in (int, str)}
    data = digests.of_data(getattr(given[0], "dataset", None)) if given else None
    return places.Identity(data, sorted(filter(None, map(digests.digest, {type(module).__name__, *labels}))))


def _saved_in(place: places.Place) -> Optional[str]:
    path = place.path / lightning_fit.CHECKPOINT
    return str(path) if path.exists() else None


def _is_own(path: Any) -> bool:
    is_path = isinstance(path, (str, os.PathLike))
    return is_path and os.path.basename(path) == lightning_fit.CHECKPOINT and places.is_in_folder(path)


def _follows_steps(trainer: Any) -> bool:
    return "WALLABY_RESUMES" in os.environ and lightning_fit.is_supported(trainer)


def _load(load: Any, path: Any, weights_only: Optional[bool] = None) -> Any:
    """Loads the trial's own checkpoint in full: `weights_only` refuses hyperparameters such as a `Path`."""
    return load(path, weights_only=False if _is_own(path) else weights_only)


def _renew_iterator(loop: Any) -> None:
    """After a resume, Lightning keeps the iterator from its set-up, which has the first epoch's seed."""
    start = getattr(loop, "on_run_start", None)
    if start is None or list(inspect.signature(start).parameters) != ["data_fetcher"]:
        programs.warn("with this version of Lightning, a resumed trial shuffles its data in another order")
        return

    def start_with_new_iterator(data_fetcher: Any) -> None:
        del loop.on_run_start
        iter(data_fetcher)
        start(data_fetcher)

    loop.on_run_start = start_with_new_iterator


class _Reporter(_callbacks.Checkpoint):  # type: ignore[misc]
    """Reports once per epoch: outside a trial, in a command that hops, and where `Fit` does not support Lightning.

    Lightning runs a `Checkpoint` last, after the module has logged its epoch and `EarlyStopping` has seen it.
    It is added late because one that is passed to `Trainer` replaces the default `ModelCheckpoint`.
    """

    def __init__(self, path: str) -> None:
        self._path = path
        self._is_validated = False
        self._generators: Optional[Generators] = None

    def _generators_file(self, trainer: Any) -> pathlib.Path:
        return pathlib.Path(self._path).with_name(f"generators-{trainer.global_rank}.pickle")

    def on_train_epoch_start(self, trainer: Any, pl_module: Any) -> None:
        """Lightning's checkpoint has no random state. It is restored this late so that a split in `setup` or
        `train_dataloader` draws the same numbers as in the first process."""
        if self._generators or not preemption.resumes():
            return
        self._generators = Generators(pl_module.device, lightning_fit.flattened(trainer.train_dataloader))
        if str(trainer.ckpt_path) == self._path and self._generators_file(trainer).exists():
            self._generators.loads(self._generators_file(trainer).read_bytes())
            if getattr(trainer.fit_loop, "is_resuming", False):
                _renew_iterator(trainer.fit_loop.epoch_loop)

    def __getstate__(self) -> dict[str, Any]:
        """A trainer may be pickled or copied, and the generators belong to this process."""
        return {**vars(self), "_generators": None}

    def on_validation_end(self, trainer: Any, pl_module: Any) -> None:
        self._is_validated = trainer.state.fn == "fit" and not trainer.sanity_checking

    def on_train_epoch_end(self, trainer: Any, pl_module: Any) -> None:
        # With `max_steps`, a resumed trainer first ends the epoch that was reported already.
        if str(trainer.ckpt_path) == self._path and getattr(trainer.fit_loop, "restarted_on_epoch_end", False):
            return
        # Without a new validation, `callback_metrics` still holds the last one's values.
        if trainer.enable_validation and not self._is_validated:
            return
        self._is_validated = False
        metrics = dict(trainer.callback_metrics)
        if self._generators:
            pathlib.Path(self._path).parent.mkdir(exist_ok=True)
            self._generators_file(trainer).write_bytes(self._generators.dumps())
        if "WALLABY_REPORT" in os.environ:
            trainer.save_checkpoint(self._path, weights_only=False)
        if trainer.is_global_zero:
            programs.report(metrics)
