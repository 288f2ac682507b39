"""Jobs get headers at level 8. Until then, a strict request is refused, and insic sends none."""

from contextlib import closing

from harness.calls import STRICT
from harness.client import expect
from insic_tool import Tool

HEADERS = {"tenant": "é"}
WRITES = {
    "/queue/push": {"key": "q", "value": "v", "headers": HEADERS},
    "/events": {"topic": "t", "data": 1, "headers": HEADERS},
}


def test_node_by_node(make_old, tmp_path):
    upgrade = make_old(level=7)
    cluster, (first, second, last) = upgrade.cluster, upgrade.nodes
    token = cluster.create_key("jobs")
    insic = Tool(tmp_path)

    def push(node):
        where = {"INSI_ENDPOINT": f"http://127.0.0.1:{node.http_port}", "INSI_API_KEY": token}
        return insic("queue", "push", "q", "v", "--header", "tenant=é", env=where)

    with closing(last.client(token)) as client:
        expect(client.queue_new("q", topics=["t"]), 200)
        expect(client.push("q", "old", order_key="k"), 200)
    upgrade.install(first)
    upgrade.install(second)
    for node, status in (first, 503), (last, 400):
        with closing(node.client(token)) as client:
            for path, body in WRITES.items():
                expect(client.call("POST", path, body, STRICT), status)
                together = {"do": [{"call": path} | body]}
                expect(client.call("POST", "/transaction", together, STRICT), status)
                expect(client.post(path, body), 200)
        assert "UPGRADE_PENDING" in push(node).error
    first.log.wait_for("headers_ignored")
    cluster.wait_equal()

    upgrade.install(last)
    upgrade.wait_level()
    assert push(last).status == 0
    with closing(last.client(token)) as client:
        expect(client.post("/events", WRITES["/events"]), 200)
        items = expect(client.pop("q", count=9), 200).json["items"]
    assert [item.get("headers") for item in items] == [None] * 5 + [HEADERS] * 2
    cluster.wait_equal()
