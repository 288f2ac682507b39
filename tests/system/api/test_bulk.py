"""Bulk work beside small requests, and limits.bulkRate (docs/reference/limits.md)."""

import os
import signal
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import pytest

from harness.blobs import Download, Upload, stored
from harness.client import expect
from harness.timing import expect_below
from harness.wait import until

MIB = 1 << 20
CONTENT = os.urandom(4 * MIB)
LIMITS = {"maxValue": "4MiB"}

TRANSFERS = {
    "upload": lambda client: client.blob("PUT", "up", CONTENT),
    "download": lambda client: client.blob("GET", "down"),
    "large write": lambda client: client.set("large", "x" * len(CONTENT)),
}


def start(make_cluster, **limits):
    cluster = make_cluster(limits={**LIMITS, **limits}, gateway={"processes": 2}).start()
    node, token = cluster.nodes[0], cluster.create_key("tenant")
    expect(node.client(token).blob("PUT", "down", CONTENT), 200)
    return cluster, lambda: node.client(token)


def seconds_of(*calls):
    """Makes the calls at the same time."""
    begin = time.monotonic()
    with ThreadPoolExecutor(len(calls)) as pool:
        for answer in pool.map(lambda call: call(), calls):
            expect(answer, 200)
    return time.monotonic() - begin


@pytest.mark.long
@pytest.mark.timing
def test_transfers_that_never_pause_do_not_starve_small_requests(make_cluster):
    _, connect = start(make_cluster)
    is_over, rounds, small = threading.Event(), [0] * 3 * len(TRANSFERS), connect()

    def repeat(number, transfer):
        client = connect()
        while not is_over.is_set():
            expect(transfer(client), 200)
            rounds[number] += 1

    with ThreadPoolExecutor(len(rounds)) as pool:
        loads = [pool.submit(repeat, *each) for each in enumerate([*TRANSFERS.values()] * 3)]
        try:
            until(lambda: all(rounds), "every transfer advances", 60)
            times = []
            for number in range(50):
                times.append(seconds_of(lambda value=str(number): small.set("k", value)))
                times.append(seconds_of(lambda: small.get("k")))
        finally:
            is_over.set()
    for load in loads:
        load.result()
    expect_below(max(times), 1, "the slowest small request")


@pytest.mark.parametrize("kind", TRANSFERS)
def test_the_bulk_rate_bounds_the_sum_of_all_clients_of_a_node(make_cluster, kind):
    """Up to a piece of each transfer is not counted, or leaves before it is paid for."""
    _, connect = start(make_cluster, bulkRate="16MiB")
    assert seconds_of(*[lambda: TRANSFERS[kind](connect())] * 4) > 0.9


@pytest.mark.timing
def test_small_requests_do_not_wait_for_the_bulk_rate_and_a_reload_lifts_it(make_cluster):
    cluster, connect = start(make_cluster, bulkRate="1MiB")
    node, small = cluster.nodes[0], connect()
    with ThreadPoolExecutor(1) as pool:
        upload = pool.submit(connect().blob, "PUT", "up", CONTENT * 8)
        until(lambda: stored(node)[2] == 1, "the upload has begun")
        begin = time.monotonic()
        for _ in range(50):
            expect(small.blob("PUT", "short", CONTENT[:60_000]), 200)
            expect(small.blob("GET", "short"), 200)
        expect_below(time.monotonic() - begin, 2.5, "6 MB in short blobs")
        assert not upload.done()
        cluster.rewrite(limits=LIMITS)
        node.process.send_signal(signal.SIGHUP)
        expect(upload.result(), 200)
    expect_below(time.monotonic() - begin, 16, "an upload that needed 32 s")


@pytest.mark.watchdog
def test_clients_that_leave_while_they_wait_for_the_bulk_rate_leave_nothing(make_cluster):
    cluster, connect = start(make_cluster, bulkRate="4MiB")
    node, token = cluster.nodes[0], connect().token
    with Upload(node, token, "left", CONTENT[:MIB]), ExitStack() as downloads:
        for _ in range(16):
            downloads.enter_context(Download(node, token, "down"))
    assert expect(connect().blob("GET", "down"), 200).body == CONTENT
    until(lambda: stored(node)[2] == 0, "the upload is dropped")
    assert node.log.lacks("child_exited") and node.log.lacks("child_killed")
