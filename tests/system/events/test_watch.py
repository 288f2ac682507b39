"""GET /watch: what watchers get, over WebSockets and as streams."""

import json
import math
import signal
import subprocess
import time

import pytest

from harness import metrics, timing
from harness.certificates import Authority
from harness.client import BASE, Client, expect, query
from harness.raw import Raw, request
from harness.subscriber import Refused, Stream, Subscriber, subscription
from harness.wait import until
from harness.watcher import WatchSocket, WatchStream, replay

KINDS = pytest.mark.parametrize("kind", [WatchSocket, WatchStream])


class Positioned(Subscriber):
    @staticmethod
    def path(kind, topic, after=None, token=None):
        return subscription(kind, topic, after, token) + "&positions=true"


# ---- what comes


@KINDS
def test_the_state_comes_first_and_then_every_change(shared, api, token, kind):
    expect(api.batchset([("a/1", "one"), ("a/2", "two \u2028 \"\n"), ("b", "other")]), 200)
    with kind(shared, token, {"prefix": "a/"}) as watcher:
        watcher.wait_map({"a/1": "one", "a/2": "two \u2028 \"\n"})
        assert watcher.frames[0]["reset"] is True
        indexes = [
            expect(api.set("a/1", "1"), 200).index,
            expect(api.batchset([("a/3", "3"), ("b", "b"), ("a/4", "")]), 200).index,
            expect(api.delete("a/2"), 200).index,
        ]
        expect(api.set("b", "not watched"), 200)
        watcher.wait_map({"a/1": "1", "a/3": "3", "a/4": ""})
        assert watcher.frames[-3:] == [
            {"index": indexes[0], "changes": [{"key": "a/1", "value": "1"}]},
            {"index": indexes[1], "changes": [{"key": "a/3", "value": "3"}, {"key": "a/4", "value": ""}]},
            {"index": indexes[2], "changes": [{"key": "a/2", "deleted": True}]},
        ]


@KINDS
def test_one_key_without_values(shared, api, token, kind):
    expect(api.batchset([("k", "1"), ("k2", "2")]), 200)
    with kind(shared, token, {"key": "k", "values": "false"}) as watcher:
        watcher.wait_map({"k": None})
        expect(api.set("k2", "3"), 200)
        index = expect(api.set("k", "4"), 200).index
        until(lambda: watcher.last == index, "the change")
        assert watcher.frames[-1] == {"index": index, "changes": [{"key": "k"}]}


def test_all_keys_and_no_others(shared, shared_cluster, api, token):
    stranger = shared_cluster.tenant("stranger of watchers")
    expect(stranger.set("k", "theirs"), 200)
    with WatchSocket(shared, token, {"prefix": ""}) as watcher:
        watcher.wait_map({})
        expect(stranger.set("k2", "theirs"), 200)
        expect(stranger.delete("k"), 200)
        expect(api.set("k", "ours"), 200)
        watcher.wait_map({"k": "ours"})
        assert watcher.changes == ["k"]
    stranger.close()


def test_counters_and_cache_entries(shared, api, token):
    expect(api.atomic_add("n", 2), 200)
    expect(api.cache_set("c", "v", 60), 200)
    with (
        WatchSocket(shared, token, {"prefix": "", "of": "atomics"}) as counters,
        WatchStream(shared, token, {"prefix": "", "of": "cache"}) as cache,
    ):
        until(lambda: "n" in counters.changes and "c" in cache.changes, "both states")
        expect(api.atomic_add("n", 3), 200)
        before = time.monotonic()
        expect(api.cache_set("d", "w", 60), 200)
        until(lambda: counters.changes.count("n") == 2 and "d" in cache.changes, "both changes")
        assert str(counters.frames[-1]["changes"][0]["value"]) == "5"
        assert 59 - (time.monotonic() - before) < cache.frames[-1]["changes"][0]["ttl"] <= 60


@pytest.mark.timing
@pytest.mark.gate
def test_an_entry_expires_at_its_deadline(shared, api, token):
    """Within 50 ms, in the best of some tries: the machine may be busy."""
    late = []
    with WatchSocket(shared, token, {"prefix": "e", "of": "cache"}) as watcher:
        watcher.wait_map({})
        for number in range(10):
            key, before = f"e{number}", time.monotonic()
            expect(api.cache_set(key, "v", 0.1), 200)
            ended = {"key": key, "deleted": True, "expired": True}

            def told(ended=ended):
                return [frame for frame in watcher.frames if frame["changes"] == [ended]]

            [frame] = until(told, f"{key} is gone", pause=0.001)
            # A write that is applied after its deadline is told as the end, with its index.
            late.append(time.monotonic() - before - 0.1 if frame == {"changes": [ended]} else math.inf)
            if late[-1] < 0.05:
                break
    timing.expect_below(min(late), 0.05)


def test_pings_say_the_position(cluster, node):
    """They ask for pings: a short sessions.pingInterval would drop one whose pong is late."""
    token = cluster.create_key("quiet")
    keys, topic = {"prefix": "quiet", "ping": 1}, {"topic": "quiet", "ping": 1}
    client = node.client(token)
    with (
        WatchSocket(node, token, keys) as socket,
        WatchStream(node, token, keys) as stream,
        Stream(node, token, topic) as events,
        Subscriber(node, token, topic) as silent,
        Positioned(node, token, topic) as positioned,
    ):
        socket.wait_map({})
        stream.wait_map({})
        index = expect(client.set("other", "x"), 200).index
        event = expect(client.publish("other", 1), 200).index
        until(lambda: socket.last >= index, "the WebSocket is told")
        until(lambda: stream.last_id >= index, "the stream is told")
        until(lambda: (events.last_id or 0) >= event, "the subscribers are told")
        until(lambda: (positioned.last or 0) >= event, "so is the WebSocket that asked for it")
        assert set(positioned.frames[-1]) == {"index"}
        assert socket.frames[-1]["changes"] == [] and len(stream.frames) <= 2
        assert silent.frames == [] and events.frames == []
    client.close()


# ---- resuming


@KINDS
def test_a_watcher_resumes_without_a_hole_or_a_double(shared, api, token, kind):
    expect(api.batchset([("r1", "1"), ("r2", "2")]), 200)
    with kind(shared, token, {"prefix": "r"}) as watcher:
        after = watcher.wait_map({"r1": "1", "r2": "2"})
    indexes = [expect(api.set("r1", str(number)), 200).index for number in range(5)]
    indexes.append(expect(api.batchdelete(["r1", "r2"]), 200).index)
    with kind(shared, token, {"prefix": "r"}, after) as watcher:
        watcher.wait(6)
        assert [frame["index"] for frame in watcher.frames] == indexes
        assert len(watcher.frames[-1]["changes"]) == 2
    with kind(shared, token, {"prefix": "r"}, indexes[-1]) as watcher:
        index = expect(api.set("r3", "new"), 200).index
        assert watcher.wait(1) == [{"index": index, "changes": [{"key": "r3", "value": "new"}]}]


def test_large_values_that_were_replaced_come_in_steps(shared, api, token):
    """One frame for all of them could take more memory than the machine has."""
    keys, large = [f"v{number:02}" for number in range(24)], "x" * 1_000_000
    after = expect(api.set("v", ""), 200).index
    index = [expect(api.set(key, large), 200).index for key in [*keys, keys[0]]][-1]
    with WatchSocket(shared, token, {"prefix": "v"}, after) as watcher:
        until(lambda: (watcher.last or 0) >= index, "it is up to date")
        assert {"v": ""} | watcher.states[-1][1] == {"v": ""} | dict.fromkeys(keys, large)
        assert max(len(frame["changes"]) for frame in watcher.frames) <= 17


def test_a_browser_resumes_with_its_last_id(shared, api, token):
    after = expect(api.set("b", "1"), 200).index
    index = expect(api.set("b", "2"), 200).index
    with WatchStream(shared, token, {"prefix": "b"}, after=0, last_id=after) as stream:
        stream.wait(1)
        assert stream.frames == [{"index": index, "changes": [{"key": "b", "value": "2"}]}]
        assert stream.ids == [index]


def test_a_watcher_resumes_at_another_node_while_others_write(make_cluster):
    """Every state that it sees is one that the writer made."""
    cluster = make_cluster(3).start()
    token = cluster.create_key("moving")
    clients = [node.client(token) for node in cluster.nodes]
    written, frames, after = {}, [], None
    for number in range(30):
        pairs = [(f"m{number % 7}", str(number)), (f"m{number % 5}", str(number))]
        index = expect(clients[number % 3].batchset(pairs), 200).index
        written[index] = dict([*written.values()][-1] if written else {}) | dict(pairs)
        if number % 6 == 5:
            node = cluster.nodes[number // 6 % 3]
            with WatchSocket(node, token, {"prefix": "m"}, after) as watcher:
                watcher.wait_index(index)
                frames += watcher.frames
                after = watcher.last
    states = list(replay(frames))
    assert [frame.get("reset") for frame in frames].count(True) == 1
    for index, state in states:  # The first may have the index of an entry of the cluster's own.
        assert state == written[max(one for one in written if one <= index)]
    assert [index for index, _ in states][-24:] == sorted(written)[-24:]
    for client in clients:
        client.close()


def test_watchers_outlive_the_workers(cluster, node):
    token = cluster.create_key("survivor")
    client = node.client(token)
    expect(client.set("w", "0"), 200)
    expect(client.cache_set("w", "0", 60), 200)
    with (
        WatchSocket(node, token, {"prefix": "w"}) as values,
        WatchStream(node, token, {"prefix": "w", "of": "cache"}) as cache,
    ):
        for watcher in (values, cache):
            watcher.wait_map({"w": "0"})
        for number in "123":
            for worker in ("storage", "cacheq"):
                process, position = node.signal_worker(worker, signal.SIGKILL)
                assert process.wait_gone(10)
                node.wait_worker_ready(worker, position)
            expect(client.set("w", number), 200)
            expect(client.cache_set("w", number, 60), 200)
            for watcher in (values, cache):
                watcher.wait_map({"w": number})
        assert values.is_open() and cache.is_open()
        assert [frame.get("reset") for frame in values.frames].count(True) == 1
    client.close()


# ---- refusals and ends


@pytest.mark.parametrize(
    "wish, error, message",
    [
        ({}, 400, "parameter 'prefix' or 'key' is missing"),
        ({"prefix": "a", "key": "a"}, 400, "use either 'key' or 'prefix', not both"),
        ({"key": ""}, 400, "'key' must not be empty"),
        ({"prefix": "a", "of": "queues"}, 400, "'of' must be 'values', 'atomics' or 'cache'"),
        ({"prefix": "a", "after": "x"}, 400, "'after' must be a number"),
        ({"prefix": "a", "values": "no"}, 400, "'values' must be 'true' or 'false'"),
        ({"prefx": "a"}, 400, "did you mean 'prefix'?"),
        ({"prefix": "a" * 481}, 400, "'prefix' is longer than 480 bytes"),
    ],
)
def test_what_is_refused(api, wish, error, message):
    answer = expect(api.get_path("/watch", **wish), error)
    assert message in answer.json["message"]


def test_a_token_is_needed(shared):
    client = Client(shared.http_port)
    expect(client.get_path("/watch", prefix=""), 401)
    client.close()


@pytest.mark.extra
@pytest.mark.parametrize("consistency", ["linearizable", "stale"])
def test_without_a_majority_it_says_which_nodes_are_missing(make_cluster, consistency):
    cluster = make_cluster(3).start()
    cluster.wait_voters()
    client = cluster.nodes[0].client(cluster.create_key("majority"))
    cluster.set_request_timeout("1s")
    for node in cluster.nodes[1:]:
        node.stop()

    def is_named(answer):
        return "node1, node2 do not answer" in answer.json.get("message", "")

    until(lambda: is_named(client.set("k", "1")), "the loss of the majority", 20)
    refusal = expect(client.get_path("/watch", prefix="", consistency=consistency), 503, "NO_LEADER")
    assert is_named(refusal), refusal.json
    client.close()


def test_pages_of_other_hosts(make_cluster):
    """A listed page may do both. Another one may not open a WebSocket, nor read a stream."""
    page = "https://app.example.org"
    cluster = make_cluster(sessions={"allowedOrigins": [page]}).start()
    node, token = cluster.nodes[0], cluster.create_key("pages")
    for origin, allowed in ((page, page), ("https://other.example.org", None)):
        more = ["--header", f"Origin: {origin}"]
        with WatchStream(node, token, {"prefix": ""}, in_query=True, more=more) as stream:
            assert stream.headers.get("access-control-allow-origin") == allowed
    with WatchSocket(node, token, {"prefix": ""}, headers={"Origin": page}, in_query=True):
        pass
    with pytest.raises(Refused) as refused:
        WatchSocket(node, token, {"prefix": ""}, headers={"Origin": "https://other.example.org"})
    assert refused.value.status == 403


def test_a_deleted_key_ends_its_watchers(shared, shared_cluster, root):
    token = shared_cluster.create_key("short")
    with (
        WatchSocket(shared, token, {"prefix": ""}) as socket,
        WatchStream(shared, token, {"prefix": "", "of": "cache"}) as stream,
    ):
        socket.wait(1)
        expect(root.delete_key(token), 200)
        assert socket.wait_closed() == 1008
        stream.wait_closed()


def test_a_watcher_that_does_not_read_is_closed_and_resumes(make_cluster):
    cluster = make_cluster(sessions={"sendBuffer": "64KiB"}).start()
    node, token = cluster.nodes[0], cluster.create_key("slow")
    client, root = node.client(token), node.root()
    slow = Raw(node.http_port, receive_buffer=8192)
    with slow, WatchSocket(node, token, {"prefix": "s"}) as good:
        slow.send(request("GET", query("/watch", prefix="s"), token))
        good.wait_map({})
        state = {f"s{number}": str(number) * 3000 for number in range(60)}
        for pair in state.items():
            expect(client.batchset([pair]), 200)
        good.wait_map(state)
        until(lambda: metrics.read(root).get("watchers_closed_slow_total") == 1, "it is closed", 15)
        assert slow.is_closed_within(10)
        ids = [int(line[4:]) for line in slow.received.decode().splitlines() if line.startswith("id: ")]
        seen = slow.received.decode().count('"value"')
        after = ids[-2]  # the last frame may have been cut off
        with WatchStream(node, token, {"prefix": "s"}, after=after) as resumed:
            until(lambda: resumed.last == good.last, "it has everything")
            assert resumed.frames == [frame for frame in good.frames if frame.get("index", 0) > after]
        assert seen < len(state) and good.is_open()
    for each in (client, root):
        each.close()


def test_streams_and_long_polls_over_http2(make_cluster, tmp_path):
    tls = Authority(tmp_path / "ca").sign()
    cluster = make_cluster(tls=tls).start()
    node, token = cluster.nodes[0], cluster.create_key("h2")
    client = node.client(token)
    index = expect(client.set("h", "1"), 200).index
    url = f"https://localhost:{node.http_port}{BASE}{query('/get', key='h', after=index, wait=30)}"
    curl = ["curl", "-sS", "--http2", "--cacert", tls["ca"], "-H", f"Authorization: Bearer {token}", url]
    with WatchStream(node, token, {"prefix": "h"}) as stream:
        assert stream.protocol == "HTTP/2"
        stream.wait_map({"h": "1"})
        polls = [subprocess.Popen(curl, stdout=subprocess.PIPE) for _ in range(3)]
        time.sleep(0.3)  # they are probably waiting; one of them leaves
        polls[0].kill()
        index = expect(client.set("h", "2"), 200).index
        stream.wait_map({"h": "2"})
        for poll in polls[1:]:
            assert json.loads(poll.communicate(timeout=20)[0]) == {"data": "2", "index": index}
        polls[0].communicate()
    client.close()


def test_watchers_and_subscribers_share_the_limit(make_cluster):
    cluster = make_cluster(sessions={"maxConnections": 2}).start()
    node, token = cluster.nodes[0], cluster.create_key("limit")
    client = node.client(token)
    with WatchSocket(node, token, {"prefix": ""}), Subscriber(node, token, "t"):
        expect(client.get_path("/watch", prefix=""), 503, "TOO_MANY_SESSIONS")
    client.close()
