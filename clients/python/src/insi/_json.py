"""A program's data as JSON: events, signals, the results of steps, and jobs.

All three libraries read the same texts. `json.loads` reads them without any loss.
"""

import json
import re
from collections.abc import Mapping

ENCODER = json.JSONEncoder(ensure_ascii=False, allow_nan=False, separators=(",", ":"))
_SCALARS, _SEQUENCES = (str, int, float, type(None)), (list, tuple)
_MAPPINGS = (dict, Mapping)  # the first is faster, but a frozendict is no dict
_MAY_BE_CONVERTED = re.compile(r'"(?:-?[0-9][0-9.e+-]*|true|false|null)":')


class JsonText(str):
    """What `to_json` has returned, as the field `data` of a request."""


def to_json(data: object) -> str:
    """Raises TypeError or ValueError for data that would lose its content."""
    text = ENCODER.encode(data)  # first, because it refuses a cycle
    if _MAY_BE_CONVERTED.search(text):  # the check takes longer than the encoding
        _check_keys(data)
    # JavaScript may cut a text inside an emoji. JSON can hold that half only as an escape.
    return text if text.isascii() else text.encode(errors="backslashreplace").decode()


def _check_keys(data: object) -> None:
    """`json` would turn the key 7 into "7", and a later `data[7]` would find nothing."""
    unchecked = [data]
    while unchecked:
        value = unchecked.pop()
        if isinstance(value, _SCALARS):
            continue
        if isinstance(value, _SEQUENCES):
            unchecked += value
        elif isinstance(value, _MAPPINGS):
            for key in value:
                if not isinstance(key, str):
                    raise TypeError(f"keys in JSON must be str, not {type(key).__name__}")
            unchecked += value.values()
