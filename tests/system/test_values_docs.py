"""docs/guide/values.md, blobs.md and events.md: their scripts run as they are printed."""

import json
import re

import pytest

from harness.shell import Shell, scripts


@pytest.fixture
def shell(cluster, node, tmp_path):
    return Shell(tmp_path, node, cluster.create_key("guide"))


def test_the_guide_to_values_does_what_it_says(shell):
    _, plain, conditions, cache, counters, retry = scripts("guide/values.md")
    assert shell.run(plain) == "OK\nOK\nAda\nuser/7/name\nuser/7/plan\nOK\n"
    assert shell.run(conditions) == "OK\nOK\nsomebody else was first\n"
    assert shell.run(cache) == "OK\nada\n"
    assert shell.run(counters) == "1\n0\nsold out\n"
    first, second = re.findall(r"\{.*?\}", shell.run(retry))
    assert first == second and json.loads(first)["new_value"] == 1


def test_the_guide_to_blobs_does_what_it_says(shell, tmp_path):
    cat, dog, copy = bytes(range(256)), bytes(range(255, 0, -1)), tmp_path / "copy.png"
    (tmp_path / "cat.png").write_bytes(cat)
    (tmp_path / "dog.png").write_bytes(dog)
    with_insic, *with_curl = scripts("guide/blobs.md")
    assert "image/png" in shell.run(with_insic)
    assert copy.read_bytes() == cat
    copy.unlink()
    printed = shell.run("".join(with_curl))
    assert printed.count('"index"') == 2 and "that version was replaced" in printed
    assert copy.read_bytes() == cat
    assert (tmp_path / "rest").read_bytes() == dog[100:]


def test_the_guide_to_events_does_what_it_says(shell):
    printed = shell.run(scripts("guide/events.md")[0])
    assert re.findall(r"'orders/(\w+)': \{\"id\":7\}", printed) == ["new", "paid"]
