"""Transfers of blobs that stop halfway, and what a node's map holds of blobs."""

import base64
import hashlib
import socket

from .client import expect
from .metrics import Metrics
from .raw import Raw, request
from .wait import until

PIECE = (64 << 10) - 16


def digest(content):
    """The value of Content-Digest."""
    return f"sha-256=:{base64.b64encode(hashlib.sha256(content).digest()).decode()}:"


def stored(node):
    """How many blobs, pieces and loose contents the node has."""
    client = node.root()
    found = Metrics(expect(client.call("GET", "/metrics"), 200).body.decode())
    client.close()
    kinds = ("blobs", "blob_pieces", "loose_blobs")
    return tuple(found.get("stored_items", kind=kind) for kind in kinds)


def wait_stored(node, *counts):
    until(lambda: stored(node) == counts, f"{node.id} stores {counts}", 30, 0.05)


class Upload(Raw):
    """Has sent half of the content, and the node has stored a part of that."""

    def __init__(self, node, token, key, content, *headers):
        super().__init__(node.http_port)
        pieces, self.rest = stored(node)[1], content[len(content) // 2 :]
        self.send(request("PUT", f"/blobs/{key}", token, content, headers)[: -len(self.rest)])
        until(lambda: stored(node)[1] > pieces, "a piece is stored")

    def finish(self):
        with self:
            self.send(self.rest)
            return self.answer()


class Download(Raw):
    """The response has begun, and waits for this client."""

    def __init__(self, node, token, key):
        super().__init__(node.http_port, receive_buffer=1 << 16)
        self.send(request("GET", f"/blobs/{key}", token))
        assert self.socket.recv(12, socket.MSG_PEEK) == b"HTTP/1.1 200"
