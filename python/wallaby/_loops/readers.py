"""Finds out whether the code that asks for a shard holds rows that have not been trained on."""

import collections
import gc
import inspect
import itertools
import sys
import types
from typing import Any, Optional

#: These hand each item on as soon as they get it.
_PASSING = ("wallaby", "tqdm", "rich")

_SUSPENDING = inspect.CO_GENERATOR | inspect.CO_COROUTINE | inspect.CO_ASYNC_GENERATOR

#: These take an item only when they are asked for one, and keep none.
_LAZY = (itertools.chain, itertools.starmap, itertools.filterfalse, itertools.dropwhile, itertools.takewhile)

_COLLECTING = ("LIST_APPEND", "SET_ADD", "MAP_ADD")

#: A frame's function and variable, the number of items in that, and for an array a hash of the first.
Buffers = dict[tuple[str, str], tuple[int, Optional[int]]]


def package_of(frame: types.FrameType) -> str:
    return str(frame.f_globals.get("__name__", "")).partition(".")[0]


def frames() -> list[types.FrameType]:
    """The running frames between the shards and the loop that trains: generators, loaders and comprehensions."""
    found: list[types.FrameType] = []
    frame: Optional[types.FrameType] = sys._getframe()
    while frame:
        if package_of(frame) not in _PASSING:
            if not is_reader(frame):
                break
            found.append(frame)
        frame = frame.f_back
    return found


def is_reader(frame: types.FrameType) -> bool:
    code = frame.f_code
    is_library = "-packages" in code.co_filename or package_of(frame) in getattr(sys, "stdlib_module_names", ())
    is_comprehension = code.co_name.endswith("comp>")
    return bool(code.co_flags & _SUSPENDING or code.co_name == "__next__" or is_comprehension or is_library)


def is_direct(iterator: Any) -> bool:
    """Whether the items of `iterator` go straight to a loop's body, which finishes one before the next."""
    return not frames() and bool(_loop_of(_consumer())) and not _is_read_by(iterator, (map, filter), "itertools")


def _consumer() -> types.FrameType:
    """The innermost running frame that is no reader."""
    frame = sys._getframe()
    while frame.f_back and (package_of(frame) in _PASSING or is_reader(frame)):
        frame = frame.f_back
    return frame


def _loop_of(frame: types.FrameType) -> range:
    """The offsets of the `for` statement at whose head it is. Empty in a call or an inlined comprehension."""
    import dis

    steps = list(dis.get_instructions(frame.f_code))
    head = [step for step in steps if step.offset <= frame.f_lasti][-1]
    if head.opname != "FOR_ITER":
        return range(0)
    last = [step.opname for step in steps if step.offset < head.argval and step.opname != "EXTENDED_ARG"][-2:]
    return range(0) if last[0] in _COLLECTING else range(head.offset, head.argval)


class LateRows:
    """Notices whether the loop that waits for the readers gets another item from them."""

    def __init__(self) -> None:
        self.evidence: Optional[str] = None
        # Whether there is such a loop.
        self.is_watching = False

    def watch(self) -> None:
        consumer = _consumer()
        loop, tracers = _loop_of(consumer), (sys.gettrace(), consumer.f_trace)
        place = f"the loop in line {consumer.f_lineno} of {consumer.f_code.co_name}"

        def note(frame: types.FrameType, event: str, _: Any) -> Any:
            if event == "exception":
                return note
            if event == "line" and frame.f_lasti in loop:
                self.evidence = f"{place} gets rows after the last shard of a visit"
            sys.settrace(tracers[0])
            frame.f_trace = tracers[1]
            return tracers[1]

        self.is_watching = bool(loop)
        if loop:
            consumer.f_trace = note
            sys.settrace(lambda *_: None)


def is_counted(iterator: Any) -> bool:
    """Whether an `enumerate` or a `zip` reads from it, also through a progress bar."""
    return _is_read_by(iterator, (enumerate, zip), None)


def _is_read_by(iterator: Any, kinds: tuple[type, ...], module: Optional[str], depth: int = 3) -> bool:
    inner = [iterator]
    for _ in range(depth):
        readers = [it for it in gc.get_referrers(*inner) if it is not inner]
        if any(type(it) in kinds or type(it).__module__ == module for it in readers):
            return True
        passing = (tuple, map, enumerate, zip, types.GeneratorType, types.FrameType)
        inner = [it for it in readers if type(it) in passing and not _is_ours(it)]
        if not inner:
            break
    return False


def _is_ours(value: Any) -> bool:
    frame = getattr(value, "gi_frame", value)
    return isinstance(frame, types.FrameType) and package_of(frame) == "wallaby"


def collector(iterator: Any) -> Optional[str]:
    """Describes running code that gathers items where no variable shows them."""
    import dis

    running = frames()
    for frame in [*running, _consumer()]:
        steps = [step for step in dis.get_instructions(frame.f_code) if step.opname not in ("PRECALL", "CALL")]
        following = next((step.opname for step in steps if step.offset > frame.f_lasti), "")
        if following in _COLLECTING:
            return f"a comprehension in line {frame.f_lineno} gathers its rows"
    generators = (it for it in gc.get_objects() if type(it) is types.GeneratorType and it.gi_running)
    sources = [iterator, *(it for it in generators if it.gi_frame in running)]
    passing = (map, filter, enumerate, *_LAZY)
    while sources:
        found = [it for it in gc.get_referrers(*sources) if it is not sources]
        for reader in found:
            if type(reader).__module__ == "itertools" and type(reader) not in _LAZY:
                return f"itertools.{type(reader).__name__} reads it"
        tuples = [it for it in found if type(it) is tuple]
        for reader in [it for it in gc.get_referrers(*tuples) if type(it) in (zip, map, itertools.zip_longest)]:
            inputs = [item for it in gc.get_referents(reader) if type(it) is tuple for item in it]
            if sum(any(item is it for it in sources) for item in inputs) > 1:
                return f"{type(reader).__name__} takes several rows at once"
            found.append(reader)
        sources = [it for it in found if type(it) in passing or type(it) is zip]
    return None


def buffers() -> Buffers:
    """The sequences and arrays of the running readers."""
    found = {}
    for frame in frames():
        variables = dict(frame.f_locals)
        if frame.f_code.co_name in ("__next__", "__iter__"):
            attributes = getattr(variables.get("self"), "__dict__", {})
            variables |= {f"self.{name}": it for name, it in attributes.items()}
        function = getattr(frame.f_code, "co_qualname", frame.f_code.co_name)
        for name, value in variables.items():
            if content := _content(value):
                found[function, name] = content
    return found


def _content(value: Any) -> Optional[tuple[int, Optional[int]]]:
    if type(value) in (list, collections.deque, str, bytes, bytearray):
        return len(value), None
    if isinstance(value, dict):
        return sum(len(it) for it in value.values() if type(it) in (list, collections.deque)), None
    if type(value).__name__ in ("ndarray", "Tensor") and value.ndim:
        return len(value), hash(repr(value[:1].reshape(-1)[:64].tolist()))
    return None


def lost(saved: Buffers, resumed: Buffers, is_within_epoch: bool) -> Optional[str]:
    """Describes a buffer that lacks items once its function has resumed."""
    for (function, name), (count, first) in saved.items():
        count_after, first_after = resumed.get((function, name), (count, first))
        if count_after < count:
            return f"`{name}` in {function} holds {count} items that have not been trained on"
        if is_within_epoch and first_after != first:
            return f"`{name}` in {function} keeps rows from one shard to the next"
    return None
