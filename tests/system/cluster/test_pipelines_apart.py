"""Pipelines at followers, and at a node that has lost its majority."""

import signal
from contextlib import closing

import pytest

from harness.client import expect
from harness.wait import until

READ = {"call": "/get?key=a"}


@pytest.mark.gate
def test_reads_at_a_follower_see_every_acknowledged_write(three):
    token = three.create_key("shop")
    leader = three.wait_leader()
    follower = three.followers(leader)[0]
    with closing(leader.client(token)) as writer, closing(follower.client(token)) as reader:
        for value in map(str, range(50)):
            expect(writer.set("a", value), 200)
            expect(writer.cache_set("a", value), 200)
            answers = reader.pipeline(*[READ, {"call": "/cache/get?key=a"}] * 10)
            assert {expect(answer, 200).data for answer in answers} == {value}


def test_a_worker_that_lags_fails_only_the_reads_of_its_map(three):
    token = three.create_key("shop")
    leader = three.wait_leader()
    follower = three.followers(leader)[0]
    with closing(leader.client(token)) as writer, closing(follower.client(token)) as reader:
        expect(writer.set("a", "1"), 200)
        expect(reader.get("a"), 200)
        three.set_request_timeout("2s", follower)
        follower.signal_worker("cacheq", signal.SIGSTOP)
        try:
            expect(writer.cache_set("a", "2"), 200)
            cached, stored = reader.pipeline({"call": "/cache/get?key=a"}, READ)
        finally:
            follower.signal_worker("cacheq", signal.SIGCONT)
        expect(cached, 503)
        assert expect(stored, 200).data == "1"


def test_all_calls_share_one_timeout_without_a_majority(three):
    token = three.create_key("shop")
    survivor = three.nodes[0]
    with closing(survivor.client(token)) as client:
        expect(client.set("a", "1"), 200)
        three.set_request_timeout("1s")
        for node in three.nodes[1:]:
            node.kill()
        until(lambda: client.get("a").status == 503, "the lease has ended")
        stale = {"call": "/get?key=a&consistency=stale"}
        write = {"call": "/set", "body": {"key": "b", "value": "1"}}
        *refused, last = client.pipeline(*[READ, write] * 400, stale)
        assert {answer.status for answer in refused} == {503}
        assert expect(last, 200).data == "1"
