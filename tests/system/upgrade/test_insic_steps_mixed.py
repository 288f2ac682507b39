"""insic of this release with a node of 1.1.0, which knows no journals."""

from contextlib import closing

from harness.client import expect
from harness.rescue import rescue_node
from harness.restoring import back_up
from harness.waiting_jobs import step


def test_it_shows_a_job_and_refuses_a_signal_and_a_journal(make_old, cluster, insic, tmp_path):
    old = make_old(1, level=11).cluster
    with closing(cluster.nodes[0].root()) as root:
        for key, journal in ("plain", None), ("orders", [step("charge")]):
            expect(root.queue_new(key), 200)
            expect(root.push(key, "v", journal=journal), 200)
    (backup := tmp_path / "backup").write_bytes(back_up(cluster.nodes[0]))
    words = "--root", "--config", old.config_path
    with rescue_node(cluster, backup) as rescue, closing(old.nodes[0].root()) as root:
        for flags in ["--dry-run"], []:
            run = insic(*words, "copy", "queue", "orders", "--from", rescue.config_path, *flags)
            assert run.status == 1 and "journals, which the target cannot keep" in run.error, run
        assert root.all_items("orders") == []
        assert insic(*words, "copy", "queue", "plain", "--from", rescue.config_path).status == 0
        [job] = root.all_items("plain")
    assert insic(*words, "queue", "items", "plain", job["job"]).text.endswith("value:    v\n")
    run = insic(*words, "queue", "signal", "plain", job["job"], "packed")
    assert run.status == 1 and "UPGRADE_PENDING" in run.error, run


def test_jobs_come_from_a_backup_without_journals(make_old, cluster, insic, tmp_path):
    old = make_old(1, level=11).cluster
    with closing(old.nodes[0].root()) as root:
        expect(root.queue_new("q"), 200)
        expect(root.push("q", "v"), 200)
    (backup := tmp_path / "backup").write_bytes(back_up(old.nodes[0]))
    with rescue_node(old, backup) as rescue, closing(cluster.nodes[0].root()) as root:
        sides = "--config", cluster.config_path, "--from", rescue.config_path
        run = insic("--root", "copy", "queue", "q", *sides)
        assert run.status == 0 and "journals" not in run.error, run
        assert [job["value"] for job in root.all_items("q")] == ["v"]
