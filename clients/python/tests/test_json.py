import math

import pytest

from insi._json import to_json

CYCLE = []
CYCLE.append(CYCLE)


@pytest.mark.parametrize("data", [{7: "ada"}, {None: 1}, {"new"}, b"x", math.nan, CYCLE])
def test_data_that_would_lose_its_content_is_refused(data):
    with pytest.raises((TypeError, ValueError)):
        to_json({"nested": [(data,)]})
