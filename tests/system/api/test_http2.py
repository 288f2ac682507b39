"""HTTP/2: the trouble of one stream stays with that stream, and a connection has bounds."""

import itertools
import json
import signal
import struct
from contextlib import closing, suppress

import pytest

from harness import binaries, http2, metrics, processes
from harness.certificates import Authority
from harness.client import BASE, expect
from harness.cluster import Cluster
from harness.http2 import (
    CONTINUATION,
    DATA,
    END_HEADERS,
    END_STREAM,
    GOAWAY,
    HEADERS,
    PING,
    RST_STREAM,
    frame,
    text,
    window_update,
)
from harness.wait import until

NO_ERROR, PROTOCOL_ERROR, CANCEL, ENHANCE_YOUR_CALM = 0, 1, 8, 11
RESETS_BURST = 1000
LAST = END_HEADERS | END_STREAM


def fields(*pairs):
    return b"".join(b"\0" + text(name) + text(value) for name, value in pairs)


def reset(stream):
    return frame(RST_STREAM, 0, stream, CANCEL.to_bytes(4, "big"))


def head_frames(stream, block, flags=END_STREAM):
    parts = [block[at : at + http2.FRAME_BYTES] for at in range(0, len(block), http2.FRAME_BYTES)]
    frames = b""
    for number, part in enumerate(parts):
        ends = END_HEADERS if number == len(parts) - 1 else 0
        frames += frame(
            CONTINUATION if number else HEADERS, ends | flags * (not number), stream, part
        )
    return frames


class Peer:
    """A connection as a proxy has it. Stream 1 is a bystander that subscribes to events."""

    def __init__(self, node, token, window=1 << 20, connection_window=1 << 28):
        self.node, self.token, self.seen = node, token, []
        self.socket = http2.connect(node, struct.pack(">HI", http2.INITIAL_WINDOW_SIZE, window))
        self.socket.settimeout(30)
        self.request(1, "GET", "/events/stream?topic=bystander")
        self.send(window_update(0, connection_window), window_update(1, 1 << 20))
        self.wait(DATA, 1)

    def close(self):
        self.socket.close()

    def send(self, *frames):
        self.socket.sendall(b"".join(frames))

    def head(self, stream, method, path, flags=END_STREAM, more=b"", token=None):
        return head_frames(stream, http2.block(method, path, token or self.token) + more, flags)

    def request(self, *arguments, **options):
        self.send(self.head(*arguments, **options))

    def wait(self, kind, stream):
        """Takes the payload of the first such frame, and keeps the other frames."""
        for at, (found, _, number, _) in enumerate(self.seen):
            if (found, number) == (kind, stream):
                return self.seen.pop(at)[3]
        while True:
            found, _, number, payload = received = http2.next_frame(self.socket)
            if (found, number) == (kind, stream):
                return payload
            self.seen.append(received)

    def answer(self, stream):
        return json.loads(self.wait(DATA, stream))

    def reset_code(self, stream):
        return int.from_bytes(self.wait(RST_STREAM, stream), "big")

    def go_away(self):
        """The last stream, and the code."""
        return struct.unpack(">II", self.wait(GOAWAY, 0)[:8])

    def catch_up(self):
        """Returns when the gateway has seen all frames so far."""
        self.send(frame(PING, 0, 0, bytes(8)))
        self.wait(PING, 0)

    def expect_bystander(self):
        with closing(self.node.client(self.token)) as client:
            expect(client.publish("bystander", "still here"), 200)
        while b"still here" not in self.wait(DATA, 1):
            pass

    def expect_unharmed(self):
        self.expect_bystander()
        assert GOAWAY not in [kind for kind, _, _, _ in self.seen]

    def expect_closed(self):
        with suppress(ConnectionError):
            while self.socket.recv(65536):
                pass


@pytest.fixture(scope="module")
def secure_cluster(tmp_path_factory):
    tls = Authority(tmp_path_factory.mktemp("http2") / "ca").sign()
    cluster = Cluster(1, tls=tls, gateway={"processes": 1}, sessions={"sendBuffer": "64KiB"})
    yield cluster.start()
    problems = cluster.finish(False, "http2")
    assert not problems, "\n".join(problems)


@pytest.fixture
def peer(secure_cluster, request):
    token = secure_cluster.create_key(request.node.name[:100])
    with closing(Peer(secure_cluster.nodes[0], token)) as connected:
        yield connected


@pytest.fixture
def client(peer):
    with closing(peer.node.client(peer.token)) as connected:
        yield connected


def gateway_mib(node):
    return processes.anonymous_mib(node.worker("gateway").pid)


# ---- clients

PAGE = """
window.seen = {};
(async () => {
  const call = (path, init) => fetch(base + path, {...init, headers: {Authorization: token}});
  const events = new EventSource(base + '/events/stream?topic=t&token=' + token);
  events.onmessage = message => { seen.event = message.data; };
  await new Promise(resolve => { events.onopen = resolve; });
  const body = 'blob'.repeat(1 << 20);
  seen.refused = (await fetch(base + '/blobs/k', {method: 'PUT', body})).status;
  await call('/blobs/k', {method: 'PUT', body});
  seen.same = await (await call('/blobs/k')).text() === body;
  await call('/events', {method: 'POST', body: '{"topic":"t","data":"hello"}'});
  seen.protocol = performance.getEntriesByType('resource').pop().nextHopProtocol;
})();
"""


def test_chromium_moves_blobs_beside_a_stream(peer, chromium):
    page = chromium.open(f"https://localhost:{peer.node.http_port}/healthz")
    page.run(f"const base = '{BASE}', token = '{peer.token}';" + PAGE)
    seen = page.wait("seen.event && seen.protocol && seen", "the page is done", 60)
    assert "hello" in seen.pop("event")
    assert seen == {"refused": 401, "same": True, "protocol": "h2"}


# ---- one stream


def length(value):
    return fields(("content-length", value))


def data(payload, flags=END_STREAM):
    return frame(DATA, flags, 3, payload)


def trailers(name, flags=LAST):
    return data(b"new", 0) + frame(HEADERS, flags, 3, fields((name, "1")))


# More fields, the frames after the head, and the words of the 400. Without words it is a reset.
MALFORMED = {
    "no body": (length("5"), b"", "shorter"),
    "empty body": (length("5"), data(b""), "shorter"),
    "short body": (length("5"), data(b"new"), "shorter"),
    "short body, trailers": (length("5"), trailers("sum"), "shorter"),
    "long body": (length("3"), data(b"new", 0) + data(b"er"), "longer"),
    "body instead of none": (length("0"), data(b"new"), "longer"),
    "two lengths": (length("5") + length("3"), data(b"new"), None),
    "length is text": (length("+3"), data(b"new"), None),
    "length is empty": (length(""), b"", None),
    "trailers do not end": (b"", trailers("sum", END_HEADERS) + data(b""), None),
    "pseudo-header in trailers": (b"", trailers(":path"), None),
    "late pseudo-header": (fields((":path", "/")), data(b"new"), None),
    "capital letter": (fields(("Big", "1")), data(b"new"), None),
    "empty name": (fields(("", "1")), data(b"new"), None),
    "chunked": (fields(("transfer-encoding", "chunked")), data(b"0\r\n\r\n"), None),
    "line break": (fields(("note", "a\r\nb")), data(b"new"), "control character"),
    "many headers": (fields(*[("a", "b")] * 100), data(b"new"), "100 headers"),
    "long header": (fields(("note", "x" * 60_000)), data(b"new"), "too long"),
}


@pytest.mark.parametrize("name", MALFORMED)
def test_a_malformed_put_changes_no_blob_and_loses_only_its_stream(peer, client, name):
    more, body, words = MALFORMED[name]
    expect(client.blob("PUT", "k", b"precious"), 200)
    peer.send(peer.head(3, "PUT", "/blobs/k", 0 if body else END_STREAM, more), body)
    if words is None:
        assert peer.reset_code(3) == PROTOCOL_ERROR
    else:
        answer = peer.answer(3)
        assert answer["error_type"] == "BAD_REQUEST" and words in answer["message"]
    peer.expect_unharmed()
    assert client.blob("GET", "k").body == b"precious"


@pytest.mark.parametrize("error", [-1, 1])
def test_a_write_with_a_wrong_length_is_not_applied(peer, client, error):
    body = b'{"key":"k","value":"v"}'
    peer.send(peer.head(3, "POST", "/set", 0, length(str(len(body) + error))), data(body))
    assert peer.reset_code(3) == PROTOCOL_ERROR
    peer.expect_unharmed()
    expect(client.get("k"), 404)


def test_frames_that_cross_a_refusal_are_ignored(peer):
    peer.send(peer.head(3, "PUT", "/blobs/k", 0, token="unknown"), data(b"abc", 0))
    assert peer.answer(3)["error_type"] == "AUTHENTICATION_FAILED"
    assert peer.reset_code(3) == NO_ERROR
    peer.send(trailers("sum"))
    peer.catch_up()
    peer.expect_unharmed()


def test_a_body_far_beyond_the_limit_is_refused_before_its_end(peer):
    peer.send(peer.head(3, "POST", "/set", 0, length(str(10**12)), token="none"), data(b" ", 0))
    assert peer.answer(3)["error_type"] == "PAYLOAD_TOO_LARGE"
    assert peer.reset_code(3) == NO_ERROR
    peer.expect_unharmed()


def test_a_body_without_length_is_not_dropped_for_ever(make_cluster, tmp_path):
    limits = {"maxBody": "64KiB", "maxValue": "1KiB"}
    cluster = make_cluster(tls=Authority(tmp_path / "ca").sign(), limits=limits).start()
    with closing(Peer(cluster.nodes[0], cluster.create_key("tenant"))) as peer:
        peer.send(peer.head(3, "POST", "/set", 0), *[data(bytes(16384), 0)] * 17)
        assert peer.answer(3)["error_type"] == "PAYLOAD_TOO_LARGE"
        assert peer.reset_code(3) == NO_ERROR
        peer.expect_unharmed()


def test_a_client_that_expects_100_gets_that_or_its_refusal(peer):
    expects = fields(("expect", "100-continue"))
    peer.send(peer.head(3, "POST", "/set", 0, expects))
    assert peer.wait(HEADERS, 3)
    peer.send(data(b'{"key":"k","value":"v"}'))
    assert "index" in peer.answer(3)
    peer.send(peer.head(5, "POST", "/set", 0, expects + length(str(17 << 20))))
    assert peer.answer(5)["error_type"] == "PAYLOAD_TOO_LARGE"


def test_padding_trailers_and_cookies_are_accepted(peer, client):
    padded = frame(DATA, 8, 3, b"\xff" + b'{"key":"k","value":"v"}' + bytes(255))
    cookies = fields(*[("cookie", f"c{n}=1") for n in range(150)])
    sums = fields(("sum", "x" * 20_000))
    peer.send(peer.head(3, "POST", "/set", 0, cookies), padded, head_frames(3, sums))
    assert "index" in peer.answer(3)
    assert client.get("k").data == "v"


def test_a_pop_whose_stream_is_reset_takes_no_item(peer, client):
    expect(client.queue_new("q"), 200)
    peer.send(peer.head(3, "POST", "/queue/pop", 0), data(b'{"key":"q","wait":30,"lease":60}'))
    peer.catch_up()
    peer.send(reset(3))
    peer.catch_up()
    expect(client.push("q", "job"), 200)
    assert b"job" in expect(client.pop("q", wait=20, lease=0), 200).body


@pytest.mark.extra
@pytest.mark.slow
def test_streams_that_stall_end_alone(secure_cluster, peer, client):
    """A body, an upload, and a subscriber that takes nothing and whose key is then deleted."""
    other = secure_cluster.create_key("stalls")
    peer.send(peer.head(3, "POST", "/set", 0, token="none"), data(b'{"key"', 0))
    peer.request(5, "PUT", "/blobs/k", 0)
    peer.request(7, "GET", "/events/stream?topic=t", token=other)
    peer.wait(DATA, 7)
    with closing(peer.node.client(other)) as publisher, closing(peer.node.root()) as root:
        for _ in range(2):
            expect(publisher.publish("t", "x" * 900_000), 200)
        expect(root.delete_key(other), 200)
    with closing(Peer(peer.node, peer.token)) as blocked:
        blocked.send(frame(HEADERS, END_STREAM, 3, fields((":method", "GET"))))
        blocked.expect_closed()  # no other frame may follow half a head
    for stream in (3, 5):
        assert "too slowly" in peer.answer(stream)["message"]
        assert peer.reset_code(stream) == NO_ERROR
    peer.socket.settimeout(60)
    assert peer.reset_code(7) == CANCEL
    peer.expect_unharmed()
    assert client.blob("GET", "k").status == 404


def expect_too_slow(peer, client, keep_busy):
    """Subscribes on stream 3, and takes no more than the windows allow."""
    peer.request(3, "GET", "/events/stream?topic=t")
    peer.wait(DATA, 3)
    with closing(peer.node.root()) as root:

        def closed():
            keep_busy()
            return metrics.read(root).get("subscribers_closed_slow_total")

        before = closed()
        for _ in range(3):
            expect(client.publish("t", "x" * 900_000), 200)
        until(lambda: closed() > before, "it is too slow", 30, 0.05)


def test_a_subscriber_is_too_slow_although_its_connection_is_busy(peer, client):
    expect_too_slow(peer, client, peer.expect_unharmed)


def test_pings_do_not_hide_a_subscriber_whose_connection_window_is_closed(peer, client):
    with closing(Peer(peer.node, peer.token, window=1 << 28, connection_window=1)) as closed:
        expect_too_slow(closed, client, closed.catch_up)


@pytest.mark.long
def test_an_answer_that_is_not_taken_loses_its_stream(peer):
    with closing(Peer(peer.node, peer.token, window=0)) as closed:
        closed.socket.settimeout(90)
        closed.request(3, "GET", "/ping")
        assert closed.reset_code(3) == CANCEL
        closed.expect_unharmed()


def test_a_node_that_stops_answers_its_open_requests(make_cluster, tmp_path):
    cluster = make_cluster(tls=Authority(tmp_path / "ca").sign(), gateway={"processes": 1}).start()
    node = cluster.nodes[0]
    with closing(Peer(node, cluster.create_key("tenant"))) as peer:
        peer.send(peer.head(3, "POST", "/set", 0), data(b'{"key":"k",', 0))
        peer.request(5, "PUT", "/blobs/k", 0)
        peer.catch_up()
        node.process.send_signal(signal.SIGTERM)
        assert peer.go_away() == (2**31 - 1, NO_ERROR)
        assert peer.go_away() == (5, NO_ERROR)
        peer.send(data(b'"value":"v"}'), frame(DATA, END_STREAM, 5, b"blob"))
        assert "index" in peer.answer(3) and "index" in peer.answer(5)
        peer.expect_closed()
    assert node.wait_exit() == 0
    assert node.log.lacks("connections_dropped")


# ---- the bounds of a connection


@pytest.mark.parametrize("kind", ["own", "provoked", "malformed"])
def test_too_many_resets_end_new_streams_but_not_open_ones(peer, client, kind):
    """The write after each batch must be applied if, and only if, the GOAWAY includes it."""
    endings = {
        "own": reset,
        "provoked": lambda stream: window_update(stream, 2**31 - 1),
        "malformed": lambda stream: frame(HEADERS, END_HEADERS, stream, fields(("a", "b"))),
    }
    streams, writes = iter(range(3, 1 << 20, 2)), []
    while GOAWAY not in [found for found, _, _, _ in peer.seen]:
        batch = [next(streams) for _ in range(40)]
        writes.append(next(streams))
        peer.send(
            *(peer.head(stream, "POST", "/set", 0) + endings[kind](stream) for stream in batch),
            peer.head(writes[-1], "POST", "/set", 0),
            frame(DATA, END_STREAM, writes[-1], b'{"key":"%d","value":"v"}' % writes[-1]),
        )
        peer.catch_up()
    last, code = peer.go_away()
    assert last > 2 * RESETS_BURST and (kind == "own" or code == ENHANCE_YOUR_CALM)
    included = [stream for stream in writes if stream <= last]
    assert all("index" in peer.answer(stream) for stream in included)
    peer.request(next(streams), "PUT", "/blobs/k")
    peer.catch_up()
    peer.expect_bystander()
    assert sorted(int(key) for key in client.iterate(limit=1000).data) == included
    assert client.blob("GET", "k").status == 404


def test_the_stream_after_the_hundredth_is_refused(peer):
    peer.send(*(peer.head(stream, "POST", "/set", 0) for stream in range(3, 203, 2)))
    assert peer.reset_code(201) == 7  # REFUSED_STREAM
    peer.expect_unharmed()


def test_endless_continuations_end_the_connection(peer, client):
    peer.send(frame(HEADERS, END_STREAM, 3, b""), frame(CONTINUATION, 0, 3) * 17)
    peer.socket.settimeout(8)  # sooner than a head that stalls
    peer.expect_closed()
    expect(client.ping(), 200)


def test_headers_that_hpack_repeats_take_little_memory(peer):
    """Each head would be 60 MB. The client takes no answer, so all requests stay."""
    repeated = b"\x40" + text("big") + text("x" * 4000) + b"\xbe" * 15_000
    before = gateway_mib(peer.node)
    with closing(Peer(peer.node, peer.token, window=0)) as closed:
        for stream in range(3, 201, 2):
            closed.request(stream, "GET", "/ping", more=repeated)
        closed.wait(HEADERS, 199)
        assert binaries.sanitized() or gateway_mib(peer.node) - before < 8
        closed.send(window_update(199, 1000))
        assert "too long" in closed.answer(199)["message"]
        closed.expect_unharmed()


@pytest.mark.parametrize("kind", ["pings", "requests"])
def test_a_client_that_does_not_read_is_not_read_either(peer, client, kind):
    before, streams = gateway_mib(peer.node), iter(range(3, 1 << 30, 2))
    # Such a request is answered at once and without DATA, so its stream is free for the next one.
    block = http2.block("HEAD", "/ping", peer.token, {"note": "\n" * 100})
    no_table = frame(http2.SETTINGS, 0, 0, struct.pack(">HI", 1, 0))  # for longer answers
    frames = {
        "pings": lambda: frame(PING, 0, 0, bytes(8)) * 10,
        "requests": lambda: frame(HEADERS, LAST, next(streams), block),
    }
    peer.send(no_table)
    peer.socket.settimeout(1)
    with pytest.raises(TimeoutError):
        for _ in range(10_000):  # far more than the kernel buffers
            peer.send(*(frames[kind]() for _ in range(50)))
    assert binaries.sanitized() or gateway_mib(peer.node) - before < 32
    expect(client.ping(), 200)


@pytest.mark.sanitized
def test_a_stream_may_be_reset_while_its_calls_start(peer, client):
    """The calls take hundreds of steps, and the reset follows the first one."""
    expect(client.batchset([(f"k{n}", "") for n in range(1000)]), 200)
    reads = [{"call": "/iterate/prefix?limit=1000"}] * 400
    for count, stream in enumerate(range(3, 13, 2), 1):
        body = {"do": [{"call": "/bump", "body": {"key": "n", "value": 1}}, *reads]}
        data = frame(DATA, END_STREAM, stream, json.dumps(body).encode())
        peer.send(peer.head(stream, "POST", "/pipeline", flags=0), data)
        until(lambda n=count: client.get("n").json.get("data") == str(n), "it has begun", pause=0)
        peer.send(reset(stream))
        peer.catch_up()
    assert {answer.status for answer in client.pipeline(*reads[:20])} == {200}
    peer.expect_unharmed()


@pytest.mark.extra
def test_unread_responses_have_a_bound_that_spares_other_scopes(make_cluster, tmp_path):
    tls = Authority(tmp_path / "ca").sign()
    cluster = make_cluster(tls=tls, gateway={"processes": 1}, limits={"maxValue": "4MiB"}).start()
    node, value, streams = cluster.nodes[0], "x" * 4_000_000, itertools.count(3, 2)
    read = {"do": [{"call": "/get", "key": "k"}] * 3}

    def leave_unread(method, path, body=None):
        stream = next(streams)
        data = frame(DATA, END_STREAM, stream, json.dumps(body).encode() if body else b"")
        peer.send(peer.head(stream, method, path, flags=0), data)
        peer.wait(HEADERS, stream)

    with closing(cluster.tenant("busy")) as busy, closing(cluster.tenant("quiet")) as quiet:
        for client in busy, quiet:
            expect(client.set("k", value), 200)
            expect(client.queue_new("q"), 200)
            expect(client.push("q", value), 200)
        with closing(Peer(node, busy.token, window=0)) as peer:
            for _ in range(20):
                leave_unread("POST", "/pipeline", {"do": [{"call": "/get?key=k"}] * 3})
                leave_unread("POST", "/batchget", {"keys": ["k"] * 2})
                leave_unread("GET", "/iterate/prefix?values=true")
                leave_unread("GET", "/get?key=k")
            assert binaries.sanitized() or gateway_mib(node) < 200
            for answer in busy.get("k"), busy.queue_items("q"), busy.iterate(values="true"):
                assert "responses" in expect(answer, 429, "RATE_LIMITED").json["message"]
            write = {"call": "/set", "body": {"key": "small", "value": "1"}}
            answers = busy.pipeline(write, {"call": "/batchget", "body": {"keys": ["k"]}})
            assert [answer.status for answer in answers] == [200, 429]
            expect(busy.post("/transaction", read), 200)

            for _ in range(2):
                leave_unread("POST", "/transaction", read)
            expect(busy.post("/transaction", read), 429)
            expect(busy.post("/pipeline", {"do": [write]}), 429)
            expect(busy.pop("q"), 429)
            expect(busy.set("small", "2"), 200)
            expect(busy.get("small"), 200)

            assert {one.data for one in quiet.pipeline(*[{"call": "/get?key=k"}] * 4)} == {value}
            expect(quiet.pop("q"), 200)
        until(lambda: busy.get("k").status == 200, "the memory is free again")
        assert expect(busy.pop("q"), 200).json["value"] == value


@pytest.mark.long
def test_pops_that_waited_cannot_exceed_the_bound_of_unread_responses(make_cluster, tmp_path):
    cluster = make_cluster(tls=Authority(tmp_path / "ca").sign(), gateway={"processes": 1}).start()
    streams = range(3, 163, 2)
    with (
        closing(cluster.tenant("busy")) as client,
        closing(Peer(cluster.nodes[0], client.token, window=0)) as peer,
    ):
        expect(client.queue_new("q"), 200)
        for stream in streams:
            data = frame(DATA, END_STREAM, stream, b'{"key":"q","wait":60,"lease":600}')
            peer.send(peer.head(stream, "POST", "/queue/pop", flags=0), data)
            peer.catch_up()
        for stream in streams:
            expect(client.push("q", "\1" * (1 << 20)), 200)  # 6 MiB as JSON
            peer.wait(HEADERS, stream)
        peer.send(window_update(streams[-1], 1000))
        assert peer.answer(streams[-1])["error_type"] == "QUEUE_EMPTY"
        assert client.queue_length("q").json["length"] > len(streams) / 2


@pytest.mark.long
def test_the_bound_of_unread_responses_drops_no_popped_item(make_cluster, tmp_path):
    limits = {"requestTimeout": "30s"}  # the last pop waits while 480 MiB of JSON are written
    tls = Authority(tmp_path / "ca").sign()
    cluster = make_cluster(tls=tls, gateway={"processes": 1}, limits=limits)
    cluster.start()
    node, streams = cluster.nodes[0], range(3, 163, 2)
    with (
        closing(cluster.tenant("busy")) as client,
        closing(Peer(node, client.token, window=0)) as peer,
    ):
        expect(client.queue_new("q"), 200)
        for _ in streams:
            expect(client.push("q", "\1" * (1 << 20)), 200)
        node.signal_worker("cacheq", signal.SIGSTOP)  # so that all pops are admitted
        for stream in streams:
            data = frame(DATA, END_STREAM, stream, b'{"key":"q"}')
            peer.send(peer.head(stream, "POST", "/queue/pop", flags=0), data)
            peer.catch_up()
        node.signal_worker("cacheq", signal.SIGCONT)
        for stream in streams:
            peer.send(window_update(stream, 100))
            assert b'"value"' in peer.wait(DATA, stream)
