"""The console of a node of this release, while the others run an earlier one."""

from contextlib import closing

from harness import batches
from harness.client import expect
from harness.console import Console


def test_below_level_3_it_offers_what_works_and_says_why(make_old, chromium):
    upgrade = make_old(new=1, level=2)
    token = upgrade.cluster.create_key("console")
    with closing(upgrade.nodes[0].client(token)) as client:
        for answer in (client.queue_new("q"), client.push("q", "old"), client.set("a/k", "1")):
            expect(answer, 200)
        console = Console(chromium, upgrade.nodes[0])
        console.sign_in(token)
        console.visit("values", prefix="a/")
        console.wait_row(Key="k", Value="1")
        assert "Delete all" not in console.buttons()
        console.click("k")
        console.click("Edit")
        console.fill("Value", "2")
        console.confirm("Save", "Saved.")
        assert client.get("a/k").data == "2"

    console.visit("queues", key="q")
    console.wait_row(Job="–", Value="old", Age="–")
    console.wait_text("The cluster is at level 2.", ".hint")
    assert console.buttons() == ["New job", "Settings", "Delete queue"]
    assert chromium.faults == []


def test_below_level_12_a_job_gets_no_signal(make_old, chromium):
    upgrade = make_old(new=1, level=11)
    token = upgrade.cluster.create_key("console")
    with closing(upgrade.nodes[0].client(token)) as client:
        expect(client.queue_new("q"), 200)
        job = expect(client.push("q", "old"), 200).json["job"]
    console = Console(chromium, upgrade.nodes[0])
    console.sign_in(token)
    console.visit("queues", key="q", job=job)
    console.wait_text("old", "pre")
    assert console.buttons() == ["Move", "Remove", "Download"] and chromium.faults == []


def test_below_level_11_it_explains_past_runs_and_saves_settings(make_old, chromium):
    upgrade = make_old(new=1, level=10)
    token = upgrade.cluster.create_key("console")
    with closing(upgrade.nodes[0].client(token)) as client:
        expect(client.queue_new("q"), 200)
        job = expect(client.push("q", "old"), 200).json["job"]
        console = Console(chromium, upgrade.nodes[0])
        console.sign_in(token)
        console.visit("queues", key="q", job=job)
        console.wait_text("old", "pre")
        console.visit("queues", key="q", state="runs")
        console.wait_text("Past runs need level 11, and the cluster is at level 10.", ".hint")
        console.click("Settings")
        console.fill("Lease", "45s")
        assert "Keep runs" not in console.texts("dialog label")
        console.confirm("Save", "Saved.")
        assert client.get_path("/queue/list").data[0]["lease"] == 45

        batches.begin(client, "b")  # at this level, a cancel does not report its outcome
        console.visit("batches", key="b")
        console.click("Cancel")
        console.confirm("Cancel batch", "Cancelled.")
    assert chromium.faults == []
