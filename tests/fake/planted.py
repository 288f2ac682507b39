"""Tests with planted faults, for tests/test_suite.py. Each try adds its seed to the file `tried`."""

from pathlib import Path

import pytest

from harness import seeds, timing


@pytest.fixture
def is_first_try():
    with Path("tried").open("a") as file:
        is_first = file.tell() == 0
        print(seeds.draw(), file=file)
    return is_first


@pytest.fixture
def checked_at_the_end(is_first_try):
    yield
    assert not is_first_try


def test_nothing(is_first_try):
    assert is_first_try


def test_wrong_once(is_first_try):
    assert not is_first_try


@pytest.mark.timing
def test_slow_once(is_first_try):
    timing.expect_below(2 if is_first_try else 0, 1)


def test_wrong_in_teardown_once(checked_at_the_end):
    pass


def test_bound_without_the_mark():
    timing.expect_below(0, 1)


def test_short_timer_without_a_mark():
    timing.note_fields(b'{"key": "jobs", "lease": 2}')


def test_short_flag_without_a_mark(insic):
    insic("--timeout", "500ms", "help")


@pytest.mark.timing
@pytest.mark.parametrize("number", range(2))
def test_order_of_one_alone(number, pytestconfig):
    note_process("alone", pytestconfig)


@pytest.mark.parametrize("number", range(2))
def test_order_of_one_among_others(number, pytestconfig):
    note_process("together", pytestconfig)


def note_process(kind, config):
    """Notes whether this is a process of xdist. Its variables may come from an outer pytest."""
    with Path("order").open("a") as file:
        print(kind, hasattr(config, "workerinput"), file=file)
