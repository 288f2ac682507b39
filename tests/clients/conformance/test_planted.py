"""The suite finds faults. The proxy plants them, by taking from requests what a library has sent."""

import pytest

from . import test_retries, test_slots, test_streams
from .driver import NAMES
from .proxy import without_cursor, without_header
from .test_storm import storm  # noqa: F401 - a fixture


def without_slot(request):
    return without_header(request, "idempotency-slot")


def without_key(request):
    return without_header(without_slot(request), "idempotency-key")


def test_a_missing_idempotency_key_is_found(db, proxy, api):
    proxy.change_request = without_key
    with pytest.raises(AssertionError, match="has happened again"):
        test_retries.test_a_write_whose_answers_are_lost_happens_once(db, proxy, api)


def test_a_missing_slot_is_found(db, proxy, api):
    proxy.change_request = without_slot
    with pytest.raises(AssertionError, match="a late copy was applied"):
        test_slots.test_late_and_repeated_copies_write_nothing(db, api, proxy)


def test_a_write_that_is_not_ended_is_found(connect, proxy, api):
    proxy.change_request = lambda request: without_header(request, "idempotency-ends")
    with pytest.raises(AssertionError, match="a late copy was applied"):
        test_slots.test_a_write_that_was_given_up_does_not_undo_a_later_one(connect, api, proxy)


def test_a_cursor_that_is_not_kept_is_found(db, api, proxy):
    proxy.change_request = without_cursor
    with pytest.raises(AssertionError, match="an event is missing"):
        test_streams.test_a_subscriber_misses_nothing_while_it_is_away(db, api, proxy)


@pytest.mark.extra
@pytest.mark.slow
def test_the_storm_finds_a_missing_idempotency_key(storm):  # noqa: F811
    proxy, run = storm
    proxy.change_request = without_key
    with pytest.raises(AssertionError, match="did not happen exactly once"):
        run(NAMES[-1:], jobs=100, rounds=1, has_contest=False)
