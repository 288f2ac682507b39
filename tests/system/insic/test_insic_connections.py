"""What becomes of a request whose connection was used before, and has died."""

import threading

import pytest

from fake_server import DROP, HANG, Answer, ClosedPort, FakeServer, answer
from insic_tool import KEY


class Balancer(FakeServer):
    """Answers one request on each connection. Then the node behind that connection is dead."""

    def __init__(self, respond):
        super().__init__(respond=respond)
        self.connection = threading.local()  # each has a thread
        self.unanswered = []

    def on_request(self, asked):
        if hasattr(self.connection, "is_dead"):
            self.unanswered.append(asked)
            return HANG
        if not asked.path.endswith("/healthz"):
            self.connection.is_dead = True
        return super().on_request(asked)


@pytest.mark.slow
def test_a_write_continues_on_a_new_connection(insic):
    pages = [answer(deleted=1, more=True), answer(deleted=1, more=False)]
    with Balancer(lambda _: pages.pop(0)) as server:
        run = insic.at(server, "--timeout", "8s", "delete", "--prefix", "a")
    assert run.text == "OK (2 keys deleted)\n"
    keys = [asked.headers["idempotency-key"] for asked in (server.unanswered[0], server.last)]
    assert keys[0] == keys[1]


@pytest.mark.long
def test_a_read_continues_on_a_new_connection(insic):
    pages = [answer(data=["a"], next="a"), answer(data=["b"])]
    with Balancer(lambda _: pages.pop(0)) as server:
        assert insic.at(server, "iterate", "prefix", "").text == "a\nb\n"


@pytest.mark.extra
@pytest.mark.slow
def test_renewals_never_wait_for_an_old_connection(insic):
    def respond(_):
        if len(server.asked) == 3:
            (insic.folder / "go").touch()
        return answer(fence=5)

    command = ["sh", "-c", "until [ -e go ]; do sleep 0.02; done"]
    with Balancer(respond) as server:
        run = insic.at(server, "--timeout", "4s", "lock", "k", "--ttl", "9s", "--", *command)
    assert run.status == 0
    assert not [asked for asked in server.unanswered if asked.path.endswith("/renew")]


def test_the_delete_of_a_blob_is_repeated_with_its_key(insic):
    with FakeServer(DROP, Answer()) as server:
        run = insic("--endpoint", server.url, "--key", KEY, "blob", "delete", "k", "--if-index=7")
    first, second = (asked.headers["idempotency-key"] for asked in server.asked)
    assert (run.status, first) == (0, second)


def test_an_upload_without_a_body_is_not_sent_again_unseen(insic):
    line = "put k /dev/null --cache-control x"
    with FakeServer(DROP, Answer()) as server, ClosedPort() as closed:
        run = insic("--endpoint", f"{server.url},{closed.url}", "--key", KEY, "blob", *line.split())
    assert len(server.asked) == 1 and "OUTCOME_UNKNOWN" in run.error
