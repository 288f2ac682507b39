"""insic marks cache entries that may be evicted, and shows their end."""

import contextlib
import http.client

import pytest

from fake_server import Answer, FakeServer, answer


def test_a_marked_entry_gives_way_and_a_watcher_sees_that(insic, make_cluster):
    cluster = make_cluster(cache={"maxBytes": "1MiB"}).start()
    root, large = ["--config", cluster.config_path, "--root"], b"x" * 400_000
    for line in ("set page/a - 1h --evict --if-absent", "setnx page/b - 2h --evict"):
        assert insic(*root, "cache", *line.split(), stdin=large).error == ""
    with insic.start(*root, "watch", "page/", "--of", "cache") as watching:
        watching.wait_lines(2)
        for key in ("c", "d"):
            assert insic(*root, "cache", "set", key, "-", stdin=large).error == ""
        assert watching.wait_lines(4)[2:] == ["evicted\tpage/a", "evicted\tpage/b"]
    assert "STORAGE_FULL" in insic(*root, "cache", "set", "e", "-", stdin=large).error


@pytest.mark.parametrize("level", [0, 3])
def test_an_older_cluster_gets_the_entry_without_the_mark(insic, level):
    with FakeServer(answer(index=7), level=level) as server:
        run = insic.at(server, "cache", "set", "k", "v", "--evict")
    assert run.status == 0 and "--evict has no effect" in run.error
    assert server.last.json == {"key": "k", "value": "v"}


@pytest.mark.parametrize("status", [200, 403, 404, 503])
def test_the_level_is_found_behind_a_proxy_that_hides_healthz(insic, shared, token, status):
    def forward(asked):
        headers = asked.headers | {"authorization": token}
        with contextlib.closing(http.client.HTTPConnection("127.0.0.1", shared.http_port)) as node:
            node.request(asked.method, asked.target, asked.body or None, headers)
            response = node.getresponse()
            level = {"Insi-Level": response.getheader("Insi-Level", "")}
            return Answer(response.status, response.read(), level)

    with FakeServer(respond=forward) as proxy:
        proxy.health = Answer(status, b"<html>")
        run = insic.at(proxy, "cache", "set", "k", "v", "--evict")
        assert (run.status, run.error) == (0, "")
        assert proxy.last.json["evict"] and "idempotency-key" in proxy.last.headers
        assert insic.at(proxy, "queue", "new", "q", "--no-topics").status == 0
