"""docs/operations/browsers.md: nginx runs its configuration in front of three nodes."""

from contextlib import ExitStack, closing

import pytest

from harness import routes
from harness.client import expect
from harness.front import ALL_LINES, NGINX, nginx
from harness.subscriber import Stream, Subscriber
from harness.tenants import Tenant
from harness.wait import until

FOR_PAGES = {"/events/stream", "/events/subscribe", "/watch", "/limits", "/ping"}

pytestmark = pytest.mark.skipif(not NGINX, reason="needs the nginx that `make system` fetches")


@pytest.fixture
def front(three, tmp_path, request):
    with nginx(three, tmp_path, getattr(request, "param", None)) as proxy:
        yield proxy


def is_hidden(answer):
    return answer.status == 404 and b"nginx" in answer.body


@pytest.mark.gate
def test_only_streams_pass_and_only_with_a_short_lived_token(three, front, tmp_path):
    with Tenant(three.nodes[0]) as tenant, ExitStack() as stack:
        visitor = tenant.token(node=front)
        for row in routes.rows():
            answer = visitor.call(row.method, row.path, b"{}" if row.method == "POST" else None)
            assert row.method == "HEAD" or is_hidden(answer) != (row.path in FOR_PAGES), row.path
        for path in ("/console", "/metrics", "/healthz", "/db/api/v1/ping/../admin/cluster"):
            assert is_hidden(visitor.call("GET", path, base=""))
        for secret in (tenant.owner.token, tenant.root.token, "Bad Gateway"):
            client = stack.enter_context(closing(front.client(secret)))
            expect(client.get_path("/ping"), 401, "AUTHENTICATION_FAILED")
            expect(client.get_path("/watch", key="k", token=visitor.token), 401)
        anonymous = stack.enter_context(closing(front.client(None)))
        expect(
            anonymous.call("GET", f"/watch?key=k&token=insi_t1.&token={tenant.owner.token}"), 400
        )
        # nginx ignores the case of a parameter's name, and a node does not.
        expect(anonymous.get_path("/watch", TOKEN="insi_t1.", token=tenant.owner.token), 401)

        token = tenant.token(topics=["t"], subject="ada", limits={"subscribers": 5}).token
        origin = ["--header", f"Origin: https://localhost:{front.http_port}"]
        subscribers = [
            stack.enter_context(Stream(front, token, "t", more=["--http2", *origin])),
            stack.enter_context(Stream(front, token, "t", in_query=True)),
            stack.enter_context(Subscriber(front, token, "t", in_query=True, origin=origin[1][8:])),
        ]
        expect(tenant.owner.publish("t", "now"), 200)
        for subscriber in subscribers:
            assert subscriber.wait(1)[0]["data"] == "now"
    log = tmp_path / "insi.log"
    until(lambda: log.read_text().count("/events/stream 200") == 2, "the streams are logged")
    assert "insi_" not in log.read_text() + (tmp_path / "error.log").read_text()


@pytest.mark.parametrize("front", [ALL_LINES], indirect=True, ids=["all lines"])
def test_the_further_lines_pass_reads_and_blobs_also_without_a_node(three, front):
    with Tenant(three.nodes[0]) as tenant:
        visitor = tenant.token(node=front, prefix="a/")
        expect(tenant.owner.set("a/1", "x"), 200)
        assert visitor.get("a/1").data == "x"
        assert visitor.pipeline({"call": "/get?key=a/1"})[0].data == "x"
        expect(visitor.blob("PUT", "a/blob", bytes(2 << 20)), 200)
        assert len(visitor.blob("GET", "a/blob").body) == 2 << 20
        expect(visitor.get_path("/blobs", prefix="a/"), 200)  # as the library's stat does
        assert is_hidden(visitor.set("a/1", "y"))
        three.nodes[2].stop()
        for _ in range(6):
            assert visitor.get("a/1").data == "x"


def test_open_streams_do_not_drive_requests_to_a_node_that_cannot_serve(three, front):
    """tests/clients/test_proxies.py has the library, and more faults."""
    leader = three.wait_leader()
    gone = three.followers(leader)[0]
    three.allow("event=node_removed")
    with Tenant(leader) as tenant, ExitStack() as stack:
        visitor = tenant.token(node=front)
        streams = [stack.enter_context(Stream(front, visitor.token, "t")) for _ in range(6)]
        expect(tenant.root.remove(gone.id), 200)
        until(lambda: sum(one.is_open() for one in streams) == 4, "it ends its streams", 30)
        assert sorted(visitor.get_path("/limits").status for _ in range(3)) == [200, 200, 503]
