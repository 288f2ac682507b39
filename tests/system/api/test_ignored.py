"""A request that is not strict learns from "ignored" which of its fields had no effect."""

import pytest

from harness import routes
from harness.calls import STRICT, ignored
from harness.client import expect

PUSH = {"key": "q", "value": "v"}
MISTAKES = [
    ("/queue/new", {"key": "q"}, {"rate_limit": 2, "rate_per": "1m"}),
    ("/queue/new", {"key": "q"}, {"rate_limit": 2}),
    ("/queue/new", {"key": "q"}, {"rate_per": 2, "pause_for": "30"}),
    ("/queue/new", {"key": "q"}, {"max_lenght": 2, "orderByTopic": True, "rate-limti": 1}),
    ("/queue/push", PUSH, {"headers": {"n": 1}, "expiry_delay": -1, "batch": 7, "dealy": 5}),
    ("/queue/push", PUSH, {'uniqu"': "a", "Priority": 1}),
    ("/events", {"topic": "t", "data": 1}, {"headers": []}),
    ("/set", {"key": "k", "value": ""}, {"exist": False}),
    ("/cache/set", {"key": "k", "value": ""}, {"tlt": 5}),
]


@pytest.fixture
def jobs(api):
    expect(api.queue_new("q"), 200)
    return api


def results(client, path, *calls):
    answer = expect(client.post(path, {"do": calls}), 200).json
    assert "ignored" not in answer
    return answer["results"]


@pytest.mark.parametrize("path, body, wrong", MISTAKES)
def test_each_mistake_is_listed_with_its_call(jobs, path, body, wrong):
    bodies, wanted = [body, body | wrong, body], [[], sorted(wrong), []]
    assert [ignored(expect(jobs.post(path, one), 200).json) for one in bodies] == wanted
    together = results(jobs, "/transaction", *({"call": path} | one for one in bodies))
    assert [ignored(result) for result in together] == wanted
    apart = results(jobs, "/pipeline", *({"call": path, "body": one} for one in bodies))
    assert [ignored(result["body"]) for result in apart] == wanted
    assert "ignored" not in expect(jobs.call("POST", path, body | wrong, STRICT), 400).json


def test_the_reason_names_the_mistake_also_in_a_replay(jobs):
    body = {"key": "q", "max_lenght": 1, "pause_for": "1m"}
    for _ in range(2):
        assert jobs.call("POST", "/queue/new", body, {"Idempotency-Key": "k"}).json["ignored"] == [
            {"field": "max_lenght", "reason": "unknown name; did you mean 'max_length'?"},
            {
                "field": "pause_for",
                "reason": "'pause_for' must be a number of seconds, from 0 to 31 days",
            },
        ]


def test_a_field_of_the_body_in_the_query(jobs):
    held = {"lock": "l", "fence": expect(jobs.acquire("l", ttl=600), 200).json["fence"]}
    target = "/queue/push?key=q&delay=60&trace=1&priority=2"
    [piped] = results(jobs, "/pipeline", {"call": target, "body": PUSH})
    for answer in piped["body"], jobs.post(target, PUSH).json, jobs.post(target, PUSH | held).json:
        assert ignored(answer) == ["delay", "priority"]
    assert "ignored" not in expect(jobs.post(target, PUSH | {"delay": 1, "priority": 1}), 200).json


def test_own_fields_empty_fields_and_errors_get_no_list(jobs):
    own = {"colour": 1, "values": 2, "headers": None, "batch": "", "expiry_delay": 0}
    for answer in (
        jobs.post("/queue/push", PUSH | own),
        jobs.post("/events", {"topic": "t", "data": {"haeders": 1}, "date": "today"}),
        jobs.post("/set", {"key": "k", "value": "", "exists": False, "all": 1}),
        jobs.get_path("/iterate/prefix", t=1700000000),
    ):
        assert "ignored" not in expect(answer, 200).json
    assert "ignored" not in expect(jobs.push("absent", "v", dealy=1), 404).json


def test_writes_with_conditions_or_consumer_groups_list_each_field_once(api):
    held = {"lock": "l", "fence": api.post("/lock/acquire", {"key": "l", "ttl": 600}).json["fence"]}
    assert ignored(api.queue_new("q", topics=["t"], pause_for=-1).json) == ["pause_for"]
    assert ignored(api.push("q", "v", batch=7, dealy=1, **held).json) == ["batch", "dealy"]
    event = {"topic": "t", "data": 1, "headers": 7}
    assert ignored(api.post("/events", event).json) == ["headers"]
    assert ignored(*results(api, "/transaction", {"call": "/events"} | event | held)) == ["headers"]


def test_a_removal_and_a_pop_that_waits(jobs):
    removal = {"key": "q", "jobs": [jobs.push("q", "v").json["job"]], "completed": "yes"}
    assert ignored(jobs.post("/queue/remove", removal).json) == ["completed"]
    expect(jobs.push("q", "v", delay=0.1), 200)
    assert ignored(jobs.pop("q", wait=30, consumer=7, laese=5).json) == ["consumer", "laese"]


@pytest.mark.parametrize("size", [1, 100_000, 1_500_000])
def test_values_of_any_size_stay_whole(jobs, size):
    value = '"' * size
    expect(jobs.push("q", value), 200)
    peek = "/queue/peek?key=q&consistnecy=stale"
    [piped] = results(jobs, "/pipeline", {"call": peek})
    for answer in jobs.call("GET", peek).json, piped["body"]:
        assert (answer["value"], ignored(answer)) == (value, ["consistnecy"])
    expect(jobs.push("q", value), 200)
    pop = {"call": "/queue/pop", "key": "q", "wiat": 0}
    for answer in results(jobs, "/transaction", pop, pop):
        assert (answer["value"], ignored(answer)) == (value, ["wiat"])


def test_wait_and_raw_where_they_have_no_effect(api):
    expect(api.cache_set("k", "v"), 200)
    [piped] = results(api, "/pipeline", {"call": "/cache/get?key=k&wait=1&raw=true"})
    for answer in (
        piped["body"],
        api.get_path("/cache/get", key="k", wait="1m", raw=1).json,
        *results(api, "/transaction", {"call": "/cache/get", "key": "k", "wait": 1, "raw": True}),
    ):
        assert (answer["data"], ignored(answer)) == ("v", ["raw", "wait"])


def test_every_list_reports_a_swap_in_each_parameter(root):
    for row in routes.rows():
        if "limit" in row.names("parameters"):
            for name in row.names("parameters") | row.names("other_names"):
                wrong = name[1] + name[0] + name[2:]
                assert ignored(expect(root.get_path(row.path, **{wrong: 1}), 200).json) == [wrong]


def test_bytes_are_never_changed(api):
    wrong = "consistnecy=stale"
    for content in b"{}", b"":
        expect(api.set("k", content.decode()), 200)
        expect(api.call("PUT", "/blobs/k", content), 200)
        for target in f"/get?key=k&raw=true&{wrong}", f"/blobs/k?{wrong}":
            assert expect(api.call("GET", target), 200).body == content
            assert api.call("HEAD", target).headers["Content-Length"] == str(len(content))


def test_digests_that_are_not_checked(api):
    for name, value in ("Content-Digest", "sha-512=:AAAA:"), ("Trailer", "Content-MD5"):
        assert ignored(api.call("PUT", "/blobs/k", b"x", {name: value}).json) == [name]


def test_the_operators_calls(root):
    body = {"key_name": "n", "hash": "xyz", "value_bytes": 1, "bytes" * 999: 1}
    created = root.post("/admin/api/create?subscribers=1", body).json
    assert ignored(created) == ["...", "hash", "subscribers", "value_bytes"]
    assert ignored(root.get_path("/admin/api/list", hashes=1).json) == ["hashes"]
    assert ignored(root.get_path("/readyz", role="Leader").json) == ["role"]


def test_misspellings_are_bounded_and_displace_no_known_field(jobs):
    many = {f"unique{letter}": 1 for letter in "abcdefghijklmnopqrstuvwxyz"}
    assert ignored(jobs.push("q", "v", batch=7, **many).json) == ["batch", *list(many)[:16]]
    items = [{"key": str(number), "value": "", "encdoing": "base64"} for number in range(100)]
    assert ignored(jobs.post("/batchset", {"items": items}).json) == ["encdoing"]
