"""Every request is strict: an unknown name or an invalid value is refused, and writes nothing."""

import pytest

from harness import routes
from harness.blob_form import BLOB, END, field
from harness.calls import ON_KEYS, OTHERS, both_ways
from harness.client import BASE, expect

ROUTES = sorted({(row.method, row.path, row.right) for row in routes.rows()})
APPLIED = "Preference-Applied"
STRICT = {"Prefer": "handling=strict"}
# Browsers, caches and probes add parameters to these.
ANY_QUERY = ["/blobs/", "/blob/get", "/console", "/openapi.json", "/healthz", "/readyz", "/metrics"]
PAGE = "prefix=&limit=1&after=a"
HELD = {"lock": "l", "fence": 1}

# Each call with everything that it takes. Most get 404 or 409, and so change nothing.
BODIES = {
    **{
        path: {"key": "k", "exists": True, "old_value": "3"} | HELD | on
        for path, on in ON_KEYS.items()
    },
    **OTHERS,
    "/delete": {"key": "k", "old_value": "", "encoding": "base64", "index": 1},
    "/bump": {"key": "k", "value": 1, "exact": True},
    "/cache/bump": {"key": "k", "value": 1, "exact": True, "ttl": 60},
    "/batchset": {"items": [{"key": "k", "value": "", "encoding": "base64"}]},
    "/atomic/new": {"key": "k", "value": 1, "overwrite": True},
    "/lock/acquire": {"key": "k", "ttl": 60, "wait": 0, "owner": "o", "limit": 2},
    "/queue/new": {"key": "k", "lease": 60, "max_attempts": 1, "dead": "d"}
    | {"paused": False, "create": True},
    "/queue/push": {"key": "k", "value": "", "encoding": None, "delay": 1} | HELD,
    "/queue/pop": {"key": "k", "wait": 0, "lease": 60, "count": 1},
    "/queue/ack": {"key": "k", "ids": ["1-1-1"]},
    "/queue/nack": {"key": "k", "ids": ["1-1-1"], "delay": 1, "counts": False, "error": "e"},
    "/delete/prefix": {"prefix": "none", "of": "cache", "all": True},
    "/cache/touch": {"key": "k", "ttl": 60},
    "/events": {"topic": "t", "data": {"any": 1}, "encoding": None} | HELD,
}
OTHER_BODIES = {
    "/transaction": {"do": [{"call": "/check", "key": "k", "of": "cache", "exists": True}]},
    "/pipeline": {"do": [{"call": "/get?key=k"}]},
    "/batchget": {"keys": ["k"], "of": "cache"},
    "/blob/delete": {"key": "k"},
    "/events/purge": {},
    "/events/shake": {},
    "/token": {"expires_in": 1, "rights": ["subscribe"], "prefix": "p", "topics": ["p*"]},
    "/alias/delete": {"alias": "none"},
    "/admin/api/create": {
        "key_name": "n",
        "scope": "0" * 31 + "1",
        "rights": ["read"],
        "prefix": "p",
        "expires_in": 1,
    },
    "/admin/api/revoke": {"key": "none"},
    "/admin/api/delete": {"scope": "0" * 31 + "1", "data": True},
    "/admin/limits": {"scope": "0" * 31 + "1", "value_bytes": 1},
    "/admin/limits/set": {"api_key": "none", "limits": {}},
    "/admin/limits/get": {"api_key": "none"},
    "/admin/insight/entity": {"root_api_key": "none"},
    "/admin/insight/entity_by_alias": {"alias": "none"},
    "/admin/insight/entities": {"offset": 0, "limit": 1},
    "/admin/cluster/join": {"id": "node0", "raft_address": "127.0.0.1:1"},
    "/admin/cluster/remove": {"id": "none"},
    "/admin/cluster/transfer": {"id": "none"},
}


def expect_unknown(answer, name):
    assert f"'{name}'" in expect(answer, 400, "BAD_REQUEST").json["message"]


def test_every_body_takes_its_fields_and_no_others(api, root):
    bodies = BODIES | OTHER_BODIES
    assert {*bodies, "/blob/set", "/check"} >= {path for verb, path, _ in ROUTES if verb == "POST"}
    for path, body in bodies.items():
        client = root if path.startswith("/admin") else api
        expect_unknown(client.call("POST", path, body | {"colour": 1}), "colour")
        answer = client.call("POST", path, body)
        assert answer.status in (200, 404, 409), (path, answer)


def test_every_call_of_a_transaction_is_strict(api):
    for path, body in (BODIES | {"/get": {"key": "k"}}).items():
        call = {"call": path} | body
        answer = api.call("POST", "/transaction", {"do": [call | {"colour": 1}]})
        expect_unknown(answer, "colour")
        assert answer.json["call"] == 0
        assert api.call("POST", "/transaction", {"do": [call]}).status in (200, 404, 409)


def test_every_call_refuses_an_unknown_parameter(root):
    for method, path, _ in ROUTES:
        target = path + "k" * path.endswith("/") + "?colour=1"
        if method == "GET" and path in ANY_QUERY:
            answer = root.call(method, target, None, {}, "" if path == "/console" else BASE)
            assert answer.status in (200, 301, 308, 404) or "'key'" in answer.json["message"], path
        elif path != "/check":
            expect_unknown(root.call(method, target), "colour")
    expect(root.call("GET", "/ping?%zz"), 400)
    expect(root.call("GET", "/readyz?role=primary&colour=1"), 400)


def test_only_an_empty_body_may_come_with_get_or_delete(root):
    for method, path, _ in ROUTES:
        if method in ("GET", "DELETE") and path != "/console":
            answer = root.call(method, path + "k" * path.endswith("/"), {"prefix": "a"})
            assert "takes no body" in expect(answer, 400, "BAD_REQUEST").json["message"]
    for body in b"{}", b"null", b"{}\n":
        expect(root.call("GET", "/ping", body), 200)


def test_reads_take_their_parameters(api):
    reads = "get cache/get atomic/get lock/get blob/get queue/length queue/peek"
    lists = "iterate/prefix cache/iterate/prefix atomic/iterate/prefix"
    for target in [
        *(f"/{path}?key=k" for path in reads.split()),
        *(f"/{path}?{PAGE}&values=true" for path in lists.split()),
        *(f"/{path}?{PAGE}" for path in ("blobs", "blob/iterate/prefix", "queue/list")),
        "/get?key=k&after=0&wait=0",
        "/queue/items?key=k&state=leased&after=&limit=1&values=false&max_bytes=0",
        "/queue/runs?key=k&after=&limit=1&job=j1110010101",
    ]:
        assert api.call("GET", target + "&consistency=stale").status in (200, 404)


@pytest.mark.parametrize(
    "target", ["/watch?prefix=&of=cache", "/events/stream?topic=t", "/admin/backup?"]
)
def test_an_answer_that_lasts_confirms_it_too(root, target):
    headers = STRICT | {"Authorization": f"Bearer {root.token}"}
    root.connection.request("GET", f"{BASE}{target}&consistency=linearizable", headers=headers)
    response = root.connection.getresponse()
    assert (response.status, response.headers.get_all(APPLIED)) == (200, ["handling=strict"])
    response.close()


def test_items_and_forms_are_strict(api):
    items = [{"key": "k", "value": "", "colour": 1}]
    expect_unknown(api.call("POST", "/batchset", {"items": items}), "colour")
    expect_unknown(api.call("POST", "/set", {"call": "/set", "key": "k", "value": ""}), "call")
    form = field("key", b"k") + BLOB
    headers = {"Content-Type": "multipart/form-data; boundary=" + END.strip()[2:-2].decode()}
    expect(api.call("POST", "/blob/set", form + END, headers), 200)
    expect_unknown(
        api.call("POST", "/blob/set", form + field("colour", b"") + END, headers), "colour"
    )


@pytest.fixture
def kept(api):
    """A client whose data must be the same after the test."""
    for answer in api.set("a", "1"), api.queue_new("q"), api.queue_new("r"), api.push("q", "1"):
        expect(answer, 200)
    yield api
    assert (api.get("a").data, api.queue_length("q").json["length"]) == ("1", 1)


PUSH = {"key": "q", "value": "v"}
MISTAKES = [
    ("/set", {"key": "a", "value": ""}, {"exist": False, "clock": "l", "ttl": 5}),
    ("/cache/set", {"key": "a", "value": ""}, {"tlt": 5, "expires": 5, "evict": 0}),
    ("/delete/prefix", {"prefix": "a"}, {"dry_run": True, "limit": 0, "keys": []}),
    ("/queue/purge", {"key": "q"}, {"jobs": None, "order_key": "a", "older_than": 5}),
    ("/queue/move", {"key": "q", "to": "r"}, {"ids": [], "count": 0}),
    ("/queue/new", {"key": "q"}, {"rate_limit": 2, "rate_per": 2, "pause_for": "30"}),
    ("/queue/new", {"key": "q", "rate_limit": 2}, {"rate_per": "1m", "max_lenght": 2}),
    ("/queue/push", PUSH, {"headers": {"n": 1}, "expiry_delay": -1, "batch": 7, "dealy": 5}),
    *(
        ("/queue/push", PUSH, dict.fromkeys(["unique", "order_key", "batch", "headers"], unset))
        for unset in ("", 0, False)
    ),
    *(("/queue/pop", {"key": "q", "lease": 60}, {"consumer": unset}) for unset in ("", 0, False)),
    ("/events", {"topic": "t", "data": 1}, {"headers": []}),
]


@both_ways
def test_a_mistake_is_named_and_changes_nothing(kept, send):
    for path, body, mistakes in MISTAKES:
        for name, value in mistakes.items():
            expect_unknown(send(kept, path, body | {name: value}), name)


def test_a_transaction_has_no_dry_run(kept):
    calls = {"do": [{"call": "/queue/purge", "key": "q"}]}
    expect_unknown(kept.post("/transaction", calls | {"dry_run": True}), "dry_run")


def test_a_field_in_the_query_is_sent_to_the_body(kept):
    answer = expect(kept.post("/queue/push?delay=60", PUSH), 400)
    assert answer.json["message"] == "unknown parameter 'delay'; it belongs in the body"


def test_null_counts_as_left_out(api):
    expect(api.queue_new("q"), 200)
    names = ["unique", "order_key", "batch", "headers", "priority", "expiry_delay", "follow_up"]
    expect(api.post("/queue/push", PUSH | dict.fromkeys(names)), 200)


@pytest.mark.parametrize("preference", ["handling=strict", "handling=lenient", "wait=5"])
def test_no_preference_makes_a_request_lenient(api, preference):
    answer = api.call("GET", "/ping?colour=1", None, {"Prefer": preference})
    assert (answer.status, answer.headers[APPLIED]) == (400, "handling=strict")
    assert APPLIED not in api.call("GET", "/ping").headers


def test_a_page_may_send_the_headers_and_read_the_confirmation(make_cluster):
    page = {"Origin": "https://app.example.org"}
    client = make_cluster(cors={"allowedOrigins": [page["Origin"]]}).start().tenant("page")
    wanted = "if-match,if-none-match,prefer"
    asks = {"Access-Control-Request-Method": "POST", "Access-Control-Request-Headers": wanted}
    preflight = expect(client.call("OPTIONS", "/set", None, page | asks), 200)
    assert preflight.headers["Access-Control-Allow-Headers"] == wanted
    answer = client.call("GET", "/ping", None, page | STRICT)
    exposed = set(answer.headers["Access-Control-Expose-Headers"].split(", "))
    assert {"preference-applied", "insi-index", "insi-ttl", "insi-evict"} <= exposed
    client.close()


@pytest.mark.parametrize(
    "target, more, members",
    [
        ("/set", {"it's": 1}, {"unknown_field": "it's"}),
        ("/set", {"lok": "l"}, {"unknown_field": "lok", "suggestion": "lock"}),
        ("/set?colour=red", {}, {"unknown_parameter": "colour"}),
    ],
)
def test_programs_find_the_unknown_name_outside_the_message(api, target, more, members):
    error = expect(api.call("POST", target, {"key": "k", "value": ""} | more), 400).json
    assert error == {"error_type": "BAD_REQUEST", "message": error["message"]} | members
