"""Attributes as JSON."""

import json
import numbers
from collections.abc import Mapping
from typing import Any


def to_json(value: Any) -> tuple[str, bool]:
    """Arrays become lists, and their scalars numbers. The flag is false if a part is only there by its `repr`."""
    unknown: list[Any] = []

    def plain(item: Any) -> Any:
        if hasattr(item, "tolist") and not isinstance(item, type):
            item = item.tolist()
        if item is None or isinstance(item, (int, float, str)):
            return item
        if isinstance(item, (list, tuple)):
            return [plain(it) for it in item]
        if isinstance(item, Mapping):
            return {plain_key(key): plain(it) for key, it in item.items()}
        if isinstance(item, numbers.Real):
            return float(item)
        unknown.append(item)
        return repr(item)

    def plain_key(key: Any) -> Any:
        if not isinstance(converted := plain(key), (list, dict)):
            return converted
        unknown.append(key)
        return repr(key)

    try:
        return json.dumps(plain(value)), not unknown
    except RecursionError:
        return json.dumps(repr(value)), False
