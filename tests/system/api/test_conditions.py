"""Conditions on writes, alone and in transactions, and the reasons of refusals."""

import base64
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.blob_form import BLOB, END, field, post
from harness.calls import ON_KEYS, OTHERS, alone, both_ways, in_transaction
from harness.client import expect
from harness.idempotency import REPLAYED
from harness.subscriber import Subscriber
from harness.wait import until

MIB = 1 << 20


def conflict(answer):
    return expect(answer, 409, "CONFLICT").json["reason"]


class Key:
    """The key `k`, in the data that a path writes to."""

    def __init__(self, client, path):
        self.client, self.base = client, path.rpartition("/")[0]

    def reset(self):
        """Gives it the value 3, and returns the index of that write."""
        if self.base == "/atomic":
            return self.client.post(
                "/atomic/new", {"key": "k", "value": 3, "overwrite": True}
            ).index
        return self.client.post(self.base + "/set", {"key": "k", "value": "3"}).index

    def read(self):
        call = {"call": self.base + "/get", "key": "k"}
        [found] = self.client.post("/transaction", {"do": [call]}).json["results"]
        return found and found.get("data", found.get("text"))


# ---- conditions on the key


@both_ways
@pytest.mark.parametrize("path", ON_KEYS)
def test_a_write_happens_only_if_its_conditions_hold(api, path, send):
    key, body = Key(api, path), {"key": "k"} | ON_KEYS[path]
    has_index = not path.startswith("/cache")
    for condition in [{"exists": True}, {"old_value": "3"}] + has_index * [{"index": 1}]:
        assert conflict(send(api, path, body | condition)) == "missing"
    assert key.read() is None
    expect(send(api, path, body | {"exists": False}), 200)
    assert key.read() == (None if "delete" in path else "9")

    index = key.reset()
    assert conflict(send(api, path, body | {"exists": False})) == "exists"
    assert conflict(send(api, path, body | {"exists": True, "old_value": "4"})) == "differs"
    if has_index:
        assert conflict(send(api, path, body | {"old_value": "3", "index": index - 1})) == "differs"
    expect(send(api, path, body | {"old_value": "3", "lock": "l", "fence": 1}), 409, "LOCK_LOST")
    assert key.read() == "3"

    held = {"lock": "l", "fence": api.acquire("l").json["fence"]}
    conditions = held | {"exists": True, "old_value": "3"} | ({"index": index} if has_index else {})
    checked = expect(send(api, path, body | conditions), 200).json
    after = key.read()
    key.reset()
    plain = expect(send(api, path, body), 200).json
    assert after == key.read() != "3"
    assert list(checked) == list(plain) and index < checked["index"] < plain["index"]
    if "ttl" not in str(plain):
        assert checked | {"index": 0} == plain | {"index": 0}


def test_of_many_writes_with_one_index_one_wins(shared, token, api):
    index = api.set("k", "first").index

    def write(number):
        client = shared.client(token)
        status = client.post("/set", {"key": "k", "value": str(number), "index": index}).status
        client.close()
        return status

    with ThreadPoolExecutor(8) as pool:
        statuses = list(pool.map(write, range(24)))
    assert sorted(statuses) == [200] + [409] * 23
    assert api.get("k").data == str(statuses.index(200))


def test_a_refusal_alone_names_no_call_and_in_a_transaction_that_of_the_client(api):
    assert "call" not in expect(api.post("/delete", {"key": "k", "exists": True}), 409).json
    held = {"lock": "l", "fence": api.acquire("l").json["fence"]}
    calls = [
        {"call": "/set", "key": "k", "value": "1", "exists": False} | held,
        {"call": "/cache/set", "key": "k", "value": "1", "exists": False} | held,
        {"call": "/bump", "key": "k", "value": 1, "old_value": "1"},
        {"call": "/get", "key": "k"},
    ]
    wrong = {"call": "/cache/delete", "key": "k", "exists": False} | held
    assert expect(api.post("/transaction", {"do": [*calls, wrong]}), 409).json["call"] == 4
    expect(api.get("k"), 404)
    done = expect(api.post("/transaction", {"do": calls}), 200).json
    assert done["results"] == [{}, {}, {"value": "2"}, {"data": "2", "index": done["index"]}]


def test_conditions_do_not_count_as_calls_of_a_transaction(api):
    held = {"lock": "l", "fence": api.acquire("l").json["fence"], "exists": False}
    calls = [{"call": "/set", "key": str(n), "value": ""} | held for n in range(1000)]
    refused = api.post("/transaction", {"do": [*calls[:-1], calls[0]]})
    assert conflict(refused) == "exists" and refused.json["call"] == 999
    assert expect(api.post("/transaction", {"do": calls}), 200).json["results"] == [{}] * 1000


@both_ways
def test_the_encoding_applies_to_both_values(api, send):
    old, new = (base64.b64encode(bytes([byte]) * 700_000).decode() for byte in (0xFE, 0xFF))
    body = {"key": "k", "encoding": "base64"}
    expect(api.post("/set", body | {"value": old}), 200)
    assert conflict(send(api, "/set", body | {"value": new, "old_value": new})) == "differs"
    expect(send(api, "/set", body | {"value": new, "old_value": old}), 200)
    assert api.get("k").data == new
    expect(send(api, "/delete", body | {"old_value": "?"}), 400)
    expect(send(api, "/delete", body | {"old_value": new}), 200)
    expect(api.get("k"), 404)


# ---- locks


@both_ways
def test_only_the_holder_pushes_and_publishes(shared, token, api, send):
    api.queue_new("q")
    fence = api.acquire("l").json["fence"]
    with Subscriber(shared, token, "t") as subscriber:
        for held, status in ((fence + 1, 409), (fence, 200)):
            lock = {"lock": "l", "fence": held}
            for answer in (
                send(api, "/queue/push", {"key": "q", "value": str(held)} | lock),
                send(api, "/events", {"topic": "t", "data": {"lock": held}} | lock),
            ):
                expect(answer, status, "LOCK_LOST" if status == 409 else None)
        until(lambda: subscriber.frames, "an event")
        assert subscriber.frames[0]["data"] == {"lock": fence}
    assert [item["value"] for item in api.pop("q", count=9, lease=0).json["items"]] == [str(fence)]
    expect(send(api, "/queue/push", {"key": "none", "value": ""} | lock), 404, "QUEUE_NOT_FOUND")


# ---- headers


@pytest.mark.parametrize("path", ["/set", "/delete"])
def test_if_match_and_if_none_match(api, path):
    def write(name, tags, **fields):
        return api.call("POST", path, {"key": "k"} | ON_KEYS[path] | fields, {name: tags})

    expect(write("If-Match", "*"), 412, "PRECONDITION_FAILED")
    expect(write("If-None-Match", "*"), 200)
    index = api.set("k", "3").index
    for name, tags in [
        ("If-None-Match", "*"),
        ("If-None-Match", f'"1", W/"{index}"'),
        ("If-Match", '"1"'),
        ("If-Match", f'W/"{index}"'),
    ]:
        expect(write(name, tags), 412, "PRECONDITION_FAILED")
    expect(write("If-Match", str(index)), 400)
    assert conflict(write("If-Match", "*", old_value="4")) == "differs"
    assert api.get("k").index == index
    assert list(expect(write("If-Match", f'"1", "{index}"'), 200).json) == ["index"]
    assert Key(api, path).read() != "3"


# ---- exact, and the first value of a counter


@both_ways
@pytest.mark.parametrize("path", ["/bump", "/cache/bump", "/atomic/add"])
def test_an_exact_sum_is_not_below_zero(api, path, send):
    key, [amount] = Key(api, path), ON_KEYS[path]
    body = {"key": "k", "exact": True}
    assert conflict(send(api, path, body | {amount: -1})) == "below_zero"
    assert key.read() is None
    key.reset()
    assert conflict(send(api, path, body | {amount: -4, "old_value": "3"})) == "below_zero"
    assert key.read() == "3"
    expect(send(api, path, body | {amount: -3}), 200)
    expect(send(api, path, body | {amount: -3, "exact": False}), 200)
    assert key.read() == "0"


@both_ways
def test_a_new_counter_takes_its_first_value(api, send):
    expect(send(api, "/atomic/new", {"key": "n", "value": str(2**63 - 1)}), 200)
    assert conflict(send(api, "/atomic/new", {"key": "n", "value": 5})) == "exists"
    for wrong in (-1, 1.5, None, "x"):
        expect(send(api, "/atomic/new", {"key": "n", "value": wrong, "overwrite": True}), 400)
    assert api.atomic_get("n").json["value"] == 2**63 - 1


# ---- what cannot be held


@both_ways
def test_a_malformed_condition_is_refused(api, send):
    api.set("k", "3")
    for condition in (
        {"fence": 1},
        {"lock": "l"},
        {"lock": "", "fence": 1},
        {"exists": "false"},
        {"exists": None},
        {"exists": False, "index": 1},
        {"exists": False, "old_value": ""},
        {"old_value": 3},
        {"index": 0},
    ):
        expect(send(api, "/delete", {"key": "k"} | condition), 400, "BAD_REQUEST")
    expect(send(api, "/cache/delete", {"key": "k", "index": 1}), 400, "BAD_REQUEST")
    expect(send(api, "/events", {"topic": "t", "data": 1, "fence": 1}), 400, "BAD_REQUEST")
    assert api.get("k").data == "3"


@both_ways
def test_other_writes_refuse_conditions(api, send):
    on_locks = {"/queue/push": {"key": "k", "value": ""}, "/events": {"topic": "t", "data": 1}}
    for path, body in (OTHERS | on_locks).items():
        for name in ["exists", "old_value"] + (path in OTHERS) * ["lock"]:
            if name not in body:
                message = expect(send(api, path, body | {name: "x"}), 400).json["message"]
                assert f"'{name}'" in message and "/check" in message
        expect(send(api, path, body | {"index": 1}), 400)
    for name in ("exists", "old_value", "index", "lock", "fence"):
        items = [{"key": "b", "value": "", name: 1}]
        assert f"'{name}'" in expect(send(api, "/batchset", {"items": items}), 400).json["message"]


def test_conditions_in_other_places_are_refused(api):
    api.set("k", "3")
    api.blob("PUT", "k", b"3")
    do = {"do": [{"call": "/delete", "key": "k"}]}
    for name in ("exists", "old_value", "lock"):
        assert "/check" in expect(api.post("/transaction", do | {name: []}), 400).json["message"]
    for path, body in [
        ("/transaction", do),
        ("/append", {"key": "k", "value": "9"}),
        ("/blob/delete", {"key": "k"}),
    ]:
        for name in ("If-Match", "If-None-Match"):
            expect(api.call("POST", path, body, {name: "*"}), 400)
    for name in ("exists", "old_value", "index", "lock", "fence"):
        answer = expect(api.post(f"/delete?{name}=1", {"key": "k"}), 400)
        assert "belongs in the body" in answer.json["message"]
    # No transaction can have a blob, so the message must not advise one.
    assert "/check" not in expect(api.call("DELETE", "/blobs/k?lock=l"), 400).json["message"]
    expect(api.post("/blob/delete", {"key": "k", "lock": "l", "fence": 1}), 400)
    expect(post(api, field("key", b"k") + BLOB + field("exists", b"false") + END), 400)
    assert api.get("k").data == "3" and api.blob("GET", "k").body == b"3"


# ---- idempotency keys


@pytest.mark.parametrize("path", ["/bump", "/cache/bump", "/atomic/add"])
def test_a_conditional_write_can_be_repeated(api, path):
    key, plain = Key(api, path), {"key": "k"} | ON_KEYS[path]
    body = plain | {"exists": False, "lock": "l", "fence": api.acquire("l").json["fence"]}
    first = expect(api.post(path, body, "one"), 200)
    refused = expect(api.post(path, body, "two"), 409)
    api.release("l", body["fence"])
    for name, answer in (("one", first), ("two", refused)):
        again = api.post(path, body, name)
        assert REPLAYED not in answer.headers and again.headers[REPLAYED] == "true"
        assert (again.status, again.json) == (answer.status, answer.json)
    expect(api.post(path, plain, "one"), 422, "KEY_REUSED")
    expect(api.post(path, plain, "plain"), 200)
    for _ in range(2):
        expect(api.post(path, body, "plain"), 422, "KEY_REUSED")
    assert key.read() == "18"


def test_another_header_makes_another_write(api):
    def write(**headers):
        return api.call(
            "POST", "/set", {"key": "k", "value": ""}, {"Idempotency-Key": "i"} | headers
        )

    first = expect(write(**{"If-None-Match": "*"}), 200)
    assert expect(write(**{"If-None-Match": "*"}), 200).index == first.index
    expect(write(**{"If-Match": "*"}), 422)
    expect(write(), 422)


# ---- rights, prefixes and limits


@both_ways
def test_conditions_need_only_the_right_of_the_write_and_stay_in_the_prefix(tenant, send):
    fences = {name: tenant.owner.acquire(name).json["fence"] for name in ("in/l", "out")}
    for right, path, body in [
        ("write", "/set", {"key": "in/k", "value": "", "exists": False}),
        ("publish", "/events", {"topic": "in/t", "data": 1}),
    ]:
        client, reader = tenant.key(rights=[right], prefix="in/"), tenant.key(rights=["read"])
        inside, outside = ({"lock": name, "fence": fence} for name, fence in fences.items())
        expect(send(client, path, body | outside), 403, "FORBIDDEN")
        expect(send(reader, path, body | inside), 403, "FORBIDDEN")
        expect(send(client, path, body | inside), 200)


@both_ways
def test_a_quota_refuses_a_conditional_write(tenant, send):
    expect(tenant.root.post("/admin/limits", {"scope": tenant.scope, "value_bytes": 1000}), 200)
    answer = send(tenant.owner, "/set", {"key": "k", "value": "x" * 1000, "exists": False})
    assert "value_bytes" in expect(answer, 507, "QUOTA_EXCEEDED").json["message"]


@pytest.mark.extra
def test_a_conditional_write_counts_once_and_may_be_as_large_as_a_plain_one(make_cluster):
    rates = {"atomics": {"limit": 1, "burst": 2}}
    limits = {"maxBody": "20MiB", "maxValue": "20MiB", "requestTimeout": "30s"}
    client = make_cluster(limits=limits, rateLimiters=rates).start().tenant("large")
    held = {"lock": "l", "fence": client.acquire("l", ttl=600).json["fence"]}
    for send in (alone, in_transaction):
        expect(send(client, "/atomic/delete", {"key": "k", "exists": False} | held), 200)
    body = {"key": "k", "value": "x" * (17 * MIB), "exists": False} | held
    index = expect(client.post("/set", body, "large"), 200).index
    assert expect(client.post("/set", body, "large"), 200).index == index
    longer = client.post("/append", {"key": "k", "value": "x", "index": index})
    assert expect(longer, 200).json["length"] == 17 * MIB + 1
    client.close()


# ---- reasons


def test_the_reasons_of_other_calls(api, root):
    for base in ("", "/cache"):
        swap = {"key": "k", "old_value": "4", "new_value": "5"}
        assert conflict(api.post(base + "/cas", swap)) == "missing"
        expect(api.post(base + "/setnx", {"key": "k", "value": "3"}), 200)
        assert conflict(api.post(base + "/setnx", {"key": "k", "value": "3"})) == "exists"
        assert conflict(api.post(base + "/cas", swap)) == "differs"
    for check, reason in [
        ({"key": "k", "exists": False}, "exists"),
        ({"key": "k", "value": "4"}, "differs"),
        ({"key": "none", "value": "4"}, "missing"),
    ]:
        assert conflict(in_transaction(api, "/check", check)) == reason
    api.acquire("l")
    assert conflict(api.acquire("l")) == conflict(api.acquire("l", wait=0.01)) == "held"
    assert conflict(root.remove(root.ping().json["node"])) == "cluster"
    for answer in (api.get("no"), api.cache_get("no"), api.blob("GET", "no"), root.remove("no")):
        assert expect(answer, 404, "NOT_FOUND").json["reason"] == "key"
    for answer in (api.get_path("/no"), api.call("GET", "/get?key=k", base="/db/api/v2")):
        assert expect(answer, 404, "NOT_FOUND").json["reason"] == "path"


@pytest.mark.parametrize("path", ["/lock/acquire", "/queue/pop"])
def test_a_wait_that_was_repeated_is_replaced(shared, token, api, path):
    api.queue_new("k", lease=60)
    fence = api.acquire("k").json["fence"]

    def wait():
        client = shared.client(token)
        answer = client.post(path, {"key": "k", "wait": 30}, "same")
        client.close()
        return answer

    with ThreadPoolExecutor(2) as pool:
        waits = [pool.submit(wait), pool.submit(wait)]
        until(lambda: any(one.done() for one in waits), "one wait ends")
        api.release("k", fence)
        api.push("k", "x")
        served, replaced = sorted((one.result() for one in waits), key=lambda one: one.status)
    assert served.status == 200 and conflict(replaced) == "replaced"
