"""HTTP/2 frame by frame, for what ordinary clients cannot be made to send."""

import json
import socket
import ssl
import struct

from .client import BASE
from .wait import WAIT_SECONDS

DATA, HEADERS, RST_STREAM, SETTINGS, WINDOW_UPDATE = 0, 1, 3, 4, 8
PING, GOAWAY, CONTINUATION = 6, 7, 9
END_STREAM, END_HEADERS, ACK = 1, 4, 1
INITIAL_WINDOW_SIZE = 4
DEFAULT_WINDOW, FRAME_BYTES = 65535, 16384


def frame(kind, flags, stream, payload=b""):
    return (
        len(payload).to_bytes(3, "big") + bytes([kind, flags]) + stream.to_bytes(4, "big") + payload
    )


def window_update(stream, size):
    return frame(WINDOW_UPDATE, 0, stream, size.to_bytes(4, "big"))


def text(value):
    """A string of HPACK, not compressed (RFC 7541, 5.2)."""
    octets, size = value.encode(), b""
    rest = len(octets) - 127
    if rest < 0:
        return bytes([len(octets)]) + octets
    while rest >= 128:
        size += bytes([rest % 128 + 128])
        rest //= 128
    return b"\x7f" + size + bytes([rest]) + octets


def block(method, path, token, more=None):
    """The payload of a request's HEADERS."""
    headers = {
        ":method": method,
        ":scheme": "https",
        ":path": BASE + path,
        ":authority": "localhost",
        "authorization": f"Bearer {token}",
    } | (more or {})
    return b"".join(b"\0" + text(name) + text(value) for name, value in headers.items())


def connect(node, settings=b""):
    context = ssl.create_default_context(cafile=node.settings.values["tls"]["ca"])
    context.set_alpn_protocols(["h2"])
    plain = socket.create_connection((node.http_host, node.http_port), WAIT_SECONDS)
    connection = context.wrap_socket(plain, server_hostname="localhost")
    assert connection.selected_alpn_protocol() == "h2"
    connection.sendall(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + frame(SETTINGS, 0, 0, settings))
    return connection


def _read(connection, size):
    received = b""
    while len(received) < size:
        part = connection.recv(size - len(received))
        assert part, "the connection has ended"
        received += part
    return received


def next_frame(connection):
    head = _read(connection, 9)
    payload = _read(connection, int.from_bytes(head[:3], "big"))
    return head[3], head[4], int.from_bytes(head[5:], "big"), payload


def receive(connection, kind, stream):
    """The payload of the next such frame. Others are skipped."""
    while True:
        found, _, number, payload = next_frame(connection)
        if (found, number) == (kind, stream):
            return payload


def post(connection, stream, path, token, body, headers=None):
    """Sends a short request, and does not wait for its answer."""
    connection.sendall(
        frame(HEADERS, END_HEADERS, stream, block("POST", path, token, headers))
        + frame(DATA, END_STREAM, stream, json.dumps(body).encode())
    )


def abandon(connection, stream):
    """Resets the stream, and waits until the node has read that."""
    connection.sendall(frame(RST_STREAM, 0, stream, bytes(4)) + frame(PING, 0, 0, bytes(8)))
    receive(connection, PING, 0)


def put(node, token, path, body, timeout):
    """Sends a body as fast as the windows allow, on a new connection. Returns the answer's body."""
    initial, sent = DEFAULT_WINDOW, 0
    windows = [DEFAULT_WINDOW, initial]  # of the connection, and of stream 1
    with connect(node) as connection:
        connection.settimeout(timeout)
        headers = block("PUT", path, token, {"content-length": str(len(body))})
        connection.sendall(frame(HEADERS, END_HEADERS, 1, headers))
        while True:
            while (size := min(*windows, FRAME_BYTES, len(body) - sent)) > 0:
                flags = END_STREAM if sent + size == len(body) else 0
                connection.sendall(frame(DATA, flags, 1, body[sent : sent + size]))
                windows, sent = [window - size for window in windows], sent + size
            kind, flags, stream, payload = next_frame(connection)
            if kind == DATA:
                return payload
            if kind == WINDOW_UPDATE:
                windows[stream] += int.from_bytes(payload, "big")
            elif kind == SETTINGS and flags != ACK:
                settings = dict(struct.iter_unpack(">HI", payload))
                windows[1] += settings.get(INITIAL_WINDOW_SIZE, initial) - initial
                initial = settings.get(INITIAL_WINDOW_SIZE, initial)
                connection.sendall(frame(SETTINGS, ACK, 0))
