import contextlib
import os

import django
import insi
import pytest
from conformance import proxy as faults
from insi._adapters.object_cache import ObjectCache

from fake_server import Answer
from harness.wait import until

PATIENCE = 60

os.environ["DJANGO_SETTINGS_MODULE"] = "frameworks.settings"
django.setup()


@pytest.fixture
def connect(monkeypatch):
    """Points the environment at some nodes, and returns a client for them."""
    clients = contextlib.ExitStack()

    def until_the_end(*args, **options):
        return clients.enter_context(insi.connect(*args, **options))

    def connect(token, *nodes):
        urls = ";".join(f"insi://127.0.0.1:{node.http_port}" for node in nodes)
        monkeypatch.setenv("INSI_ENDPOINT", urls)
        monkeypatch.setenv("INSI_API_KEY", token)
        return until_the_end()

    monkeypatch.setattr("insi._adapters.common.connect", until_the_end)  # adapters never close it
    with clients:
        yield connect


@pytest.fixture
def db(connect, shared, token):
    return connect(token, shared)


@pytest.fixture
def firewall(db, shared, monkeypatch):
    """Adapters reach the node through a proxy that refuses each body with a script."""
    with contextlib.closing(faults.Proxy([shared])) as proxy:
        proxy.always(lambda sent: b"<script>" in sent.body, faults.reply(Answer(403, b"blocked")))
        monkeypatch.setenv("INSI_ENDPOINT", proxy.urls[0])
        yield proxy
        proxy.heal()  # or a thread would try the refused deletions for ever
        pending = ObjectCache(None, prefix="")._pending
        pending.catch_up()
        until(lambda: not pending._has_thread, "the deletions succeed", PATIENCE, 0.05)


@pytest.fixture
def small_db(make_cluster, connect):
    cluster = make_cluster(cache={"maxBytes": "128KiB"}).start()
    return connect(cluster.create_key("small"), *cluster.nodes)


def overfill(small_db):
    small_db.queue("backlog").push("x" * 140_000, follow_up=True)


@pytest.fixture
def leader(make_cluster, connect):
    """The leader of three nodes, and the first endpoint."""
    cluster = make_cluster(3).start()
    cluster.wait_voters()
    node = cluster.wait_leader()
    connect(cluster.create_key("failover"), node, *cluster.followers(node))
    return node
