"""Streams of events over HTTP/2, by a client that takes what it likes and says what it likes."""

import signal
import time

from harness.certificates import Authority
from harness.http2 import END_HEADERS, END_STREAM, HEADERS, block, connect, frame, window_update
from harness.subscriber import subscription
from harness.wait import until

INITIAL_WINDOW_SIZE = 4
GOODBYE_SECONDS = 2  # of a gateway that is to end, for clients that take nothing


def subscribe(node, token, window):
    """A connection whose stream 1 is a subscription that may be sent so many bytes."""
    connection = connect(node, INITIAL_WINDOW_SIZE.to_bytes(2, "big") + window.to_bytes(4, "big"))
    headers = block("GET", subscription("stream", "t"), token)
    connection.sendall(
        window_update(0, 1 << 28) + frame(HEADERS, END_STREAM | END_HEADERS, 1, headers)
    )
    received = b""
    while b"id: " not in received:
        received += connection.recv(65536)
    return connection


def test_a_window_that_opens_as_the_stream_is_cut_off_is_harmless(make_cluster, tmp_path):
    """What the client still says then is read, and must not have h2o send what is gone. (With
    AddressSanitizer it would be seen for certain.)"""
    tls = Authority(tmp_path / "ca").sign()
    cluster = make_cluster(
        tls=tls, gateway={"processes": 1}, sessions={"sendBuffer": "64KiB"}
    ).start()
    node, token = cluster.nodes[0], cluster.create_key("tenant")
    connection = subscribe(node, token, 1000)
    client = node.client(token)
    for _ in range(2):
        assert client.publish("t", "x" * 900_000).status == 200
    client.close()
    until(lambda: node.log.find("subscribers_too_slow"), "it is too slow", 15)
    gateway, position = node.signal_worker("gateway", signal.SIGTERM)
    # So much that some of it is always unread, of which little opens the stream's window.
    openings = (window_update(0, 1) * 99 + window_update(1, 1)) * 20
    end = time.monotonic() + GOODBYE_SECONDS + 5
    connection.settimeout(1)
    try:
        while time.monotonic() < end:
            connection.sendall(openings)
    except OSError:
        pass
    connection.close()
    assert gateway.wait_gone(15)
    found = until(lambda: node.log.find("child_exited", position), "it has ended", 10)
    assert [line.fields["status"] for line in found if line.fields["child"] == "gateway0"] == ["0"]
