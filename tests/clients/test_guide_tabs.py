"""Each example that the guide shows in three languages does what the page says, in all three.

It must print the text block of its section, or pass the check that has the section's heading.
"""

import contextlib
import hashlib
import os
import re
import subprocess
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import pytest
from guide_tabs import BUILDERS, SECTIONS, SOURCE, name_of
from test_guide import counter, lengths, python

from harness.batches import begin
from harness.client import Client, expect
from harness.node import Node
from harness.shell import Shell, scripts
from harness.wait import until

DRIVERS = os.environ.get("INSI_TEST_DRIVERS", "python js go").split()

pytestmark = pytest.mark.timeout(600)  # the first test of a language compiles


@dataclass
class Example:
    """The programs of one section in one language."""

    commands: list[str]
    shell: Shell
    folder: Path
    root: Client
    connect: Callable[[str], Client]

    def run(self, number: int = 0, **variables: str) -> str:
        self.shell.how["env"] |= variables
        return self.shell.run(self.commands[number])

    def start(self) -> subprocess.Popen[bytes]:
        (self.folder / "printed").touch()
        return self.shell.start(f"exec {self.commands[0]} >>printed")

    def printed(self, at_least: int = 0) -> list[str]:
        file = self.folder / "printed"
        until(lambda: file.read_text().count("\n") >= at_least, f"{at_least} lines", 30)
        return file.read_text().split("\n")[:-1]


Check = Callable[[Example, Client], None]
CHECKS: dict[str, Check] = {}


def checks(heading: str) -> Callable[[Check], Check]:
    assert heading in SECTIONS
    return lambda check: CHECKS.setdefault(heading, check)


def fill(api: Client, queue: str, *values: object) -> None:
    expect(api.queue_new(queue), 200)
    for value in values:
        expect(api.push(queue, str(value)), 200)


def listed(api: Client, queue: str) -> dict[str, object]:
    return until(lambda: api.get_path("/queue/list", prefix=queue).data, "the queue exists", 30)[0]


@pytest.fixture(scope="module", params=[language for language in BUILDERS if language in DRIVERS])
def command(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> str:
    return BUILDERS[request.param](tmp_path_factory.mktemp(request.param))


@pytest.mark.parametrize("heading", SECTIONS)
def test_example(
    command: str, heading: str, shared: Node, api: Client, root: Client, tmp_path: Path
) -> None:
    section = SECTIONS[heading]
    commands = [command + name_of(heading, number) for number in range(len(section.tabs))]
    assert heading in CHECKS or (section.output and len(commands) == 1), "nothing checks it"
    with Shell(tmp_path, shared, api.token) as shell:
        example = Example(commands, shell, tmp_path, root, shared.client)
        if section.output:
            process = example.start()
            if not re.search(r"\.(work|subscribe)\(", section.tabs[0]["python"]):
                assert process.wait(60) == 0
            assert example.printed(len(section.output)) == section.output
        if heading in CHECKS:
            CHECKS[heading](example, api)


# ---- values, transactions and locks


@checks("Timeouts, retries and backoff")
def _(example: Example, api: Client) -> None:
    example.run()
    assert api.get("greeting").data == "hello"


@checks("Values")
def _(example: Example, api: Client) -> None:
    assert api.iterate("user/").data == ["user/7/plan"]


@checks("Cache")
def _(example: Example, api: Client) -> None:
    assert example.run() == "ada\n"
    assert api.get_path("/cache/get", key="page/news").data == "<html>"


@checks("Safe retries with idempotency keys")
def _(example: Example, api: Client) -> None:
    assert (example.run(), counter(api, "visits")) == ("1\n", 1)


@checks("An order without an outbox")
def _(example: Example, api: Client) -> None:
    assert api.iterate("order:").data == ["order:1", "order:2"]
    assert [item["value"] for item in api.all_items("invoices")] == ["1", "2"]


@checks("An atomic transfer")
def _(example: Example, api: Client) -> None:
    example.shell.run("insic atomic add ada 100")
    example.run()
    assert example.run(1) == "70 30\n"


@checks("Exactly-once job processing")
def _(example: Example, api: Client) -> None:
    fill(api, "invoices", 1, 2)
    example.start()
    until(lambda: lengths(api, "invoices") == (0, 0, 0), "both are billed", 30)
    assert (counter(api, "revenue"), api.get("invoice:2").data) == (30, "20")


@checks("Taking a lock")
def _(example: Example, api: Client) -> None:
    example.run()
    assert api.get("report").data == "all is well"
    expect(api.post("/lock/acquire", {"key": "report", "ttl": 60}), 200)


@checks("Leader election")
def _(example: Example, api: Client) -> None:
    fence = api.post("/lock/acquire", {"key": "leader", "ttl": 600}).json["fence"]
    example.start()
    until(lambda: api.lock_get("leader").json["waiting"] == 1, "it waits", 30)
    assert example.printed() == []
    expect(api.post("/lock/release", {"key": "leader", "fence": fence}), 200)
    assert int(example.printed(1)[0].removeprefix("leading with fence ")) > fence


@checks("Rate limiting")
def _(example: Example, api: Client) -> None:
    assert re.fullmatch(r"1 served\n2 served\n3 served\n4 must wait \d+ s\n", example.run())


# ---- streams


@checks("Live configuration reload")
def _(example: Example, api: Client) -> None:
    example.start()
    assert example.printed(1)[0] == "page size: 20"
    example.shell.run("insic set cfg/page-size 50")
    until(lambda: example.printed()[-1] == "page size: 50", "the mirror follows", 30)


@checks("Hot keys: a mirror as a near cache")
def _(example: Example, api: Client) -> None:
    expect(api.post("/cache/set", {"key": "hot/banner", "value": "sale"}), 200)
    assert example.run() == "sale\n"


@checks("A local copy of a prefix")
def _(example: Example, api: Client) -> None:
    folder = example.folder / "site-copy"
    folder.mkdir()
    (folder / "left-over").touch()

    def files() -> dict[str, str] | None:
        with contextlib.suppress(FileNotFoundError):  # the program deletes files meanwhile
            return {file.name.replace("%2F", "/"): file.read_text() for file in folder.iterdir()}
        return None

    expect(api.batchset([("site/index", "old"), ("site/css/main", "body {}")]), 200)
    example.start()
    until(lambda: files() == {"site/index": "old", "site/css/main": "body {}"}, "a copy", 30)
    expect(api.batchset([("site/index", "new"), ("site/about", "us")]), 200)
    expect(api.delete("site/css/main"), 200)
    until(lambda: files() == {"site/index": "new", "site/about": "us"}, "an equal copy", 30)


@checks("Resuming and replay")
def _(example: Example, api: Client) -> None:
    api.publish("orders/new", {"id": 7})
    for topic in ("orders/paid", "orders/sent"):
        api.publish(topic, {"id": 7})
        subscriber = example.start()
        until(lambda topic=topic: counter(api, f"seen:{topic}"), f"{topic} is counted", 30)
        example.shell.kill(subscriber)
    assert [counter(api, f"seen:orders/{name}") for name in ("new", "paid", "sent")] == [1, 1, 1]


# ---- blobs and tenants


@checks("Upload and download")
def _(example: Example, api: Client) -> None:
    (example.folder / "cat.png").write_bytes(bytes(range(256)))
    assert example.run() == "img/cat.png image/png\n"
    assert (example.folder / "copy.png").read_bytes() == bytes(range(256))


@checks("Replace a blob safely")
def _(example: Example, api: Client) -> None:
    expect(api.blob("PUT", "img/cat.png", b"cat"), 200)
    (example.folder / "dog.png").write_bytes(b"dog")
    example.run()
    assert api.blob("GET", "img/cat.png").body == b"dog"


@checks("Create a tenant and its API key")
def _(example: Example, api: Client) -> None:
    _, key = example.run(INSI_API_KEY=example.root.token).split()
    expect(example.connect(key).set("greeting", "hello"), 200)
    expect(api.get("greeting"), 404)


@checks("A key for a browser")
def _(example: Example, api: Client) -> None:
    token = example.run().strip()
    expect(example.connect(token).get("greeting"), 403)
    expect(example.connect(token).get_path("/events/stream", topic="user/8"), 403)
    api.publish("user/7", "hello")
    subscribe = f"INSI_API_KEY={token} insic subscribe user/7 --after 0 | grep -m 1 hello"
    assert "user/7" in example.shell.run(subscribe)


@checks("Rotate or revoke an API key")
def _(example: Example, api: Client) -> None:
    old = expect(example.root.post("/admin/api/create", {"key_name": "shop"}), 200).json
    expect(example.connect(old["key"]).set("greeting", "hello"), 200)
    new = example.run(INSI_API_KEY=example.root.token, ID=old["id"]).strip()
    assert example.connect(new).get("greeting").data == "hello"
    expect(example.connect(old["key"]).get("greeting"), 401)


@checks("Quotas and rate limits")
def _(example: Example, api: Client) -> None:
    printed = example.run(INSI_API_KEY=example.root.token)
    assert printed.startswith("the scope is full:")
    assert re.findall(r"value_?[bB]ytes\W+(\d+)", printed) == ["100", "70"]


# ---- jobs


@checks("Pushing a job")
def _(example: Example, api: Client) -> None:
    example.run()
    assert [item["value"] for item in api.all_items("sums")] == ['{"file":"report.txt"}']


@checks("Worker pools")
def _(example: Example, api: Client) -> None:
    (example.folder / "report.txt").write_text("text")
    fill(api, "sums", '{"file":"report.txt"}')
    example.start()
    until(lambda: lengths(api, "sums") == (0, 0, 0), "the job is done", 30)
    assert (example.folder / "report.txt.sha256").read_text() == hashlib.sha256(b"text").hexdigest()
    settings = {"lease": 10, "max_attempts": 3, "dead": "sums.dead"}
    assert settings.items() <= listed(api, "sums").items()


@checks("Multiple queues and graceful shutdown")
def _(example: Example, api: Client) -> None:
    fill(api, "bulk", "x")
    fill(api, "urgent", "x")
    program = example.start()
    until(lambda: lengths(api, "bulk") == lengths(api, "urgent") == (0, 0, 0), "done", 30)
    program.terminate()
    assert program.wait(30) == 0
    assert all(word in "".join(example.printed()) for word in ("bulk:", "urgent:"))


@checks("Changing the backoff")
def _(example: Example, api: Client) -> None:
    fill(api, "hooks", "x")
    began = time.monotonic()
    example.start()
    for delay in (10, 30, 90, 270):
        (job,) = until(lambda: api.all_items("hooks", state="delayed"), "it has failed", 30)
        assert job["due"] == pytest.approx(delay, abs=1 + time.monotonic() - began)
        began = time.monotonic()
        example.shell.run(f"insic queue now hooks {job['job']}")
    until(lambda: api.all_items("hooks.dead"), "it is a dead letter", 30)


@checks("Postponing or failing a job")
def _(example: Example, api: Client) -> None:
    fill(api, "sync", 429, 404, 200)
    example.start()
    until(lambda: lengths(api, "sync") == (0, 0, 1), "one job is left", 30)
    (letter,) = api.all_items("sync~dead")
    assert (letter["value"], letter["error"]) == ("404", "no such user")
    assert api.all_items("sync", state="delayed")[0]["attempts"] == 0


@checks("Job timeouts")
def _(example: Example, api: Client) -> None:
    fill(api, "pages", "x")
    example.start()
    (job,) = until(lambda: api.all_items("pages", state="delayed"), "it has failed", 30)
    assert re.search("timeout|timed out", job["error"], re.IGNORECASE)


@checks("Cron schedules and periodic tasks")
def _(example: Example, api: Client) -> None:
    expect(api.set("reports/schedule/nightly", "0"), 200)
    example.start()
    assert example.printed(1) == ["a report on all"]


@checks("Running a function every few seconds")
def _(example: Example, api: Client) -> None:
    fill(api, "sums", "x")
    example.start()
    assert example.printed(1)[0] == "backlog: 1"
    assert int(api.get("last-check").data) % 10_000 == 0


@checks("Stopping a long handler")
def _(example: Example, api: Client) -> None:
    expect(api.queue_new("exports", lease=4), 200)
    first, _ = (expect(api.push("exports", value), 200).json["job"] for value in "ab")
    example.start()
    example.printed(1)
    expect(api.post("/queue/remove", {"key": "exports", "jobs": [first]}), 200)
    until(lambda: example.printed().count("0") == 2, "the next export begins", 30)


@checks("Waiting for a result")
def _(example: Example, api: Client) -> None:
    example.start()
    assert example.run(1) == "6\n"


@checks("Keeping runs")
def _(example: Example, api: Client) -> None:
    example.start()
    assert listed(api, "invoices")["keep_runs"] == 7 * 86400
    fill(api, "invoices", 7)
    until(lambda: lengths(api, "invoices") == (0, 0, 0), "the invoice is sent", 30)
    last, *_, first = api.get_path("/queue/runs", key="invoices").data
    assert last["outcome"] == "completed" and "the mail server is down" in first["error"]


@checks("Did this job run?")
def _(example: Example, api: Client) -> None:
    example.shell.run("insic queue new invoices --keep-runs 7d --lease 10m")
    for value in "another", "invoice 7":
        job = expect(api.push("invoices", value), 200).json["job"]
        for settle in api.nack, api.ack:
            expect(settle("invoices", api.pop("invoices").json["id"]), 200)
    assert example.run(JOB=job) == "2 completed\n1 failed\n"
    assert "completed" in example.shell.run(f"insic queue runs invoices {job}")
    example.shell.run(f"insic queue again invoices {job}")
    assert api.queue_peek("invoices").json["value"] == "invoice 7"


@checks("Concurrency limit")
def _(example: Example, api: Client) -> None:
    example.start()
    assert listed(api, "exports")["max_leased"] == 3


@checks("Rate-limiting a queue")
def _(example: Example, api: Client) -> None:
    fill(api, "texts", *range(12))
    example.start()
    example.printed(10)
    until(lambda: lengths(api, "texts") == (2, 0, 0), "the next jobs wait", 30)
    assert example.printed() == [f"sending {number}" for number in range(10)]
    settings = {"rate_limit": 10, "rate_per": 60, "max_attempts": 5, "dead": "texts.dead"}
    assert settings.items() <= listed(api, "texts").items()


@checks("When the provider answers 429")
def _(example: Example, api: Client) -> None:
    fill(api, "texts", 429, 200)
    example.start()
    until(lambda: "pause_for" in listed(api, "texts"), "the queue is paused", 30)
    until(lambda: lengths(api, "texts") == (1, 0, 1), "both jobs wait", 30)
    expect(api.queue_new("texts", paused=False), 200)
    until(lambda: lengths(api, "texts") == (0, 0, 1), "the other job passes", 30)
    [job] = api.all_items("texts", state="delayed")
    assert (job["value"], job["attempts"]) == ("429", 0) and job["due"] > 60


@checks("Fair keys")
def _(example: Example, api: Client) -> None:
    limits = {"fair_max_leased": 4, "fair_rate_limit": 100, "fair_rate_per": 60}
    assert limits.items() <= listed(api, "hooks").items()


@checks("A batch of jobs with a final step")
def _(example: Example, api: Client) -> None:
    until(lambda: not api.get_path("/queue/batch/list").data, "the batch is deleted", 30)
    begin(api, "import 9", seal_after=0.001, always=True)  # its producer has died
    assert example.printed(3)[2] == "import 9 was abandoned"


@checks("A producer that survives crashes")
def _(example: Example, api: Client) -> None:
    expect(api.queue_new("plans", pause_for=600), 200)
    example.start()
    until(lambda: api.all_items("plans"), "the plan waits", 30)
    checkpoint = "next/" + api.all_items("plans")[0]["job"]  # a later batch has another job
    expect(api.set(checkpoint, "300"), 200)  # as after a crash
    expect(api.queue_new("plans", paused=False), 200)
    until(lambda: api.get(checkpoint).status == 404, "the plan is done", 30)
    rows = [f"row {number}" for number in range(300, 1000)]
    assert [job["value"] for job in api.all_items("checks")] == rows
    progress = api.get_path("/queue/batch/get", key="import 8").json
    assert {"state": "sealed", "open": 700, "succeeded": 1}.items() <= progress.items()


@checks("Stages, Stop, and retrying the failed parts")
def _(example: Example, api: Client) -> None:
    def keys_at_the_end() -> list[str]:
        until(lambda: not api.get_path("/queue/batch/list").data, "the run has ended", 30)
        return api.iterate("may/").data

    def stop_at(queue: str, jobs: int) -> list[str]:
        expect(api.queue_new(queue, pause_for=600), 200)
        example.run(1)
        until(lambda: lengths(api, queue)[0] == jobs, f"the run waits in {queue}", 30)
        example.run(2)
        until(lambda: lengths(api, "invoices") == (0, 0, 0), "no part is left", 30)
        expect(api.queue_new(queue, paused=False), 200)
        return keys_at_the_end()

    expect(api.set("may/render/ada", "ada@example.org"), 200)
    expect(api.set("may/render/bob", "bob"), 200)
    example.start()
    assert stop_at("invoices", 2) == ["may/render/ada", "may/render/bob"]
    assert stop_at("ends", 1) == ["may/mail/ada", "may/render/bob"]  # between the stages
    assert example.printed(1) == ["render ada"]

    expect(api.set("may/render/bob", "bob@example.org"), 200)
    example.run(1)
    assert keys_at_the_end() == []
    assert expect(api.queue_move("invoices.dead"), 200).json["moved"] == 1
    until(lambda: lengths(api, "invoices") == (0, 0, 0), "the dead letter is skipped", 30)
    assert example.printed(4) == ["render ada", "render bob", "mail ada", "mail bob"]


@checks("Reporting progress")
def _(example: Example, api: Client) -> None:
    example.start()
    page = scripts("guide/progress.md", "python", "Reporting progress")[1]
    assert example.shell.run(python(page)) == "[start]\nto\nbe\n"
    assert [api.get(key).data for key in api.iterate("answer/").data] == ["to be"]


@checks("Streaming tokens in order")
def _(example: Example, api: Client) -> None:
    example.start()
    text = " ".join(map(str, range(300)))
    page = scripts("guide/progress.md", "python", "Reporting progress")[1].replace("to be", text)
    events = example.shell.run(python(page)).splitlines()
    assert "".join(events) == "[start]" + text and len(events) < len(text) / 10


@checks("Concurrent commits")
def _(example: Example, api: Client) -> None:
    fill(api, "imports", "a b c")
    example.start()
    until(lambda: lengths(api, "imports") == (0, 0, 0), "the import is done", 30)
    assert api.iterate("row/").data == ["row/a", "row/b", "row/c"]


@checks("Cancelling a job")
def _(example: Example, api: Client) -> None:
    example.run()
    assert lengths(api, "answers") == (0, 0, 0)
    assert example.shell.run("insic subscribe 'answer/*' --after 0 | grep -m 1 cancelled")


def signal_when_in(api: Client, queue: str, pause: str, name: str = "#skip") -> None:
    def is_there() -> list[dict[str, object]]:
        found = api.all_items(queue, state="delayed", journal="true")
        return [item for item in found if item["journal"][-1].get("step") == pause]

    (item,) = until(is_there, f"a job is in {pause}", 30)
    signal = {"key": queue, "job": item["job"], "signal": name, "value": "true"}
    expect(api.post("/queue/signal", signal), 200)


@checks("Waiting for an approval")
def _(example: Example, api: Client) -> None:
    fill(api, "refunds", 8)
    worker = example.start()
    until(lambda: lengths(api, "refunds") == (0, 0, 1), "the job waits", 30)
    worker.kill()
    assert (example.run(1), example.run(1)) == ("", "started before\n")
    page = (SOURCE / "docs/guide/steps.md").read_text()
    example.shell.run(*re.findall("`(insic queue signal .*?)`", page))
    (job,) = api.all_items("refunds", order_key="9", journal="true")
    decision = {"signal": "decision", "value": '"yes"'}
    assert job["journal"] == [decision | {"unique": "form 4711"}, decision]
    example.start()
    signal_when_in(api, "refunds", "#sleep before the survey")
    signal_when_in(api, "refunds", "#wait 1 decision")
    until(lambda: lengths(api, "refunds") == (0, 0, 0), "both jobs have ended", 30)
    assert [api.get(f"refund/{order}").data for order in (8, 9)] == ["declined", "paid"]
    assert example.printed() == ["90 refund 9"] and api.queue_peek("surveys").json["value"] == "9"


@checks("Undoing steps: a saga")
def _(example: Example, api: Client) -> None:
    expect(api.queue_new("trips", max_attempts=2, dead="trips.dead"), 200)
    example.start()
    for trip, signal in ("car", None), ("7", "#skip"), ("8", "#cancel"):  # "car" gets no car
        expect(api.push("trips", trip), 200)
        if signal:
            signal_when_in(api, "trips", "#sleep cool off", signal)
        until(lambda: lengths(api, "trips") == (0, 0, 0), "the trip has ended", 30)
        assert api.get(f"trip/{trip}").data == ("booked" if trip == "7" else "cancelled")
    undone = ["book flight car", *["book car car"] * 3, "car car", "flight car"]
    booked = [f"book {part} {trip}" for trip in "78" for part in ("flight", "car", "hotel")]
    assert example.printed() == [*undone, *booked, "hotel 8", "car 8", "flight 8"]


@checks("Cancelling with a cleanup")
def _(example: Example, api: Client) -> None:
    fill(api, "trips", "begun", "new")
    expect(api.pop("trips", lease=600), 200)
    jobs = [api.all_items("trips", state=state)[0]["job"] for state in ("leased", "ready")]
    assert [example.run(JOB=job) for job in jobs] == ["", "nothing was booked\n"]
    assert lengths(api, "trips") == (0, 1, 0)


@checks("Messages that start their job")
def _(example: Example, api: Client) -> None:
    example.start()
    listed(api, "digests")
    signal_when_in(api, "digests", "#sleep collect")
    assert example.printed(1) == ["ada a like a comment"]
    until(lambda: lengths(api, "digests") == (0, 0, 0), "the job has ended", 30)


@checks("An entity that lives for ever")
def _(example: Example, api: Client) -> None:
    example.start()
    for month, signal in (1, "#skip"), (2, "quit"):
        assert example.printed(month)[-1] == f"ada {month}"
        signal_when_in(api, "subscriptions", "#wait 1 quit", signal)
    until(lambda: lengths(api, "subscriptions") == (0, 0, 0), "the job has ended", 30)


@checks("The long loop of an agent")
def _(example: Example, api: Client) -> None:
    fill(api, "agents", "")
    example.start()
    (report,) = until(lambda: api.iterate("report/").data, "the agent is done", 30)
    assert api.get(report).data == "20"  # the summary of its first round


@checks("Child jobs")
def _(example: Example, api: Client) -> None:
    fill(api, "books", '{"files":["a.txt","bc.txt"]}')
    example.start()
    assert example.printed(1) == ["11 pages"]


@checks("A debounce")
def _(example: Example, api: Client) -> None:
    example.start()
    until(lambda: listed(api, "index").get("blocked") == 2, "all edits wait", 30)
    for _ in range(3):
        assert example.printed() == []
        (job,) = until(lambda: api.all_items("index", state="delayed"), "a job is delayed", 30)
        example.shell.run(f"insic queue now index {job['job']}")
    assert example.printed(1) == ["indexing after the last edit"]


@checks("Expiring old jobs")
def _(example: Example, api: Client) -> None:
    example.run()
    assert {"expire_after": 60, "length": 1}.items() <= listed(api, "codes").items()


@checks("When the cache is full")
def _(example: Example, api: Client) -> None:
    expect(api.queue_new("audit", topics=["imports.*"]), 200)
    fill(api, "imports", "a")
    example.start()
    until(lambda: api.queue_peek("thumbnails").status == 200, "the job is passed on", 30)
    assert lengths(api, "audit") == (1, 0, 0)


@checks("A job for each event")
def _(example: Example, api: Client) -> None:
    example.start()
    assert listed(api, "statistics")["topics"] == ["orders.*"]
    example.run(1)
    until(lambda: counter(api, "sold") == 2, "the order is counted", 30)


@checks("Turning it on")
def _(example: Example, api: Client) -> None:
    example.run()
    assert "traceparent" in api.queue_peek("mails").json["headers"]
