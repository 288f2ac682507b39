"""insic's writes take a slot, and still happen at most once."""

from fake_server import DROP, Answer, FakeServer, answer, refusal
from harness.client import expect
from harness.wait import until

MORE, LAST = answer(deleted=1, more=True), answer(deleted=1, more=False)
REUSED = refusal(422, "KEY_REUSED")
DELETE = ("delete", "--prefix", "a")


def slots(server):
    return [asked.headers.get("idempotency-slot") for asked in server.asked]


def test_each_write_has_the_next_number_and_its_repetition_the_same(insic):
    with FakeServer(MORE, DROP, LAST) as server:
        assert insic.at(server, *DELETE).status == 0
    name = slots(server)[0].removesuffix(":1")
    assert slots(server) == [f"{name}:1", f"{name}:2", f"{name}:2"]
    assert server.asked[1].headers == server.asked[2].headers


def test_a_slot_that_a_clone_has_used_is_replaced(insic):
    with FakeServer(REUSED, LAST) as server:
        assert insic.at(server, *DELETE).status == 0
    assert None not in slots(server) and len(set(slots(server))) == 2


def test_a_write_keeps_its_key_after_the_refusal_of_a_proxy(insic):
    page = Answer(404, b"<html>")
    with FakeServer(page, page) as hidden, FakeServer(LAST) as server:
        hidden.health = page
        urls = f"{hidden.url},{server.url}"
        assert insic("--endpoint", urls, "--key", "insi_" + "k" * 43, *DELETE).status == 0
    assert hidden.last.method == "POST"
    assert hidden.last.headers["idempotency-key"] == server.last.headers["idempotency-key"]


def test_more_jobs_are_done_than_the_cluster_has_keys(insic, make_cluster):
    cluster = make_cluster(limits={"maxIdempotencyKeys": 100}).start()
    api, root = cluster.nodes[0].root(), ["--config", cluster.config_path, "--root"]
    expect(api.queue_new("q", lease=600), 200)
    pushes = [{"call": "/queue/push", "key": "q", "value": "v"}] * 150
    expect(api.post("/transaction", {"do": pushes}), 200)
    with insic.start(*root, "work", "q", "--jobs", "3", "--", "true") as running:
        until(
            lambda: not api.all_items("q") + api.all_items("q", state="leased"), "all is done", 60
        )
        assert running.err == b""
