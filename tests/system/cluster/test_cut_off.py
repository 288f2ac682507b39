"""A node that receives no changes ends its streams, so that silence means that nothing changed."""

import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from harness.client import expect
from harness.mirrors import cut_off, expect_sent_away, open_streams
from harness.nemesis import wipe
from harness.subscriber import Refused, Stream, Subscriber
from harness.wait import until
from harness.watcher import WatchSocket, WatchStream

PATIENCE = 5  # seconds without a leader
SLACK = 0.6  # the probe that fails may have begun just before the fault


def long_poll(node, token, **more):
    with closing(node.client(token, timeout=60)) as client:
        index = client.get("held", **more).json.get("index", 0)
        return client.get("held", after=index, wait=50, **more)


def change_all(node, token):
    with closing(node.client(token)) as client:
        until(lambda: client.set("held", "new").status == 200, "writes are accepted", 30, 0.1)
        expect(client.atomic_add("held", 1), 200)
        expect(client.cache_set("held", "new", 600), 200)
        expect(client.publish("held", "new"), 200)


def expect_changed(streams):
    for stream in streams:
        until(lambda one=stream: any("held" in text for text in one.texts), stream.name, 30)
        assert stream.is_open()


@pytest.mark.gate
def test_a_leader_that_is_cut_off_ends_its_streams_and_the_election_ends_no_others(networked):
    token, leader = networked.create_key("tenant"), networked.wait_leader()
    other = networked.followers(leader)[0]
    with (
        closing(leader.client(token, timeout=60)) as client,
        ThreadPoolExecutor() as pool,
        open_streams(other, token) as others,
        open_streams(leader, token, consistency="stale") as stale,
    ):
        poll = pool.submit(long_poll, leader, token)
        cache_poll = pool.submit(client.cache_get, "held", wait=50)
        stale_poll = pool.submit(long_poll, leader, token, consistency="stale")
        with open_streams(leader, token) as streams, cut_off(networked, leader, "isolated"):
            change_all(other, token)
            expect_sent_away(streams)
            answer = expect(poll.result(30), 503, "NO_LEADER")
            assert "this node receives no changes" in answer.json["message"]
            expect(cache_poll.result(30), 503, "NO_LEADER")
            expect_changed(others)
            assert not stale_poll.done()
        expect_changed(stale)
        assert expect(stale_poll.result(30), 200).data == "new"
    leader.log.wait_for("watchers_closed")
    leader.log.wait_for("subscribers_closed")


@pytest.mark.parametrize("fault", ["raft frozen", "raft dead"])
def test_a_node_without_its_raft_process_ends_its_streams(three, fault):
    token, node = three.create_key("tenant"), three.followers(three.wait_leader())[0]
    with open_streams(node, token) as streams:
        begun = time.monotonic()
        with cut_off(three, node, fault):
            expect_sent_away(streams[:1])
            assert time.monotonic() - begun > PATIENCE - SLACK
            expect_sent_away(streams)
    node.wait_ready()
    with open_streams(node, token) as streams:
        change_all(node, token)
        expect_changed(streams)


@pytest.mark.long
def test_a_node_waits_for_three_election_timeouts(make_three):
    three = make_three(raft={"electionTimeout": "3s"})
    token, node = three.create_key("tenant"), three.followers(three.wait_leader())[0]
    with Subscriber(node, token, "t") as subscriber:
        begun = time.monotonic()
        with cut_off(three, node, "raft frozen"):
            expect_sent_away([subscriber])
            assert time.monotonic() - begun > 9 - SLACK


@pytest.mark.long
def test_a_worker_that_stays_behind_ends_the_streams_of_its_data(three):
    token, leader = three.create_key("tenant"), three.wait_leader()
    node = three.followers(leader)[0]
    with (
        Subscriber(node, token, "held") as events,
        WatchSocket(node, token, {"key": "held"}) as key,
    ):
        worker = node.worker("events")
        worker.signal(signal.SIGSTOP)
        begun = time.monotonic()
        change_all(leader, token)
        expect_sent_away([events], 60)
        assert time.monotonic() - begun > 3 * PATIENCE - SLACK
        worker.signal(signal.SIGCONT)
        expect_changed([key])


def test_a_removed_node_ends_and_refuses_even_stale_streams(three):
    three.allow("event=node_removed")
    token, leader = three.create_key("tenant"), three.wait_leader()
    node = three.followers(leader)[0]
    with ThreadPoolExecutor() as pool, open_streams(node, token) as streams:
        poll = pool.submit(long_poll, node, token, consistency="stale")
        with (
            open_streams(node, token, consistency="stale") as stale,
            closing(leader.root()) as root,
        ):
            expect(root.remove(node.id), 200)
            expect_sent_away(streams + stale)
        for answer in (poll.result(30), long_poll(node, token, consistency="stale")):
            assert "was removed" in expect(answer, 503, "NO_LEADER").json["message"]
    with pytest.raises(Refused, match="503 NO_LEADER"):
        Stream(node, token, {"topic": "t", "consistency": "stale"})


def test_a_replaced_node_ends_even_stale_streams(three):
    three.allow("event=cluster_replaced", "event=cluster_differs", "event=rebuild_ordered")
    token, founder = three.create_key("tenant"), three.wait_leader()
    old, lost = three.followers(founder)
    three.wait_equal()
    with open_streams(old, token, consistency="stale") as stale:
        with cut_off(three, old, "raft frozen"):  # otherwise two nodes would be a majority
            for node in (founder, lost):
                node.kill()
            founder.start(options=["--found-anew"])
        expect_sent_away(stale)
    old.log.wait_for("cluster_replaced")


# ---- pings


def test_a_client_can_ask_for_more_pings(cluster, node):
    token = cluster.create_key("tenant")
    with (
        Stream(node, token, "t") as usual,
        Stream(node, token, {"topic": "t", "ping": 1}) as events,
        WatchStream(node, token, {"key": "k", "ping": 1}) as keys,
        Subscriber(node, token, {"topic": "t", "ping": 1, "positions": "true"}) as socket,
    ):
        until(lambda: min(len(events.comments), len(keys.comments)) >= 2, "two pings each", 15)
        assert set(socket.wait(2)[1]) == {"index"}
        assert not usual.comments


def test_insic_leaves_a_frozen_node(three, insic):
    token, frozen = three.create_key("tenant"), three.nodes[0]
    common = ["--config", three.config_path, "--key", token]
    with (
        insic.start(*common, "subscribe", "held") as events,
        insic.start(*common, "watch", "held") as keys,
    ):
        for running in (events, keys):
            running.wait_error("Connected to node0")
        processes = frozen.all_processes()
        for process in processes:
            process.signal(signal.SIGSTOP)
        try:
            change_all(three.nodes[1], token)
            # Without more pings, insic would wait for more than a minute.
            assert events.wait_lines(1, 30) == ["Received event on topic 'held': new"]
            assert keys.wait_lines(1, 30) == ["set\theld\tnew"]
        finally:
            for process in reversed(processes):
                process.signal(signal.SIGCONT)


# ---- another cluster


def test_insic_continues_in_a_cluster_that_was_set_up_again(cluster, node, insic):
    common = ["--config", cluster.config_path, "--root"]
    with (
        insic.start(*common, "subscribe", "held") as events,
        insic.start(*common, "watch", "held") as keys,
    ):
        for running in (events, keys):
            running.wait_error("Connected to")
        with closing(node.root()) as root:
            for number in range(30):
                expect(root.set("other", str(number)), 200)
            expect(root.set("held", "old"), 200)
            expect(root.publish("held", "old"), 200)
        for running in (events, keys):
            running.wait_lines(1)
        assert node.stop() == 0
        wipe(node)
        node.start(found=True)
        events.wait_error("Gap: the log ends at index", 30)
        assert keys.wait_lines(2, 30)[1] == "deleted\theld"
        change_all(node, node.settings.root_token())
        assert events.wait_lines(2)[1] == "Received event on topic 'held': new"
        assert keys.wait_lines(3)[2] == "set\theld\tnew"
