"""What only Python has. These tests need INSI_ENDPOINT, and the root token in INSI_API_KEY.

tests/clients/test_python.py starts a node and runs them. The conformance suite has the rest.
"""

import contextlib
import os
import socket
import threading
import time
from urllib.parse import urlsplit

import pytest

import insi


@pytest.fixture(autouse=True)
def scope(monkeypatch):
    """Gives each test an empty scope. Calling it revokes the token."""
    with insi.connect() as root:
        key = root.admin.create_key("python")
        monkeypatch.setenv("INSI_API_KEY", key.key)
        yield lambda: root.admin.revoke_key(key.id)


@pytest.fixture
def db(scope):
    with insi.connect() as client:
        yield client


def until(condition):
    deadline = time.monotonic() + 30
    while not (result := condition()):
        assert time.monotonic() < deadline, "the condition has not come true"
        time.sleep(0.005)
    return result


class Balancer:
    """One endpoint in front of the node, as a Service of Kubernetes is."""

    def __init__(self):
        node = urlsplit(os.environ["INSI_ENDPOINT"])
        self._node = node.hostname, node.port
        self._server = socket.create_server(("127.0.0.1", 0), backlog=1024)
        self.url = f"http://127.0.0.1:{self._server.getsockname()[1]}"
        self.pairs = []  # the two sockets of each connection
        self.is_down = False
        self._silent = 0
        threading.Thread(target=self._serve, daemon=True).start()

    def _serve(self):
        with contextlib.suppress(OSError):
            while True:
                near = self._server.accept()[0]
                if self.is_down:
                    near.close()
                    continue
                far, number = socket.create_connection(self._node), len(self.pairs)
                self.pairs.append((near, far))
                for ends in ((near, far), (far, near)):
                    threading.Thread(target=self._pump, args=(*ends, number), daemon=True).start()

    def _pump(self, source, sink, number):
        with contextlib.suppress(OSError):
            while data := source.recv(65536):
                if number >= self._silent:
                    sink.sendall(data)
            sink.shutdown(socket.SHUT_WR)

    def lose_power(self):
        """The connections so far fall silent, and new ones work."""
        self._silent = len(self.pairs)

    def go_down(self):
        self.is_down = True
        for near, _ in self.pairs:
            with contextlib.suppress(OSError):
                near.shutdown(socket.SHUT_RDWR)

    def close(self):
        self.go_down()
        self._server.shutdown(socket.SHUT_RDWR)
        for sock in (self._server, *(sock for pair in self.pairs for sock in pair)):
            sock.close()


@pytest.fixture
def balancer():
    with contextlib.closing(Balancer()) as made:
        yield made
