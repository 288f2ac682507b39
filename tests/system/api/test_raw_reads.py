"""raw=true: a read whose body is the value, and whose other fields are headers."""

import base64
import random
import subprocess
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

import pytest

from harness.certificates import Authority
from harness.client import BASE, Answer, Client, expect
from harness.raw import Raw, request
from harness.settings import PATIENT

NOISE = random.Random(1).randbytes(4 << 20)
VALUES = [b"", '<html>"ü"\n'.encode(), NOISE[:50_000], NOISE[: (1 << 20) + 1], NOISE]
each_store = pytest.mark.parametrize("store", ["", "/cache"])


def write(client: Client, store: str, value: bytes, **fields: object) -> int:
    body = {"key": "k", "value": base64.b64encode(value).decode(), "encoding": "base64"}
    return expect(client.post(f"{store}/set", body | fields), 200).index


def read(client: Client, store: str, method: str = "GET") -> Answer:
    answer = expect(client.call(method, f"{store}/get?key=k&raw=true"), 200)
    assert answer.headers["Content-Type"] == "application/octet-stream"
    assert answer.headers["X-Content-Type-Options"] == "nosniff"
    return answer


@each_store
@pytest.mark.parametrize("value", VALUES, ids=len)
def test_the_body_is_the_value(api: Client, store: str, value: bytes) -> None:
    write(api, store, value)
    assert read(api, store, "HEAD").headers["Content-Length"] == str(len(value))
    assert read(api, store).body == value


def test_headers_have_the_other_fields(api: Client) -> None:
    index = write(api, "", b"v")
    assert read(api, "").headers["Insi-Index"] == str(index)
    for evict, shown in (False, None), (True, "true"):
        write(api, "/cache", b"v", ttl=30_000_000.5, evict=evict)
        headers = read(api, "/cache").headers
        assert api.cache_get("k").json["ttl"] <= float(headers["Insi-TTL"]) <= 30_000_001
        assert headers["Insi-Evict"] == shown


@each_store
def test_a_missing_key_gets_json_or_is_waited_for(api: Client, shared, store: str) -> None:
    missing = expect(api.get_path(f"{store}/get", key="k", raw="true"), 404, "NOT_FOUND")
    assert missing.headers["Content-Type"] == "application/json"
    with Raw(shared.http_port) as waiter:
        after = "" if store else f"&after={missing.index}"
        waiter.send(request("GET", f"{store}/get?key=k&raw=true&wait=60{after}", api.token))
        write(api, store, b"\xff")
        assert expect(waiter.answer(), 200).body == b"\xff"


@each_store
def test_raw_is_true_or_false_and_a_pipeline_returns_json(api: Client, store: str) -> None:
    write(api, store, b"v")
    path = f"{store}/get"
    for call in (
        ("GET", f"{path}?key=k&raw=1", None),
        ("POST", "/transaction", {"do": [{"call": path, "key": "k", "raw": True}]}),
    ):
        refusal = api.call(*call).body
        assert b"BAD_REQUEST" in refusal and b"'raw'" in refusal
    assert api.call("GET", f"{path}?key=k&raw=false").data == "v"
    assert b'"data":"v"' in api.post("/pipeline", {"do": [{"call": f"{path}?key=k&raw=true"}]}).body


@pytest.mark.extra
def test_a_large_value_is_that_of_one_write(make_cluster) -> None:
    node = make_cluster(limits=PATIENT | {"maxValue": "8MiB"}).start().nodes[0]
    values = [bytes([number]) * (8 << 20) for number in range(6)]
    with closing(node.root()) as writer, closing(node.root()) as reader:
        first, seen = write(writer, "", values[0]), set()
        with ThreadPoolExecutor() as pool:
            others = pool.submit(lambda: [write(writer, "", value) for value in values[1:]])
            while not seen or not others.done():
                answer = read(reader, "")
                seen.add((values.index(answer.body), int(answer.headers["Insi-Index"])))
    assert seen <= set(enumerate([first, *others.result()]))


@pytest.mark.extra
def test_over_http2(make_cluster, tmp_path: Path) -> None:
    tls = Authority(tmp_path / "ca").sign()
    node = make_cluster(tls=tls).start().nodes[0]
    with closing(node.root()) as client:
        curl = ["curl", "-s", "--http2", "--cacert", tls["ca"], "-w", "%{http_version}"]
        curl += ["-H", f"Authorization: Bearer {client.token}"]
        curl.append(f"https://localhost:{node.http_port}{BASE}/get?key=k&raw=true")
        for value in VALUES:
            write(client, "", value)
            assert subprocess.check_output(curl, timeout=30) == value + b"2"
