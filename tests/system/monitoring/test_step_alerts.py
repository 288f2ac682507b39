"""Which alerts fire if the jobs with steps of a real node stay as they are for 75 minutes."""

import json
import time
from contextlib import closing

import pytest

from harness import metrics, prometheus, quotas
from harness.client import expect
from harness.prometheus import ALERTS, promtool
from harness.wait import until
from harness.waiting_jobs import begin, pause, record, send, signal, step, suspend

MINUTES = 75
FAMILIES = "insi_queue", "insi_scope_", "insi_cache_", "insi_shared_", "insi_raft_is_leader"
AGES = {f"insi_queue_{name}_seconds" for name in ("oldest", "oldest_blocked", "held")}

pytestmark = pytest.mark.skipif(not prometheus.is_installed(), reason="needs prometheus, promtool")


def expect_alerts(root, folder, alerts, short_leases=()):
    """Continues one scrape: ages grow, except in queues whose workers keep giving jobs back.
    alerts: (name, queue) for all that fire at the end. No other one may ever fire."""
    series = []
    for name, samples in metrics.read(root).samples.items():
        for labels, value in samples if name.startswith(FAMILIES) else ():
            grows = name in AGES and value > 0 and labels["queue"] not in short_leases
            text = ",".join(f"{label}={json.dumps(one)}" for label, one in labels.items())
            values = f"{value:f}+{60 * grows}x{MINUTES}"
            series.append({"series": f'{name}{{instance="a",{text}}}', "values": values})
    samples = [
        {"labels": f'{{alertname="{name}"' + f',queue="{queue}"' * bool(queue) + "}", "value": 1}
        for name, queue in alerts
    ]
    firing = 'ALERTS{alertstate="firing"}'
    checks = [
        {"expr": f"count by (alertname, queue) ({found})", "eval_time": f"{MINUTES}m"}
        | {"exp_samples": samples}
        for found in (firing, f"count_over_time({firing}[{MINUTES}m])")
    ]
    case = {"interval": "1m", "input_series": series, "promql_expr_test": checks}
    (folder / "case.yml").write_text(json.dumps({"rule_files": [ALERTS], "tests": [case]}))
    promtool("test", "rules", folder / "case.yml")


def age(root, name, queue):
    return metrics.read(root).get(f"queue_{name}_seconds", queue=queue)


def await_age(root, name, queue, seconds=0.0):
    return until(lambda: (found := age(root, name, queue)) > seconds and found, f"{name} grows")


def fill(client, key, refusal):
    """Lets jobs record steps and wait until a consumer's write is refused. Returns that job, which
    is still leased."""
    expect(client.queue_new(key, lease=600), 200)
    for _ in range(20):
        expect(client.push(key, "order"), 200)
    size = 400_000 if refusal == "STORAGE_FULL" else 4000
    while True:
        job = expect(client.pop(key), 200).json
        body = {"key": key, "id": job["id"], "lease": 600} | step("charge", "r" * size)
        if (answer := client.post("/queue/step", body)).status != 200:
            expect(answer, 507, refusal)
            return job
        expect(client.nack(key, job["id"], counts=False, delay=86400), 200)


def test_waiting_jobs_are_quiet_unless_they_are_left_or_block_others(cluster, node, tmp_path):
    with closing(node.root()) as root:
        for key in "healthy", "woken", "ordered", "long run":
            expect(root.queue_new(key, lease=600, max_attempts=2, dead=f"{key}.dead"), 200)
        waiting = begin(root, "healthy", "a", step("charge"), pause("#wait 1 packed"))
        begin(root, "healthy", "b", pause("#sleep cool off"))
        expect(send(root, "healthy", waiting, signal("packed")), 200)
        suspend(root, "healthy", pause("#wait 1 delivered"))

        woken = begin(root, "woken", "a", pause("#wait 1 packed"))
        begin(root, "ordered", "a", pause("#wait 1 packed"), order_key="ada")
        blocked = expect(root.push("ordered", "b", order_key="ada"), 200).json["job"]
        expect(root.push("long run", "a"), 200)
        running = expect(root.pop("long run"), 200).json

        # Steps and signals must not restart the ages that the alerts go by.
        held = await_age(root, "held", "long run", 0.3)
        waited = await_age(root, "oldest_blocked", "ordered", 0.3)
        record(root, running, step("one of many"))
        expect(send(root, "long run", running["job"], signal("early")), 200)
        expect(send(root, "ordered", blocked, signal("early")), 200)
        assert age(root, "held", "long run") >= held
        assert age(root, "oldest_blocked", "ordered") >= waited

        # But the time for which a job has slept is not a backlog.
        sent = time.monotonic()
        expect(send(root, "woken", woken, signal("packed")), 200)
        assert await_age(root, "oldest", "woken") < time.monotonic() - sent + 0.1
        assert metrics.read(root).get("queue_failed_total") == 0

        fire = {"InsiQueueStalled": "woken", "InsiOrderKeyStuck": "ordered"}
        expect_alerts(root, tmp_path, (fire | {"InsiJobHangs": "long run"}).items())


def test_a_full_quota_is_reported_whether_workers_wait_or_give_back(cluster, node, tmp_path):
    with closing(node.root()) as root:
        for key in "waits", "gives back":
            with closing(cluster.tenant(key)) as shop:
                quotas.limit(node, shop, queue_bytes=64_000)
                job = fill(shop, key, "QUOTA_EXCEEDED")
                if key == "gives back":
                    expect(shop.nack(key, job["id"], counts=False), 200)
                    assert expect(shop.pop(key), 200).json["crowded"]
        await_age(root, "held", "waits")
        alerts = [("InsiQueueCrowded", "waits"), ("InsiQueueCrowded", "gives back")]
        expect_alerts(root, tmp_path, [*alerts, ("InsiJobHangs", "waits")], ["gives back"])


@pytest.mark.extra
def test_journals_that_fill_the_cache_are_reported(make_cluster, tmp_path):
    cluster = make_cluster(cache={"maxBytes": "1MiB"}).start()
    with closing(cluster.nodes[0].root()) as root:
        fill(root, "orders", "STORAGE_FULL")
        await_age(root, "held", "orders")
        expect_alerts(root, tmp_path, [("InsiCacheFills", None), ("InsiJobHangs", "orders")])
