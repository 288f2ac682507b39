"""POST /token, and several topics in one subscription. test_rights.py tries a token on each call."""

import base64
import datetime
import hashlib
import random
import signal
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing

import pytest

from harness import seeds
from harness.blobs import Upload
from harness.client import expect
from harness.quotas import limit
from harness.subscriber import Refused, Stream, Subscriber
from harness.tenants import Tenant
from harness.wait import until
from harness.watcher import WatchSocket

RIGHTS = ["read", "write", "publish", "subscribe"]
REVOKED = 1008
END = "in/end"


def mint(client, **fields):
    return client.post("/token", {"expires_in": 60, "all": True} | fields)


def seconds_left(answer):
    return datetime.datetime.fromisoformat(answer.json["expires_at"]).timestamp() - time.time()


def received(node, tenant, token, topics, published, kind=Subscriber):
    """The topics that a subscription gets of those published. All tokens may subscribe to END."""
    first = None
    for topic in [*published, END]:
        index = expect(tenant.owner.publish(topic, topic), 200).index
        first = first or index
    with kind(node, token, [*topics, END], first - 1, in_query=True) as events:
        events.wait_index(index)
        return events.data[:-1]


# ---- minting


@pytest.mark.parametrize(
    "fields",
    [
        *({"expires_in": value} for value in (None, 0, 0.5, 86401, "60")),
        *({"rights": value} for value in (None, [], ["admin"], "read")),
        *({"prefix": value} for value in (None, "", "a*", 1)),
        *({"topics": value} for value in (None, [], [""], [1], "a", ["a\0"], ["a"] * 17)),
        {"topics": ["x" * 410] * 5},
        {"topics": ["a"], "rights": ["subscribe", "read"]},
        *({"subject": value} for value in (None, "", 7, "a\0", "é" * 65)),
        *({"limits": value} for value in (None, {}, [], 5, {"value_bytes": 1})),
        *({"limits": {"subscribers": value}} for value in (None, 0, -1, 1.5, "5")),
        {"limits": {"subscribers": 1, "requests_per_second": 0}},
        {"subscribers": 1},
        {"topic": "a"},
        {"note": 1},
    ],
    ids=lambda fields: str(fields)[:50],
)
def test_a_mistake_gets_400_that_names_its_field(api, fields):
    assert next(iter(fields)) in expect(mint(api, **fields), 400).json["message"]


def test_the_lifetime_is_required_and_the_query_restricts_nothing(api, root):
    expect(api.post("/token", {}), 400)
    for asked in {}, {"rights": ["read"]}, {"prefix": "p"}, {"subject": "ada"}:
        assert '"all":true' in expect(mint(api, all=False, **asked), 400).json["message"]
    for asked in {"topics": ["t"]}, {"rights": ["read"], "prefix": "p"}:
        expect(mint(api, all=False, **asked), 200)
    for parameter in ("prefix=a", "x=1", "consistency=stale&x"):
        expect(api.post(f"/token?{parameter}", {"expires_in": 60}), 400)
    expect(mint(root), 403)


def test_the_largest_token_works_in_a_query(shared, tenant):
    prefix = "p" * 120
    topics = [f"{prefix}{n:08}" for n in range(16)]
    limits = {"subscribers": 2**63 - 1, "requests_per_second": 2**63 - 1}
    client = tenant.token(prefix=prefix, topics=topics, subject="s" * 128, limits=limits)
    with Stream(shared, client.token, topics, in_query=True) as stream:
        expect(tenant.owner.publish(topics[-1], 1), 200)
        assert stream.wait(1)[0]["topic"] == topics[-1]


def test_a_token_ends_with_its_key_at_the_latest(tenant):
    assert 500 < seconds_left(mint(tenant.owner, expires_in=600)) <= 601
    assert seconds_left(mint(tenant.key(expires_in=100), expires_in=600)) <= 101


def test_minting_writes_nothing_and_the_token_hides_its_key(cluster, node):
    with closing(cluster.tenant("shop")) as client:
        expect(client.set("a", "1"), 200)  # the key's first use is recorded, too
        before = expect(client.set("a", "1"), 200).index
        tokens = [expect(mint(client), 200).json["token"] for _ in range(100)]
        assert expect(client.set("a", "2"), 200).index < before + 10
    claims = base64.urlsafe_b64decode(tokens[0].split(".")[1] + "==")
    assert hashlib.sha256(client.token.encode()).digest()[:13] not in claims
    cluster.secrets += tokens
    node.restart_worker("gateway", signal.SIGKILL)
    with closing(node.client(tokens[0])) as visitor:
        assert visitor.get("a").data == "2"


def test_a_token_counts_for_its_scope_and_does_not_see_the_use(shared, tenant):
    limit(shared, tenant.owner, value_bytes=10, subscribers=1)
    client = tenant.token()
    answer = expect(client.call("GET", "/limits", headers={"Idempotency-Key": "level"}), 200)
    assert set(answer.json) == {"scope", "limits"} and int(answer.headers["Insi-Level"]) >= 7
    expect(client.set("a", "1"), 507, "QUOTA_EXCEEDED")
    with Stream(shared, tenant.owner.token, "a"), pytest.raises(Refused, match="TOO_MANY"):
        Stream(shared, client.token, "a")


def test_a_new_token_replays_the_write_of_the_last_one(tenant):
    clients = [tenant.token(prefix="in/", expires_in=seconds) for seconds in (60, 70)]
    answers = [client.post("/bump", {"key": "in/n", "value": 1}, key="once") for client in clients]
    assert [answer.json["value"] for answer in answers] == ["1", "1"]


def covers(wide, narrow):
    return narrow.removesuffix("*").startswith(wide[:-1]) if wide[-1] == "*" else wide == narrow


def test_a_token_allows_exactly_what_both_it_and_its_key_do(shared, tenant):
    chance = random.Random(seeds.draw())
    names = ["a", "a/", "a/b", "a/b/c", "ab", "b"]
    patterns = [*names, "*", *(name + "*" for name in names)]

    def draw(**choices):
        return {name: value for name, value in choices.items() if chance.random() < 0.6}

    def some(items):
        return chance.sample(items, chance.randint(1, 3))

    def may_subscribe(client, name):
        try:
            with Subscriber(shared, client.token, name):
                return True
        except Refused:
            return False

    made = 0
    while made < 25:
        held = draw(rights=some(RIGHTS), prefix=chance.choice(names))
        asked = draw(rights=some(RIGHTS), prefix=chance.choice(names))
        if chance.random() < 0.4:
            asked |= {"rights": ["subscribe"], "topics": some(patterns)}
        held_all = {"rights": RIGHTS, "prefix": ""} | held
        meant = held_all | {"topics": ["*"]} | asked
        is_narrower = (
            set(meant["rights"]) <= set(held_all["rights"])
            and meant["prefix"].startswith(held_all["prefix"])
            and all(covers(meant["prefix"] + "*", topic) for topic in asked.get("topics", []))
        )
        answer = mint(tenant.key(**held), **asked)
        assert answer.status == (200 if is_narrower else 403), (held, asked)
        if not is_narrower:
            continue
        made += 1
        with closing(shared.client(answer.json["token"])) as client:
            for name in names:
                allowed = {
                    "read": client.get(name).status != 403,
                    "write": client.delete(name).status != 403,
                    "publish": client.publish(name, 1).status != 403,
                    "subscribe": may_subscribe(client, name),
                }
                is_within = name.startswith(meant["prefix"]) and any(
                    covers(topic, name) for topic in meant["topics"]
                )
                expected = {right: is_within and right in meant["rights"] for right in RIGHTS}
                assert allowed == expected, (held, asked, name)


# ---- the end of a token


def test_streams_and_waits_end_with_their_token_on_an_idle_node(cluster, node):
    with closing(cluster.tenant("shop")) as owner, ThreadPoolExecutor(2) as pool:
        expect(owner.queue_new("q"), 200)
        index = expect(owner.set("k", "1"), 200).index
        lasting = mint(owner).json["token"]
        began = time.monotonic()
        token = mint(owner, expires_in=4).json["token"]
        with (
            closing(node.client(token)) as popper,
            closing(node.client(token)) as poller,
            Subscriber(node, token, "t") as socket,
            WatchSocket(node, token, {"key": "k"}) as watcher,
            Stream(node, token, "t") as stream,
            Subscriber(node, lasting, "t") as other,
        ):
            waits = [
                pool.submit(popper.pop, "q", wait=60, lease=60),
                pool.submit(poller.get, "k", after=index, wait=60),
            ]
            assert (socket.wait_closed(), watcher.wait_closed()) == (REVOKED, REVOKED)
            assert time.monotonic() - began > 3.9
            stream.wait_closed()
            for wait in waits:
                assert "expired" in expect(wait.result(), 401).json["message"]
            expect(owner.publish("t", 1), 200)
            other.wait(1)


def test_an_upload_that_outlasts_its_token_is_told_why(node):
    with Tenant(node) as tenant:
        key = tenant.key()
        upload = Upload(node, tenant.token(key).token, "k", bytes(4 << 20))
        expect(tenant.root.post("/admin/api/revoke", {"id": key.id}), 200)
        assert "expired" in expect(upload.finish(), 401).json["message"]


def test_a_stream_ends_when_the_key_of_its_token_is_revoked(shared, tenant):
    key = tenant.key()
    with Subscriber(shared, tenant.token(key).token, "t") as socket:
        expect(tenant.root.post("/admin/api/revoke", {"id": key.id}), 200)
        assert socket.wait_closed() == REVOKED


def test_a_visitor_can_purge_only_its_own_subscriptions(shared, tenant):
    mine, other = tenant.token(prefix="a/"), tenant.token(prefix="b/")
    with (
        Subscriber(shared, mine.token, "*") as own,
        Subscriber(shared, other.token, "*"),
        Subscriber(shared, tenant.owner.token, "*"),
    ):
        assert mine.post("/events/purge", {}).json["disconnected_sessions"] == 1
        own.wait_closed()


# ---- several topics


@pytest.mark.parametrize("kind", [Subscriber, Stream])
def test_an_event_that_matches_several_topics_comes_once_and_in_order(shared, tenant, kind):
    topics = ["a/b", "a/*", "a/*", "a/b/*", "c", "c"]
    published = ["c", "a/b", "x", "a/b/c", "cc", "c", "a"]
    found = received(shared, tenant, tenant.owner.token, topics, published, kind)
    assert found == ["c", "a/b", "a/b/c", "c"]


@pytest.mark.parametrize(
    ("topics", "expected"),
    [
        (["*"], ["in/a", "in/b/1", "in/b/2"]),
        (["in/b*", "in/b/1"], ["in/b/1", "in/b/2"]),
        (["in/b/2", "in/a*"], ["in/a", "in/b/2"]),
    ],
)
def test_a_subscription_gets_the_part_within_its_token(shared, tenant, topics, expected):
    token = tenant.token(topics=["in/a", "in/b/*", END]).token
    published = ["in/a", "in/ab", "in/b", "in/b/1", "in/b/2", "out"]
    assert received(shared, tenant, token, topics, published) == expected


def test_one_wrong_topic_refuses_the_subscription(shared, tenant):
    token = tenant.token(topics=["a"]).token
    for topics, status in ((["a", "b"], 403), (["a", ""], 400), (["a"] * 17, 400)):
        with pytest.raises(Refused) as refused:
            Stream(shared, token, topics)
        assert refused.value.status == status
    expect(tenant.owner.call("GET", "/events/stream?topic=a&after=1&after=2"), 400)
    expect(tenant.owner.call("GET", "/get?key=a&topic=a&topic=b"), 400)


def test_several_topics_are_one_subscriber_that_survives_the_events_worker(cluster, node):
    with closing(cluster.tenant("shop")) as client:
        limit(node, client, subscribers=1)
        topics = [f"t{n}" for n in range(16)]
        with Subscriber(node, client.token, topics) as events:
            for topic in topics:
                expect(client.publish(topic, topic), 200)
                if topic == "t7":
                    node.restart_worker("events", signal.SIGKILL)
            events.wait(16)
            assert events.data == topics
        until(lambda: client.get_path("/limits").json["use"]["subscribers"] == 0, "it has left")
