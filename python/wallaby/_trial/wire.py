"""A worker's side of its socket: orders arrive, and questions and responses leave, as JSON lines."""

import json
import os
import socket
from typing import Any, Optional

from .. import source

Message = dict[str, Any]

_PROTOCOL = 1


class Wire:
    def __init__(self, path: str):
        self._socket = socket.socket(socket.AF_UNIX)
        self._socket.connect(path)
        self._lines = self._socket.makefile()
        self._phase = ""
        self._tell(protocol=_PROTOCOL)

    def next_order(self) -> Optional[Message]:
        """None once the socket has closed."""
        line = self._lines.readline()
        if not line:
            return None
        order: Message = json.loads(line)
        self._phase = "loading"
        os.environ.update(
            WALLABY_TRIAL=str(order["trial"]),
            WALLABY_SLOT=str(order["slot"]),
            WALLABY_SEED=str(order["trial_seed"]),
        )
        return order

    def progress(self, done: int, of: int) -> None:
        self._tell(done=done, of=of)

    def enter(self, phase: str) -> None:
        """Says what the unit spends its time on from now on."""
        if phase != self._phase:
            self._phase = phase
            self._tell(phase=phase)

    def advance(self, order: Message, metrics: Message, *, can_save: bool = True, joins: bool = False) -> str:
        """Asks for the next partition. Returns "train" if `order` now has it, or else "save" or "leave"."""
        answer = self._ask(more={"can_save": can_save, "joins": joins}, metrics=_as_text(metrics))
        if "stop" not in answer:
            order.update(answer)
        return str(answer.get("stop", "train"))

    def again(self) -> Message:
        """The current unit's first order again, with its checkpoint in a file."""
        self._phase = "loading"
        return self._ask(again=True)

    def validation(self) -> list[str]:
        return list(self._ask(validation=True)["validation"])

    def store_folder(self, header: Message, generators: Any) -> None:
        """Returns once the files may change again."""
        self._ask(saved=header, generators=generators)

    def respond(self, response: Message) -> None:
        """Ends the unit."""
        source.refuse_stale(os.environ.get("WALLABY_STALE", "").split(os.pathsep))
        self._tell(**{**response, "metrics": _as_text(response["metrics"])})

    def _tell(self, **message: Any) -> None:
        self._socket.sendall((json.dumps(message) + "\n").encode())

    def _ask(self, **question: Any) -> Message:
        self._tell(**question)
        line = self._lines.readline()
        if not line:
            # The unit was stopped. The user's code must not handle that as an exception of its own.
            os._exit(143)
        answer: Message = json.loads(line)
        return answer


def _as_text(metrics: Message) -> dict[str, str]:
    """JSON has no NaN."""
    return {name: repr(float(it)) for name, it in metrics.items()}
