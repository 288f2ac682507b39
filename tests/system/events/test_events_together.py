"""The events of a transaction share its index. Each arrives once and in order, wherever a
connection or a process ends."""

import json
import signal

import pytest

from harness.client import expect
from harness.subscriber import Refused, Stream, Subscriber
from harness.wait import until

KINDS = [Subscriber, Stream]
MOST = 1000


def publish_together(client, data, topic="t"):
    calls = [{"call": "/events", "topic": topic, "data": one} for one in data]
    return expect(client.post("/transaction", {"do": calls}), 200).index


@pytest.mark.parametrize("kind", KINDS)
def test_only_events_that_others_follow_have_a_position(shared, token, api, kind):
    with kind(shared, token, "t") as subscriber:
        index = publish_together(api, "abc")
        refused = [{"call": "/events", "topic": "t", "data": "never"}] * 2
        refused.append({"call": "/check", "key": "absent", "value": "x"})
        assert api.post("/transaction", {"do": refused}).status == 409
        alone = publish_together(api, "d")
        events = subscriber.wait(4)
    assert len({event["emitted_at"] for event in events[:3]}) == 1
    for event in events:
        del event["emitted_at"]
    assert events == [
        {"topic": "t", "data": "a", "index": index, "position": f"{index}-1"},
        {"topic": "t", "data": "b", "index": index, "position": f"{index}-2"},
        {"topic": "t", "data": "c", "index": index},
        {"topic": "t", "data": "d", "index": alone},
    ]
    if kind is Stream:
        assert subscriber.ids == [f"{index}-1", f"{index}-2", index, alone]


@pytest.mark.extra
def test_a_subscriber_resumes_after_any_event_at_any_node(make_cluster):
    cluster = make_cluster(3).start()
    client = cluster.tenant("together")
    index = publish_together(client, "abc")
    publish_together(client, "d")
    ways = [(Subscriber, "after"), (Stream, "after"), (Stream, "last_id")]
    for node, (kind, how) in zip(cluster.nodes, ways):
        for seen, position in enumerate([index - 1, f"{index}-1", f"{index}-2", index]):
            with kind(node, client.token, "t", **{how: position}) as subscriber:
                subscriber.wait(4 - seen)
                assert subscriber.data == list("abcd"[seen:])
    client.close()


@pytest.mark.parametrize("how", ["after", "last_id"])
@pytest.mark.parametrize("position", ["5-", "0-1", "5-x", "5-65536"])
def test_a_malformed_position_is_refused(shared, token, how, position):
    with pytest.raises(Refused, match="400 BAD_REQUEST"):
        Stream(shared, token, "t", **{how: position})


@pytest.mark.extra
@pytest.mark.parametrize("worker", ["events", "gateway"])
def test_a_process_dies_inside_a_transaction_larger_than_all_buffers(make_cluster, insic, worker):
    cluster = make_cluster(limits={"maxBody": "32MiB"}).start()
    node, client = cluster.nodes[0], cluster.tenant("together")
    data = [f"{number:016000}" for number in range(MOST)]
    words = ["--endpoint", f"http://127.0.0.1:{node.http_port}", "--key", client.token]
    with insic.start(*words, "-o", "json", "subscribe", "t") as running:
        running.wait_error("Connected")
        running.process.send_signal(signal.SIGSTOP)
        with Subscriber(node, client.token, "t") as witness:
            publish_together(client, data)
            witness.wait(1)
            node.restart_worker(worker, signal.SIGKILL)
            running.process.send_signal(signal.SIGCONT)
            if worker == "events":
                witness.wait(MOST)
                assert witness.data == data
        # Counting the lines of 16 MB at each poll would cost seconds.
        until(lambda: len(running.out) > MOST * len(data[0]), "insic has printed nearly all")
        assert [json.loads(line)["data"] for line in running.wait_lines(MOST, 30)] == data
    cluster.allow("subscribers_too_slow")
    client.close()


def test_resuming_inside_a_dropped_transaction_gives_a_gap(make_cluster):
    cluster = make_cluster(events={"retention": "100KiB"}).start()
    client = cluster.tenant("together")
    first = publish_together(client, range(MOST))
    second = publish_together(client, range(MOST))
    with Subscriber(cluster.nodes[0], client.token, "t", f"{first}-999") as subscriber:
        subscriber.wait(1 + MOST)
        assert subscriber.frames[0] == {"gap": {"from": first, "to": first}}
        assert subscriber.indexes == [second] * MOST
    client.close()
