"""Saves the metrics that Lightning accumulates, which its checkpoints lack.

Early stopping, `ModelCheckpoint` and plateau schedulers read them, and so do scripts after `fit`.
"""

from typing import Any

from . import attributes

_SUMS = ("value", "cumulated_batch_size")


def latest(trainer: Any) -> dict[str, Any]:
    found = {name: attributes.encode(it) for name, it in trainer._logger_connector._callback_metrics.items()}
    return {name: it for name, it in found.items() if it[0] != "unsaved"}


def restore_latest(trainer: Any, saved: dict[str, Any]) -> None:
    trainer._logger_connector._callback_metrics.update({name: attributes.decode(it) for name, it in saved.items()})


def running(trainer: Any) -> dict[str, Any]:
    """The sums behind this epoch's `log(..., on_epoch=True)`, and the states of the module's TorchMetrics."""
    results = trainer.fit_loop.epoch_loop._results
    logged = {key: it for key, it in results.items() if it.is_tensor and it.meta.on_epoch and not it.has_reset}
    modules = trainer.lightning_module.named_modules()
    metrics = {name: it for name, it in modules if getattr(it, "_update_count", 0) and hasattr(it, "_defaults")}
    return {
        "logged": {key: _states(it, _SUMS) for key, it in logged.items()},
        "modules": {name: _states(it, [*it._defaults, "_update_count"]) for name, it in metrics.items()},
    }


def restore_running(trainer: Any, saved: dict[str, Any]) -> None:
    for name, module in trainer.lightning_module.named_modules():
        if name in saved["modules"]:
            vars(module).update(_moved(saved["modules"][name], module.device))
    results, pending = trainer.fit_loop.epoch_loop._results, dict(saved["logged"])
    epoch = trainer.current_epoch

    def update_metrics(key: str, value: Any, *arguments: Any, **options: Any) -> None:
        """Lightning creates a sum when it is first logged."""
        if key in pending and trainer.current_epoch == epoch:
            vars(results[key]).update(_moved(pending.pop(key), value.device))
        if not pending or trainer.current_epoch != epoch:
            del results.update_metrics
        type(results).update_metrics(results, key, value, *arguments, **options)

    if pending:
        results.update_metrics = update_metrics


def _states(owner: Any, names: Any) -> dict[str, Any]:
    states: dict[str, Any] = _moved({name: getattr(owner, name) for name in names if hasattr(owner, name)}, "cpu")
    return states


def _moved(value: Any, device: Any) -> Any:
    if isinstance(value, dict):
        return {name: _moved(it, device) for name, it in value.items()}
    if isinstance(value, list):
        return [_moved(it, device) for it in value]
    return value.detach().to(device) if hasattr(value, "detach") else value
