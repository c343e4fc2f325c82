"""Choices that a study cannot record as they are: tuples become lists, and dicts and other objects labels."""

import ast
import enum
import hashlib
import json
import math
import numbers
import re
import sys
import types
from typing import Any

from .._code.script_support import LABEL_DIGITS, ChoiceTable, choice_key, decode_choice, decode_config
from .._identity import Identity
from .._moved import released_name

_DOMAIN_KEYS = {"low", "high", "values"}


def plain(value: Any) -> Any:
    """Converts NumPy values, ranges and tuples to JSON types."""
    if hasattr(value, "tolist") and not isinstance(value, type):
        return value.tolist()
    if isinstance(value, (list, tuple, range)):
        return [plain(inner) for inner in value]
    if isinstance(value, dict):
        return {key: plain(inner) for key, inner in value.items()}
    if value is None or isinstance(value, (bool, int, float, str)):
        return value
    raise TypeError(f"{value!r} is a {type(value).__name__}, expected a number, a string or a list of choices")


def range_notes(space: Any, prefix: str = "") -> list[str]:
    """Warnings of tuples that other libraries read as ranges."""
    notes = []
    for name, values in space.items() if isinstance(space, dict) else ():
        if isinstance(values, dict) and _DOMAIN_KEYS.isdisjoint(values):
            notes += range_notes(values, f"{prefix}{name}.")
        elif type(values) is tuple and _looks_like_range(values):
            scale = ', scale="log"' if "log" in str(values[2:]) else ""
            notes.append(
                f"warning: {prefix}{name} = {values!r} is {len(values)} choices, not a range; write "
                f"dict(low={values[0]}, high={values[1]}{scale}) for a range, or a list for choices"
            )
    return notes


def _looks_like_range(values: tuple[Any, ...]) -> bool:
    ends = [it for it in values[:2] if isinstance(it, numbers.Real) and not isinstance(it, bool)]
    has_prior = len(values) == 3 and isinstance(values[2], str) and bool(re.search("log|uniform", values[2]))
    return len(ends) == 2 and ends[0] < ends[1] and (len(values) == 2 or has_prior)


class Choices:
    """Translates between the user's choices and what the study records."""

    def __init__(self) -> None:
        self.table: ChoiceTable = {}

    def encode_space(self, space: dict[str, Any]) -> dict[str, Any]:
        """The space as JSON. Its choices are added to the table."""
        encoded = {name: self._encode((name,), values) for name, values in space.items()}
        self._encode_conditions(space, encoded)
        return encoded

    def _encode(self, path: tuple[str, ...], values: Any) -> Any:
        if isinstance(values, (list, tuple)):
            return self._encode_choices(path, values)
        if not isinstance(values, dict):
            return plain(values)
        if not all(isinstance(key, str) for key in values):
            # Not a group of hyperparameters, but one value, such as class weights.
            return self._encode_choices(path, [values])
        if _DOMAIN_KEYS.isdisjoint(values):
            return {name: self._encode((*path, name), member) for name, member in values.items()}
        later = ("values", "when", "guess")
        encoded = {key: None if key in later else plain(value) for key, value in values.items()}
        if "values" in values:
            encoded["values"] = self._encode(path, values["values"])
        if "guess" in values:
            encoded["guess"] = self.encode_value(".".join(path), values["guess"])
        return encoded

    def _encode_choices(self, path: tuple[str, ...], choices: Any) -> list[Any]:
        choices = [_without_numpy(choice) for choice in choices]
        recorded = [_recorded(choice) for choice in choices]
        special = [at for at, choice in enumerate(choices) if not _arrives_unchanged(choice)]
        keys = list(map(choice_key, recorded))
        # A label must mean the same choice in every revision, wherever that is in the list.
        ambiguous = [at for at in special if keys.count(keys[at]) > 1 or not _is_self_describing(choices[at])]
        digests = [_Content(choices[at]).hexdigest() for at in ambiguous]
        for number, (at, digest) in enumerate(zip(ambiguous, digests)):
            if digests.count(digest) > 1:
                # Only its position tells it apart, and only in this list.
                digest = hashlib.sha256(repr((digests, number)).encode()).hexdigest()
            recorded[at] = f"{_label(choices[at])} #{digest[:LABEL_DIGITS]}"
        if special:
            self.table[path] = [(recorded[at], choices[at]) for at in special]
        return recorded

    def _encode_conditions(self, given: dict[str, Any], encoded: dict[str, Any]) -> None:
        for name, values in given.items():
            if not isinstance(encoded[name], dict):
                continue
            if _DOMAIN_KEYS.isdisjoint(values):
                self._encode_conditions(values, encoded[name])
            elif isinstance(when := values.get("when"), dict):
                encoded[name]["when"] = {parent: self._condition(parent, it) for parent, it in when.items()}
            elif "when" in values:
                encoded[name]["when"] = plain(when)

    def _condition(self, parent: str, wanted: Any) -> Any:
        if any(_is_same(choice, wanted) for _, choice in self._pairs(parent)):
            return [self.encode_value(parent, wanted)]
        if isinstance(wanted, (list, tuple)):
            return [self.encode_value(parent, value) for value in wanted]
        return plain(wanted)

    def _pairs(self, name: str) -> list[tuple[Any, Any]]:
        return next((pairs for path, pairs in self.table.items() if ".".join(path) == name), [])

    def encode_value(self, name: str, value: Any) -> Any:
        """What the study records for a value of the hyperparameter with this dotted name."""
        matches = [recorded for recorded, choice in self._pairs(name) if _is_same(choice, value)]
        return matches[0] if matches else _recorded(_without_numpy(value))

    def decode_value(self, name: str, value: Any) -> Any:
        return decode_choice(self._pairs(name), value)

    def decode(self, config: dict[str, Any]) -> dict[str, Any]:
        return decode_config(self.table, config)

    def modules(self) -> dict[str, str]:
        """The module of each choice that is recorded by its name."""
        entries = ((".".join(path), *pair) for path, pairs in self.table.items() for pair in pairs)
        return {f"{label} in space.{name}": _module_of(it) for name, label, it in entries if _is_named(it)}

    def literals(self) -> list[Any]:
        """The entries that can be stored as text, for `add_literals`."""
        entries = ((path, *pair) for path, pairs in self.table.items() for pair in pairs)
        return [[list(path), recorded, repr(choice)] for path, recorded, choice in entries if _is_literal(choice)]

    def add_literals(self, literals: list[Any]) -> None:
        """Adds stored entries. Those that are already in the table take precedence."""
        for path, recorded, text in literals:
            pairs = self.table.setdefault(tuple(path), [])
            if all(choice_key(known) != choice_key(recorded) for known, _ in pairs):
                pairs.append((recorded, ast.literal_eval(text)))


class _Content(Identity):
    """The state of a choice. Named functions and classes count by name, so that fixing them keeps the label."""

    def __init__(self, choice: Any):
        super().__init__([choice], follows_globals=False)

    def code_parts(self, value: Any) -> Any:
        if isinstance(value, (type, types.FunctionType)) and _is_named(value):
            return [f"{released_name(value.__module__)}.{value.__qualname__}".encode()]
        return super().code_parts(value)


def study_file_syntax(recorded: Any) -> str:
    if isinstance(recorded, list):
        return f"[{', '.join(map(study_file_syntax, recorded))}]"
    return "{ none = true }" if recorded is None else json.dumps(recorded, ensure_ascii=False)


def _without_numpy(value: Any) -> Any:
    if type(value) in (list, tuple):
        return type(value)(map(_without_numpy, value))
    if type(value) is dict:
        return {key: _without_numpy(item) for key, item in value.items()}
    return value.tolist() if hasattr(value, "tolist") and not isinstance(value, type) else value


def _is_recordable(value: Any) -> bool:
    if isinstance(value, (list, tuple, range)):
        return all(map(_is_recordable, value))
    if isinstance(value, float):
        return math.isfinite(value)
    return value is None or isinstance(value, (int, str))


def _arrives_unchanged(value: Any) -> bool:
    if type(value) is list:
        return all(map(_arrives_unchanged, value))
    return _is_none_table(value) or type(value) in (type(None), bool, int, float, str) and _is_recordable(value)


def _is_none_table(value: Any) -> bool:
    """How a study file writes None."""
    return type(value) is dict and list(value) == ["none"] and value["none"] is True


def _recorded(choice: Any) -> Any:
    # JSON reduces an enum of strings or integers to its value.
    is_json = _is_recordable(choice) or _arrives_unchanged(choice)
    return json.loads(json.dumps(plain(choice))) if is_json else _label(choice)


def _label(choice: Any) -> str:
    """A text that is the same in every process."""
    if isinstance(choice, (set, frozenset)):
        return "{" + ", ".join(sorted(map(_label, choice))) + "}"
    name = getattr(choice, "__name__", None)
    return name if isinstance(name, str) else " ".join(re.sub(r" at 0x[0-9a-f]+", "", repr(choice)).split())


def _module_of(choice: Any) -> str:
    return str(getattr(choice, "__module__", None) or type(choice).__module__)


def _is_named(choice: Any) -> bool:
    """Whether its module has it under its name."""
    name = getattr(choice, "__name__", None)
    return isinstance(name, str) and getattr(sys.modules.get(_module_of(choice)), name, None) is choice


def _is_self_describing(choice: Any) -> bool:
    """Whether its name or `repr` is known to say all about it."""
    if type(choice) is dict:
        return all(map(_is_self_describing, choice.items()))
    if type(choice) in (list, tuple, set, frozenset):
        return all(map(_is_self_describing, choice))
    return (
        isinstance(choice, (enum.Enum, float))
        or _is_recordable(choice)
        or _is_named(choice)
        or _is_literal(choice)
    )


def _is_same(choice: Any, value: Any) -> bool:
    return choice is value or _is_literal(choice) and _is_literal(value) and choice == value


def _is_literal(value: Any) -> bool:
    try:
        parsed = ast.literal_eval(repr(value))
        return type(parsed) is type(value) and bool(parsed == value)
    except (ValueError, SyntaxError, TypeError):
        return False
