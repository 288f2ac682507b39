"""Merged pipelines across the raise to level 12, which brings them."""

from contextlib import closing

import pytest

from harness import merged
from harness.client import expect
from harness.idempotency import BUMP, calls, expect_replay, first_time, send
from harness.wait import until
from harness.workload import Workload

ADDS = [merged.call("/bump", **BUMP)] * 100
READ = calls({"call": "/get", "key": "page"})  # its result is large, so the slots count its bytes


@pytest.mark.parametrize("level", [11])
def test_pipelines_are_merged_once_the_last_node_is_upgraded(make_old, level):
    upgrade = make_old(level=level)
    cluster, token = upgrade.cluster, upgrade.cluster.create_key("merged")
    with closing(upgrade.nodes[0].client(token)) as client:
        expect(client.set("page", "x" * 1000), 200)
        old_result = first_time(send(client, "/transaction", READ, 1))

    with Workload(cluster, hopping=True) as work:
        for node in upgrade.nodes:
            for each in upgrade.nodes:
                with closing(each.client(token)) as client:
                    refusal = (503, "UPGRADE_PENDING") if upgrade.is_new(each) else (400,)
                    expect(merged.attempt(client, ADDS), *refusal)
            upgrade.install(node)
            cluster.wait_leader()
            work.wait_progress()
        upgrade.wait_level()
        work.merges = True
        until(lambda: any(one.client.count(".") > 1 for one in work.ended()), "writes are merged")
    work.check()

    with closing(upgrade.nodes[0].client(token)) as client:
        merged.indexes(merged.merge(client, ADDS))
        expect_replay(send(client, "/transaction", READ, 1), old_result)
        first_time(send(client, "/transaction", calls(), 2))
        assert client.get("n").data == "102"
    cluster.wait_equal()
