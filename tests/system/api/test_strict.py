"""Prefer: handling=strict."""

import pytest

from harness import routes
from harness.blob_form import BLOB, END, field
from harness.calls import ON_KEYS, OTHERS, STRICT
from harness.client import BASE, expect

ROUTES = sorted({(row.method, row.path, row.right) for row in routes.rows()})
APPLIED = "Preference-Applied"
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
    assert answer.headers[APPLIED] == "handling=strict"


def test_every_body_takes_its_fields_and_no_others(api, root):
    bodies = BODIES | OTHER_BODIES
    assert {*bodies, "/blob/set", "/check"} >= {path for verb, path, _ in ROUTES if verb == "POST"}
    for path, body in bodies.items():
        client = root if path.startswith("/admin") else api
        expect_unknown(client.call("POST", path, body | {"colour": 1}, STRICT), "colour")
        answer = client.call("POST", path, body, STRICT)
        assert answer.status in (200, 404, 409), (path, answer)
        assert answer.headers[APPLIED] == "handling=strict"


def test_every_call_of_a_transaction_is_strict(api):
    for path, body in (BODIES | {"/get": {"key": "k"}}).items():
        call = {"call": path} | body
        answer = api.call("POST", "/transaction", {"do": [call | {"colour": 1}]}, STRICT)
        expect_unknown(answer, "colour")
        assert answer.json["call"] == 0
        assert api.call("POST", "/transaction", {"do": [call]}, STRICT).status in (200, 404, 409)


def test_every_call_refuses_an_unknown_parameter(root):
    for method, path, _ in ROUTES:
        if path != "/check":
            target = path + "k" * path.endswith("/") + "?colour=1"
            base = "" if path == "/console" else BASE
            expect_unknown(root.call(method, target, None, STRICT, base), "colour")
    expect(root.call("GET", "/ping?%zz", None, STRICT), 400)
    expect(root.call("GET", "/ping?%zz"), 200)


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
        assert api.call("GET", target + "&consistency=stale", None, STRICT).status in (200, 404)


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
    expect_unknown(api.call("POST", "/batchset", {"items": items}, STRICT), "colour")
    expect_unknown(
        api.call("POST", "/set", {"call": "/set", "key": "k", "value": ""}, STRICT), "call"
    )
    form = field("key", b"k") + BLOB
    headers = STRICT | {
        "Content-Type": "multipart/form-data; boundary=" + END.strip()[2:-2].decode()
    }
    expect(api.call("POST", "/blob/set", form + END, headers), 200)
    expect_unknown(
        api.call("POST", "/blob/set", form + field("colour", b"") + END, headers), "colour"
    )


def test_near_misses_of_new_names_are_refused_only_then(api):
    for path, name, meant in [
        ("/set", "clock", "lock"),
        ("/set", "exist", "exists"),
        ("/bump", "exakt", "exact"),
        ("/atomic/new", "values", "value"),
    ]:
        body = {"key": "k", "value": "1", name: True}
        expect_unknown(api.call("POST", path, body, STRICT), meant)
        assert APPLIED not in expect(api.post(path, body), 200).headers


@pytest.mark.parametrize(
    "header, is_strict",
    [
        ("HANDLING = strict", True),
        ('wait=5, handling="strict"; more=1', True),
        ('note="a, handling=lenient \\", b",handling=strict', True),
        ("handling=lenient, handling=strict", False),
        ("handling=stricter", False),
        ("mishandling=strict", False),
        ('note="a, handling=strict"', False),
        ("wait=5; handling=strict", False),
    ],
)
def test_the_header_is_a_list_of_preferences(api, header, is_strict):
    answer = api.call("GET", "/ping?colour=1", None, {"Prefer": header})
    assert (answer.status, APPLIED in answer.headers) == (400 if is_strict else 200, is_strict)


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
    error = expect(api.call("POST", target, {"key": "k", "value": ""} | more, STRICT), 400).json
    assert error == {"error_type": "BAD_REQUEST", "message": error["message"]} | members
