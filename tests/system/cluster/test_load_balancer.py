"""docs/operations/load-balancer.md: HAProxy runs its configuration in front of three nodes."""

from contextlib import closing

import pytest

from harness.client import Dropped, expect
from harness.front import HAPROXY, haproxy
from harness.subscriber import Stream, Subscriber
from harness.wait import until

pytestmark = pytest.mark.skipif(not HAPROXY, reason="needs haproxy")


@pytest.fixture
def front(three, tmp_path, request):
    with haproxy(three, tmp_path, getattr(request, "param", 1)) as balancer:
        yield balancer


def check_streams(front, token, client):
    with Stream(front, token, "t", in_query=True) as stream, Subscriber(front, token, "t") as web:
        expect(client.publish("t", "now"), 200)
        for subscriber in (stream, web):
            until(lambda one=subscriber: one.frames, "the event arrives")
            assert subscriber.frames[0]["data"] == "now"
    until(lambda: "/events/stream" in front.requests.read_text(), "the stream is logged")
    assert token not in front.requests.read_text()


def check_leaving(front, token, client):
    expect(client.acquire("lock", ttl=600), 200)
    leaver = front.client(token)
    headers = {"Authorization": f"Bearer {token}"}
    leaver.connection.request(
        "POST", "/db/api/v1/lock/acquire", '{"key":"lock","wait":60}', headers
    )
    until(lambda: client.lock_get("lock").json["waiting"] == 1, "it waits")
    leaver.close()
    until(lambda: client.lock_get("lock").json["waiting"] == 0, "it has left the line")


def bump(front, token, key):
    """One attempt, on a new connection. Returns the sum, or None."""
    client = front.client(token)
    try:
        answer = client.post("/bump", {"key": "count", "value": 1}, key)
    except Dropped:
        return None
    finally:
        client.close()
    return expect(answer, 200).json["value"] if answer.status < 502 else None


@pytest.mark.gate
def test_clients_work_through_haproxy_and_outlast_the_leader(three, front):
    token = three.create_key("shop")
    client = front.client(token)
    until(lambda: client.ping().status == 200, "a node has passed its check", 30, 0.05)
    content = bytes(range(256)) * 8192
    expect(client.blob("PUT", "a//b", content), 200)
    assert client.blob("GET", "a//b").body == content
    check_streams(front, token, client)
    check_leaving(front, token, client)
    client.close()
    leader = three.wait_leader()
    leader.kill()
    for number in range(1, 10):
        key = f"write-{number}"
        assert until(lambda key=key: bump(front, token, key), key, 30, 0.05) == str(number)
    down = f"insi/{leader.id} is DOWN"
    until(lambda: down in front.requests.read_text(), "the check has noticed", 30, 0.05)


@pytest.mark.parametrize("front", [2], indirect=True, ids=["both blocks"])
def test_haproxy_prefers_the_leader(three, front):
    def reaches_only(node):
        with closing(front.root()) as client:
            answers = [client.call("GET", "/healthz") for _ in range(6)]
        return all(answer.headers.get("Insi-Node") == node.id for answer in answers)

    leader = three.wait_leader()
    with closing(three.followers(leader)[0].client()) as client:
        expect(client.get_path("/readyz", role="leader"), 503, "NO_LEADER")
        expect(client.get_path("/readyz", role="primary"), 400, "BAD_REQUEST")
    until(lambda: reaches_only(leader), "calls go to the leader", 30, 0.05)
    leader.kill()
    successor = three.wait_leader(three.followers(leader), other_than=leader)
    until(lambda: reaches_only(successor), "calls go to the next leader", 30, 0.05)
