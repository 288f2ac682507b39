"""docs/guide/transactions.md: its scripts run as they are printed, also in the cases that it warns of."""

import json

import pytest

from harness.shell import Shell, scripts
from harness.wait import until

ORDER, DEPOSIT, TRANSFER, READ, WORK, REPORT = scripts("guide/transactions.md")
# The first run does not end until the test removes the file "held".
PRICE_OF = """#!/bin/bash
if mv hold held 2> /dev/null; then while [ -e held ]; do sleep 0.01; done; fi
echo $(($1 * 10))
"""


@pytest.fixture
def shell(shared, token, tmp_path):
    with Shell(tmp_path, shared, token) as made:
        yield made


def counter(api, key):
    return api.atomic_get(key).json["value"]


def test_a_refused_order_leaves_nothing(shell, api):
    before = api.publish("orders", "before").index
    assert shell.run(ORDER).splitlines()[-3:] == ["1: sold", "2: sold", "3: failed"]
    assert api.iterate("order:").data == ["order:1", "order:2"]
    assert counter(api, "seats") == 0
    assert [item["value"] for item in api.pop("invoices", count=3).json["items"]] == ["1", "2"]
    api.publish("orders", "after")
    events = shell.run(f"insic -o json subscribe orders --after {before} | head -n 3").splitlines()
    assert [json.loads(event)["data"] for event in events] == [{"order": 1}, {"order": 2}, "after"]


def test_transfers_keep_the_sum(shell):
    shell.run(DEPOSIT)
    transfers = []
    for _ in range(5):
        transfers.append(shell.start(TRANSFER))
        assert sum(map(int, shell.run(READ).split())) == 100
    assert sorted(transfer.wait(60) for transfer in transfers) == [0, 0, 0, 1, 1]
    assert shell.run(READ) == "10\n90\n"


def test_a_job_that_runs_twice_counts_once(shell, api, tmp_path):
    (tmp_path / "price-of").write_text(PRICE_OF)
    (tmp_path / "price-of").chmod(0o755)
    (tmp_path / "hold").touch()
    shell.run(ORDER)
    api.queue_new("invoices", lease=2)  # the test does not wait for a minute
    shell.start("exec 2> errors\n" + WORK)
    until((tmp_path / "held").exists, "the slow worker has a job", 30)
    shell.start(WORK)
    until(lambda: counter(api, "revenue") == 30, "the other worker has done both jobs", 60, 0.05)
    (tmp_path / "held").unlink()
    until(lambda: "LEASE_LOST" in (tmp_path / "errors").read_text(), "the slow one is refused", 30)
    assert counter(api, "revenue") == 30
    assert [api.get(f"invoice:{number}").data for number in (1, 2)] == ["10", "20"]


def test_an_earlier_holder_cannot_write(shell, api):
    fence = api.acquire("report", ttl=60).json["fence"]
    api.release("report", fence)
    shell.run(REPORT)
    late = f"! INSI_LOCK=report INSI_FENCE={fence} bash write-report 'too late' 2>&1"
    assert "LOCK_LOST" in shell.run(late)
    assert api.get("report").data == "all is well"
