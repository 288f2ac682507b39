"""The Go library's merged writes, beside what clients/go/merge_test.go cannot set up: past
states, and a node's limits and metrics."""

import json
import subprocess
from contextlib import closing

import pytest
from conformance import reading
from conformance.driver import command, environment
from conformance.proxy import Proxy

from harness import metrics
from harness.archives import Archive
from harness.client import expect
from harness.rescue import HISTORY, rescue_node, wait_history

pytestmark = pytest.mark.long


def crowd(node, token, count, callers):
    """Returns the index of each key, and the merged pipelines that the program has sent."""
    with closing(Proxy([node])) as proxy:
        output = subprocess.check_output(
            command("bench", "go", "crowd", count, callers),
            env=environment(INSI_ENDPOINT=proxy.urls[0], INSI_API_KEY=token),
        )
    return json.loads(output), [one for one in proxy.pipelines if one.is_merged]


def test_metrics_count_each_merged_call_under_its_route(cluster, node):
    _, merged = crowd(node, cluster.create_key("app"), 200, 50)
    assert merged
    with closing(node.root()) as root:
        assert metrics.read(root).get("http_requests_total", route="/set", status="200") == 200


def test_a_past_state_has_exactly_the_writes_below_its_index(make_cluster, tmp_path):
    cluster = make_cluster(**HISTORY).start()
    [node], token = cluster.nodes, cluster.create_key("app")
    archive = Archive(cluster, tmp_path / "archive")
    wait_history(cluster)
    archive.catch_up()
    indexes, merged = crowd(node, token, 192, 64)
    sets = max((one.calls for one in merged if one.calls[0].call == "/set"), key=len)
    archive.catch_up()
    for source, call in (node.data, sets[1]), (archive.folder, sets[-1]):
        point = indexes[call.json["key"]]
        with (
            rescue_node(cluster, source, point) as past,
            closing(past.nodes[0].client(token)) as api,
        ):
            assert reading.values(api).keys() == {key for key in indexes if indexes[key] < point}


def test_the_results_of_many_short_programs_leave_space_for_a_transaction(make_cluster):
    cluster = make_cluster(cache={"maxBytes": "24MiB"}).start()
    with closing(cluster.tenant("app")) as api:
        expect(api.cache_set("page", "v" * 900_000, ttl=600), 200)
        programs_that_merged = 0
        for _ in range(200):
            programs_that_merged += bool(crowd(cluster.nodes[0], api.token, 250, 250)[1])
            expect(api.post("/queue/purge", {"key": "crowd"}), 200)
        assert programs_that_merged > 100
        calls = [
            {"call": "/cache/get", "key": "page"},
            {"call": "/cache/set", "key": "seen", "value": "1"},
        ]
        expect(api.post("/transaction", {"do": calls}, "its key"), 200)
