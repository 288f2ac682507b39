"""With a backlog, `insic work` pops its next job in the request of an ack."""

import http.client
import signal
import threading

import pytest

from fake_route import Route, await_drained, done, start_worker
from fake_server import DROP, Answer, FakeServer, answer
from harness.client import expect
from harness.wait import until
from test_insic_work import STOPPING, attempts, fill

ONCE = {"max_attempts": 1, "dead": "dead"}
FORBIDDEN = Answer(403, b"a page")
UNKNOWN = answer(results=[{"status": 503, "body": {"error_type": "OUTCOME_UNKNOWN"}}] * 2)
LIMITED = answer(results=[{"status": 429, "body": {"error_type": "RATE_LIMITED"}}] * 2)


class Relay(FakeServer):
    """`fate` gets each pipeline's number, and a function that passes it on to the node."""

    def __init__(self, node):
        super().__init__(respond=self._respond)
        self.node, self.fate = node, lambda _, forward: forward()

    def _forward(self, asked):
        connection = http.client.HTTPConnection("127.0.0.1", self.node.http_port, timeout=60)
        connection.request(asked.method, asked.target, asked.body, asked.headers)
        with connection.getresponse() as response:
            result = Answer(response.status, response.read(), {"Content-Type": "application/json"})
        connection.close()
        return result

    def _respond(self, asked):
        if asked.path.endswith("/pipeline"):
            return self.fate(self.names.count("pipeline"), lambda: self._forward(asked))
        return self._forward(asked)

    @property
    def names(self):
        names = [asked.path.rpartition("/")[2] for asked in self.asked]
        return [name for name in names if name != "list"]


@pytest.fixture
def relay(insic, shared, token):
    with Relay(shared) as server:
        insic.environment.update(INSI_ENDPOINT=server.url, INSI_API_KEY=token)
        yield server


def burst(insic):
    run = insic("work", "q", "--burst", "--", "cat")
    assert (run.status, run.error) == (0, "")
    return run.text


def test_a_job_takes_one_request(insic, api, relay):
    fill(api, *"abc")
    assert burst(insic) == "abc"
    assert relay.names == ["pop", "pipeline", "pipeline", "pipeline", "pop"]
    ack, pop = next(one for one in relay.asked if one.path.endswith("/pipeline")).json["do"]
    assert (ack["call"], pop["body"].keys()) == ("/queue/ack", {"key", "consumer", "lease"})


def test_a_short_lease_does_not_wait_in_the_response_to_an_ack(insic, api, relay):
    fill(api, *"ab", lease=14)
    assert burst(insic) == "ab"
    assert relay.names == ["pop", "ack", "pop", "ack", "pop"]


@pytest.mark.parametrize(
    "fault", ["forbidden", "replaced", "election", "limited", "lost once", "lost"]
)
def test_a_pipeline_that_fails_costs_no_job(insic, api, relay, fault):
    relay.fate = {
        "forbidden": lambda *_: FORBIDDEN,
        "replaced": lambda _, forward: forward() and FORBIDDEN,
        "election": lambda number, forward: [forward(), UNKNOWN][number == 2],
        "limited": lambda number, forward: (forward() and UNKNOWN) if number == 1 else LIMITED,
        "lost once": lambda number, forward: [forward(), DROP][number == 2],
        "lost": lambda _, forward: forward() and DROP,
    }[fault]
    fill(api, *"abcd", **ONCE)
    run = insic("work", "q", "--burst", "--", "cat")
    assert (run.text, await_drained(api)["completed"]) == ("abcd", 4)
    assert (run.status, run.error) == (0, "")
    if fault in ("forbidden", "replaced"):
        assert relay.names.count("pipeline") == 1


def test_a_commit_whose_response_is_lost_counts_as_done(insic, api, relay):
    relay.fate = lambda _, forward: forward() and Answer(502, b"a page")
    fill(api, *"ab", **ONCE)
    with Route() as route:
        route.script = {"a": [done({"call": "/append", "key": "log", "value": "a"})]}
        with start_worker(insic, route, "--burst") as running:
            run = running.end()
    assert (run.status, run.error, api.get("log").json["data"]) == (0, "", "a")
    assert relay.names == ["pop", "pipeline", "transaction", "pop", "ack", "pop"]


def test_a_stop_waits_for_the_pop_and_gives_its_job_back(insic, api, relay):
    is_stopping = threading.Event()
    relay.fate = lambda _, forward: [forward(), is_stopping.wait(60)][0]
    fill(api, *"abc", **ONCE)
    with insic.start("work", "q", "--", "cat") as running:
        until(lambda: attempts(api, "leased") == [("b", 1)], "the next job is popped")
        running.process.send_signal(signal.SIGTERM)
        running.wait_error(STOPPING)
        is_stopping.set()
        run = running.end()
    assert (run.status, run.text, attempts(api)) == (0, "a", [("b", 0), ("c", 0)])


def test_the_next_job_is_the_most_urgent_and_follows_only_a_commit(insic, api, relay):
    urgent = {"call": "/queue/push", "key": "q", "value": "urgent", "priority": 5}
    once = {"call": "/setnx", "key": "once", "value": "x"}
    fill(api, *"abcd", **ONCE)
    with Route() as route:
        route.script = {"a": [done(urgent)], "b": [done(once)], "c": [done(once)]}
        with start_worker(insic, route, "--burst") as running:
            assert "do[0] was refused" in running.end().error
    assert [job["value"] for job in route.jobs] == ["a", "urgent", "b", "c", "d"]
    assert relay.names[:5] == ["pop", "transaction", "pop", "pipeline", "pipeline"]
    assert relay.names[5:10] == ["pipeline", "transaction", "nack", "nack", "pop"]
    assert [item["value"] for item in api.all_items("dead")] == ["c"]


def test_a_call_names_the_queue_also_with_escapes(insic, api, relay):
    body = rb'{"outcome":"done","do":[{"call":"\/queue\/push","key":"\u0071","value":"b"}]}'
    fill(api, "a")
    with Route() as route:
        route.script = {"a": [Answer(200, body, {"Content-Type": "application/json"})]}
        with start_worker(insic, route, "--burst") as running:
            assert running.end().status == 0
    assert relay.names[:3] == ["pop", "transaction", "pop"]


def test_a_busy_slot_does_not_overtake_a_consumer_that_waits(insic, api, relay):
    fill(api, *"ab", max_leased=1)
    with insic.start("work", "q", "--", "sh", "-c", "until [ -e go ]; do sleep 0.02; done"):
        until(lambda: attempts(api, "leased"), "a job runs")
        with insic.start("queue", "pop", "q", "--wait", "30s", "--lease", "60s") as rival:
            until(lambda: expect(api.queue_length("q"), 200).json["waiting"], "the rival waits")
            (insic.folder / "go").touch()
            assert rival.end().text.endswith("\tb\n")
    assert "pipeline" in relay.names
