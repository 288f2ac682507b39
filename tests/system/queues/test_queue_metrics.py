"""Which of many queues get series, and how /metrics reports the others."""

from contextlib import closing

import pytest

from harness import metrics
from harness.client import expect
from harness.wait import until


@pytest.fixture
def operator(node):
    with closing(node.root()) as client:
        yield client


def for_each(client, names, path, **fields):
    for start in range(0, len(names), 500):
        calls = [{"call": path, "key": name} | fields for name in names[start : start + 500]]
        expect(client.post("/transaction", {"do": calls}), 200)


def add_limited(client, count):
    names = [f"hooks/{number:04}" for number in range(count)]
    for_each(client, names, "/queue/new", rate_limit=1, rate_per=86400)
    for_each(client, names * 2, "/queue/push", value="v")
    for_each(client, names, "/queue/pop")


def add_dead_letter(client, name):
    expect(client.queue_new("dead"), 200)
    expect(client.queue_new(name, dead="dead"), 200)
    expect(client.push("dead", "v"), 200)


def add_tenants(cluster, count):
    for number in range(count):
        with closing(cluster.tenant(f"tenant{number}")) as client:
            expect(client.queue_new("q"), 200)


def scrape(client):
    seen = metrics.read(client)
    names = {labels["queue"] for labels, _ in seen.samples["insi_queue_paused"]}
    return names, seen.get("queues_omitted"), seen.get("queues_unmonitored")


def test_limited_queues_have_their_own_places_which_tenants_share(cluster, operator):
    add_limited(operator, 119)
    add_dead_letter(operator, "payments")
    expect(operator.queue_new("idle", rate_limit=1, rate_per=1), 200)
    expect(operator.queue_new("texts", pause_for=600), 200)
    expect(operator.push("texts", "v", delay=600), 200)
    names, omitted, unmonitored = scrape(operator)
    assert names >= {"hooks/0118", "payments", "texts"} and (omitted, unmonitored) == (1, 0)

    add_tenants(cluster, 20)
    names, omitted, unmonitored = scrape(operator)
    assert "payments" in names and (omitted, unmonitored) == (22, 21)


def test_queues_that_were_not_searched_are_reported(cluster, operator):
    for_each(operator, [f"idle/{number}" for number in range(2100)], "/queue/new")
    add_dead_letter(operator, "payments")
    names, _, unmonitored = scrape(operator)
    assert "payments" in names and unmonitored == 0

    add_tenants(cluster, 10)
    names, _, unmonitored = scrape(operator)
    assert "payments" not in names and unmonitored == 102


@pytest.mark.long
@pytest.mark.timeout(180)
def test_old_jobs_behind_limits_displace_no_stalled_queue(operator):
    add_limited(operator, 1100)
    for name, limit in ("payments", 0), ("texts", 5):
        expect(operator.queue_new(name, rate_limit=limit, rate_per=1), 200)
        expect(operator.push(name, "v"), 200)
    until(lambda: operator.queue_length("texts").json["oldest"] > 60, "all jobs are old", 90, 1)
    names, _, unmonitored = scrape(operator)
    assert names >= {"payments", "texts"} and unmonitored == 50
