import builtins
import json
import math
import signal

import pytest

from insi._json import to_json

CYCLE = []
CYCLE.append(CYCLE)
KEYS = [7, -7, 1.5, 1e100, -1e-100, True, False, None, signal.SIGINT]


@pytest.mark.parametrize("data", [*({key: 1} for key in KEYS), {"new"}, b"x", math.nan, CYCLE])
def test_data_that_would_lose_its_content_is_refused(data):
    with pytest.raises((TypeError, ValueError)):
        to_json({"nested": [(data,)]})


def test_a_frozendict_is_checked_like_a_dict():
    frozen = getattr(builtins, "frozendict", dict)  # Python 3.15
    for data in frozen({7: 1}), frozen(nested={7: 1}):
        with pytest.raises(TypeError, match="keys in JSON must be str"):
            to_json(data)


def test_a_text_that_looks_like_such_a_key_passes():
    data = [{"7": 1, "null": ['"7":']}]
    assert json.loads(to_json(data)) == data
