"""Choices that a study cannot record as they are: tuples become lists, and dicts and other objects labels."""

import ast
import json
import math
import re
from typing import Any

from .runtime import ChoiceTable, choice_key, decode_choice, decode_config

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
        if _DOMAIN_KEYS.isdisjoint(values):
            return {name: self._encode((*path, name), member) for name, member in values.items()}
        encoded = {key: None if key in ("values", "when") else plain(value) for key, value in values.items()}
        return {**encoded, "values": self._encode(path, values["values"])} if "values" in values else encoded

    def _encode_choices(self, path: tuple[str, ...], choices: Any) -> list[Any]:
        choices = [_without_numpy(choice) for choice in choices]
        recorded = [_recorded(choice) for choice in choices]
        special = [at for at, choice in enumerate(choices) if not _arrives_unchanged(choice)]
        for at in special:
            # Such as a list and a tuple of the same items, or two lambdas.
            if list(map(choice_key, recorded)).count(choice_key(recorded[at])) > 1:
                recorded[at] = f"{_label(choices[at])} #{at}"
        if special:
            self.table[path] = [(recorded[at], choices[at]) for at in special]
        return recorded

    def _encode_conditions(self, given: dict[str, Any], encoded: dict[str, Any]) -> None:
        for name, values in given.items():
            if not isinstance(values, dict):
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


def _is_same(choice: Any, value: Any) -> bool:
    return choice is value or _is_literal(choice) and _is_literal(value) and choice == value


def _is_literal(value: Any) -> bool:
    try:
        parsed = ast.literal_eval(repr(value))
        return type(parsed) is type(value) and bool(parsed == value)
    except (ValueError, SyntaxError, TypeError):
        return False
