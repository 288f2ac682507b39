"""monitoring/: the alerts and the dashboard use what nodes really report."""

import json
import os
import re

import pytest
import yaml

from harness import batches, binaries, prometheus, quotas
from harness.archives import Archive
from harness.certificates import Authority
from harness.client import expect
from harness.prometheus import ALERTS, UNMONITORED, promtool

DASHBOARD = os.path.join(binaries.SOURCE, "monitoring/dashboard.json")
INTERVAL = "10s"  # what Grafana puts in place of $__rate_interval
CLUSTER_LABELS = "cluster", "namespace", "service"

pytestmark = pytest.mark.skipif(not prometheus.is_installed(), reason="needs prometheus, promtool")


def read(path):
    with open(path, encoding="utf-8") as file:
        return file.read()


def queries():
    """The expressions of the dashboard, for all nodes."""
    panels = json.loads(read(DASHBOARD))["panels"]
    found = [target["expr"] for panel in panels for target in panel.get("targets", [])]
    assert len(found) > 20
    return [
        query.replace("$__rate_interval", INTERVAL).replace("$instance", ".*") for query in found
    ]


@pytest.mark.parametrize(
    "command",
    [
        ("check", "rules", ALERTS, UNMONITORED),
        ("test", "rules", "tests/monitoring/alerts_test.yml"),
        ("test", "rules", "tests/monitoring/backups_test.yml"),
        ("test", "rules", "tests/monitoring/clusters_test.yml"),
        ("test", "rules", "tests/monitoring/damage_test.yml"),
        pytest.param(
            ("test", "rules", "tests/monitoring/queues_test.yml"), marks=pytest.mark.extra
        ),
        ("test", "rules", "tests/monitoring/rates_test.yml"),
        ("test", "rules", "tests/monitoring/certificates_test.yml"),
        ("test", "rules", "tests/monitoring/lags_test.yml"),
        ("test", "rules", "tests/monitoring/unmonitored_test.yml"),
    ],
    ids=lambda command: "syntax" if command[0] == "check" else re.split("[/_]", command[2])[2],
)
def test_rules(command):
    promtool(*command)


@pytest.mark.extra
@pytest.mark.parametrize("name", ["alerts", "backups", "damage", "queues", "rates"])
def test_each_case_fires_once_for_each_cluster(name, tmp_path):
    """The clusters are twins, down to the names of their nodes, and differ in one label each."""
    cases = yaml.safe_load(read(f"{binaries.SOURCE}/tests/monitoring/{name}_test.yml"))
    for case in cases["tests"]:
        case.pop("promql_expr_test", None)
        case["input_series"] = [
            row | {"series": row["series"].replace("{", f'{{{label}="x",', 1)}
            for row in case["input_series"]
            for label in CLUSTER_LABELS
        ]
        for check in case.get("alert_rule_test", []):
            check["exp_alerts"] = [
                alert | {"exp_labels": alert["exp_labels"] | {label: "x"}}
                for alert in check.get("exp_alerts", [])
                for label in CLUSTER_LABELS
            ]
    (tmp_path / "twins.yml").write_text(json.dumps(cases | {"rule_files": [ALERTS]}))
    promtool("test", "rules", tmp_path / "twins.yml")


def test_no_expression_combines_the_series_of_two_clusters():
    groups = [yaml.safe_load(read(path))["groups"][0] for path in (ALERTS, UNMONITORED)]
    for query in [rule["expr"] for group in groups for rule in group["rules"]] + queries():
        assert not re.search(r"\b(sum|min|max|avg|count|topk|bottomk)\s*\(", query), query
        for labels in re.findall(r"\b(?:by|on)\s*\(([^)]*)\)", query):
            assert {"job", *CLUSTER_LABELS} <= set(labels.split(", ")), query


@pytest.mark.extra
def test_dashboard_and_alerts_find_their_metrics(make_cluster, tmp_path):
    """Every query of the dashboard has a result for each cluster, and every metric of an alert
    exists. Prometheus scrapes the same nodes as two clusters."""
    cluster = make_cluster(2, tls=Authority(str(tmp_path / "ca")).sign(days=30))
    ports = [cluster.ports.take() for _ in cluster.nodes]
    for node_id, port in zip(cluster.settings.node_ids(), ports):
        cluster.settings.values["nodes"][node_id]["adminBinding"] = f"127.0.0.1:{port}"
    cluster.rewrite()
    cluster.start().wait_voters()
    clients = [node.client(cluster.create_key(node.id)) for node in cluster.nodes]
    root = cluster.nodes[0].root()
    expect(root.get_path("/admin/backup"), 200)
    Archive(cluster, tmp_path / "archive").catch_up()
    expect(root.queue_new("jobs", dead="jobs.dead"), 200)
    expect(root.queue_new("texts", expire_after=600, rate_limit=10, rate_per=60), 200)
    batches.begin(root, "import")
    quotas.limit(cluster.nodes[0], clients[0], queue_bytes=1 << 20)
    root.close()
    targets = [f"127.0.0.1:{port}" for port in ports]
    with prometheus.Prometheus(tmp_path, cluster.ports.take(), targets, ALERTS, "ab") as server:
        server.wait('sum(up{job="insi"}) == 4')
        for query in queries():
            for client in clients:
                expect(client.set("key", "value"), 200)
                expect(client.get("key"), 200)
                expect(client.queue_new("q", lease=600), 200)
                expect(client.push("q", "job"), 200)
                expect(client.ack("q", client.pop("q").json["id"]), 200)
            server.wait(f"count(count by (cluster) ({query})) == 2")
        for name in sorted(set(re.findall(r"insi_[a-z_]+", read(ALERTS)))):
            server.wait(name)
        assert server.query('ALERTS{alertstate="firing"}') == []
    for client in clients:
        client.close()
