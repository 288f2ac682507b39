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


@pytest.mark.timing
def test_slow_always():
    timing.expect_below(2, 1)


def test_slow_once_without_the_mark(is_first_try):
    timing.expect_below(2 if is_first_try else 0, 1)


@pytest.mark.timing
def test_slow_and_wrong_once(is_first_try):
    timing.expect_below(2 if is_first_try else 0, 1)
    assert not is_first_try


@pytest.mark.timing
def test_slow_and_wrong_in_teardown_once(is_first_try, checked_at_the_end):
    timing.expect_below(2 if is_first_try else 0, 1)
