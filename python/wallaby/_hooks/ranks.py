"""Distributed training within one trial: only rank 0 counts, and each trial has its own rendezvous port."""

from __future__ import annotations

import os
import stat
import sys

from .imports import patch, warn

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

# A file for the output of the other ranks. It goes to the trial's log, and is not searched for metrics.
_OUTPUT = "WALLABY_RANK_OUTPUT"
_SHARED_PORT = "concurrent trials may share a rendezvous port; pass $MASTER_PORT to the launcher"


def rank() -> int:
    """This process's rank among those of its trial; 0 without distributed training."""
    distributed = sys.modules.get("torch.distributed")
    # It may be half imported, or built without distributed training.
    if getattr(distributed, "is_initialized", bool)():
        return int(distributed.get_rank())  # type: ignore[union-attr]
    # Outside torchrun, RANK may be anything, such as the rank of a LoRA adapter.
    text = os.environ.get("RANK" if "TORCHELASTIC_RUN_ID" in os.environ else "LOCAL_RANK", "")
    return int(text) if text.isdigit() else 0


def install() -> None:
    patch(
        "torch.distributed.launcher.api.launch_agent", _on_trial_port, "torch.distributed.launcher", _SHARED_PORT
    )
    if _OUTPUT in os.environ and not _divert_output():
        _divert_once_ranked()


def _divert_output() -> bool:
    """Returns whether this is another rank than 0."""
    if rank() == 0:
        return False
    # Its subprocesses keep the streams that it gives them.
    path = os.environ.pop(_OUTPUT, None)
    if path:
        with open(path, "ab") as file:
            for stream in (1, 2):
                if stat.S_ISFIFO(os.fstat(stream).st_mode):
                    os.dup2(file.fileno(), stream)
    return True


def _divert_once_ranked() -> None:
    """A process of `multiprocessing` learns its rank only after it has started."""

    def check_before_writes(stream: Any) -> None:
        write = stream.write

        def checked_write(text: str) -> Any:
            if _OUTPUT in os.environ:
                _divert_output()
            return write(text)

        stream.write = checked_write

    def check_streams() -> None:
        for stream in (sys.__stdout__, sys.__stderr__):
            if stream and "write" not in vars(stream):
                check_before_writes(stream)

    os.register_at_fork(after_in_child=check_streams)
    if "--multiprocessing-fork" in sys.argv:
        check_streams()


def _await_ranks_longer() -> None:
    """An older launcher does not read this variable, and kills its ranks 30 seconds after SIGTERM."""
    seconds = os.environ.get("TORCH_ELASTIC_SHUTDOWN_TIMEOUT", "")
    context = sys.modules["torch.distributed.elastic.multiprocessing.api"].PContext
    close = context.close

    def close_later(self: Any, death_sig: Any = None, timeout: int = 30) -> Any:
        return close(self, death_sig, max(timeout, int(seconds) if seconds.isdigit() else 0))

    context.close = close_later


def _on_trial_port(launch: Any) -> Any:
    """`torchrun`, `accelerate launch` and `notebook_launcher` all default to one fixed port."""
    port = os.environ.get("MASTER_PORT")

    def launch_on_trial_port(config: Any, *arguments: Any, **options: Any) -> Any:
        try:
            is_fixed = config.rdzv_backend in ("static", "c10d") and not config.rdzv_endpoint.endswith(":0")
            if config.max_nodes == 1 and is_fixed:
                config.rdzv_endpoint = f"127.0.0.1:{port}"
            if not hasattr(config, "shutdown_timeout"):
                _await_ranks_longer()
        except AttributeError as error:
            warn(f"PyTorch's launcher has changed ({error}), so {_SHARED_PORT}")
        return launch(config, *arguments, **options)

    return launch if port is None else launch_on_trial_port
