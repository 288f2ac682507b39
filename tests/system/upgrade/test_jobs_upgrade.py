"""Queues, batches, topics and journals that 1.3.0 has left keep their meaning. What level 13 adds
waits for the last node."""

from contextlib import closing

import pytest
from upgrading import EARLIER, SMALL, outrun

from harness import batches
from harness.client import expect
from harness.journals import ack, postpone, shown, signal_by_key, step

[RELEASE] = [one for one in EARLIER if one.name == "1.3.0"]
LONG = "1" * 20_000  # level 13 seals a journal with such a step


def leave_jobs(client):
    """Returns the leases of a job that sleeps, and of a dead letter."""
    expect(client.queue_new("q", lease=600, dead="dead"), 200)
    expect(client.queue_new("plain", lease=600, topics=["old"]), 200)
    leases = []
    for key in "sleeps", "died":
        expect(client.push("q", key, order_key=key), 200)
        leases.append(client.pop("q").json)
        expect(step(client, leases[-1], "a", LONG), 200)
    postpone(client, leases[0])
    expect(client.nack("q", leases[1]["id"], dead=True), 200)
    batches.begin(client, "b")
    batches.push_parts(client, "plain", "b", ["part"])
    expect(batches.write(client, "seal", "b"), 200)
    return leases


@pytest.mark.slow
@pytest.mark.gate
def test_jobs_keep_their_meaning(make_old):
    upgrade = make_old(release=RELEASE, **SMALL)
    cluster, (first, _, last) = upgrade.cluster, upgrade.nodes
    token = cluster.create_key("jobs")
    with closing(first.client(token)) as client:
        sleeps, died = leave_jobs(client)
    upgrade.install(first)
    with closing(first.client(token)) as client:
        for answer in signal_by_key(client, "sleeps"), client.push("q", "v", fair_key="f"):
            expect(answer, 503, "UPGRADE_PENDING")
    upgrade.finish()

    with closing(first.client(token)) as client:
        assert signal_by_key(client, "died").json["job"] == died["job"]
        assert signal_by_key(client, "sleeps").json["job"] == sleeps["job"]
        expect(client.push("q", "fair", fair_key="f", delay=600), 200)
        expect(client.queue_new("plain", topics=["new"]), 200)
        expect(client.nack("plain", client.pop("plain").json["id"], dead=True), 200)
        assert client.all_items("plain~dead")[0]["value"] == "part"
        assert batches.final_job(client)["value"] == "b"  # its program was written to get it
    last.kill()
    outrun(cluster, last, token)
    last.start()
    cluster.wait_equal()
    with closing(last.client(token)) as client:
        [queue] = client.get_path("/queue/list", prefix="plain", limit=1).data
        assert sorted(queue["topics"]) == ["new", "old"]
        lease = client.pop("q").json
        journal = [{"step": "a", "value": LONG}, {"signal": "go", "value": "2"}]
        assert lease["journal"] == shown(client, died["job"], "dead")["journal"] == journal
        expect(step(client, lease, "a"), 409, "CONFLICT")
        expect(ack(client, lease), 200)
