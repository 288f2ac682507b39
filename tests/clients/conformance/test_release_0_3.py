"""Tests of the other files, against real nodes of release 0.3.0. They need `make releases`.
test_connecting.py imitates such nodes, and always runs."""

import os

import pytest

from harness.client import expect
from harness.cluster import Cluster

from . import test_calls, test_connecting, test_jobs, test_locks, test_shops, test_streams
from .conftest import NO_ELECTIONS

RELEASES = os.environ.get("INSI_RELEASES", "").split()  # their folders, oldest first
INSID = os.path.join(RELEASES[2], "bin", "insid") if RELEASES else ""
pytestmark = [
    pytest.mark.skipif(not os.access(INSID, os.X_OK), reason="`make releases` builds 0.3.0"),
    pytest.mark.xdist_group("0.3.0"),  # so that one cluster is enough
]


@pytest.fixture(scope="module")
def three():
    cluster = Cluster(3, raft=NO_ELECTIONS)
    for node in cluster.nodes:
        node.insid = INSID
    try:
        cluster.start().wait_voters()
        yield cluster
    finally:
        problems = cluster.finish(False, "conformance-0.3.0")
    assert not problems, "\n".join(problems)


test_values = test_calls.test_values
test_any_bytes = test_calls.test_any_bytes_come_back_from_everywhere
test_update = test_calls.test_update_begins_again_when_the_key_was_written_meanwhile
test_counters = test_calls.test_counters_are_exact_in_64_bits
test_transactions = test_calls.test_a_transaction_has_every_call
test_refusals = test_calls.test_a_refused_transaction_names_its_call_and_writes_nothing
test_blobs = test_calls.test_blobs
test_wrong_path = test_connecting.test_a_wrong_path_does_not_read_as_a_missing_key
test_holders = test_locks.test_a_lock_has_one_holder_and_a_semaphore_its_limit
test_leases = test_jobs.test_a_job_is_leased_until_its_ack
test_workers = test_jobs.test_lost_answers_cost_a_job_no_attempt
test_events = test_streams.test_events_arrive_in_order_and_resume_after_a_cursor
test_mirrors = test_streams.test_a_mirror_equals_the_database_also_after_a_reset
start = test_shops.start  # a fixture


@pytest.mark.slow
@pytest.mark.parametrize("shop", test_shops.SHOPS)
def test_a_shop_of_0_4_0(start, api, proxy, shop):
    expect(api.queue_new("reports"), 200)  # the test pushes to it, and these shops have none
    test_shops.test_a_shop_sells_bills_and_reports(start, api, proxy, f"old-{shop}")


def test_a_call_of_0_4_0_is_missing(db):
    db.fails("cache.touch", "NoSuchCall", key="k", ttl=60)


@pytest.mark.expiry
def test_a_range_is_refused_and_not_ignored(connect):
    connect(timeout=1).fails("list", "UpgradePending", "Unavailable", prefix="", reverse=True)


def test_a_priority_is_refused_and_not_ignored(connect, api):
    jobs = connect(timeout=4).open("queue", name="jobs")
    jobs.fails("queue.push", "UpgradePending", "Unavailable", value="x", priority=1)
    assert api.queue_peek("jobs").status == 404
