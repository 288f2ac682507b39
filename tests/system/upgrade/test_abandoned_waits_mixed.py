"""Nodes of 0.7.0 do not count the grants of a lock, so those of their time are never given back."""

import json
import signal
from contextlib import closing

from harness import timing
from harness.client import BASE, expect
from harness.wait import until


def abandon(node, token, key, witness):
    """Sends a copy, and leaves when it has been applied, but before `node` can know that."""
    body = json.dumps({"key": key, "wait": 60, "ttl": 3600})
    headers = {"Authorization": f"Bearer {token}", "Idempotency-Key": key}
    with closing(node.client(token)) as client:
        with timing.expiring():  # this call opens its session
            expect(client.acquire(key + " warms up", wait=20, ttl=0.1), 200)
        node.signal_worker("storage", signal.SIGSTOP)
        try:
            client.connection.request("POST", f"{BASE}/lock/acquire", body, headers)
            until(lambda: witness.lock_get(key).json["holders"], "the lock is granted")
            client.close()
        finally:
            node.signal_worker("storage", signal.SIGCONT)


def test_only_locks_of_level_7_are_given_back(make_old):
    upgrade = make_old(new=2, level=6)
    cluster, (first, second, last) = upgrade.cluster, upgrade.nodes
    token = cluster.settings.root_token()  # the check of an API key could wait for storage
    upgrade.lead(last)
    with closing(second.client(token)) as witness:
        abandon(first, token, "old", witness)
        expect(witness.acquire("old", wait=0.5), 409, "CONFLICT")
        (holder,) = witness.lock_get("old").json["holders"]
        cluster.wait_equal()

        upgrade.install(last)
        upgrade.wait_level()
        upgrade.lead(last)
        body = {"key": "old", "wait": 60, "ttl": 3600}
        retry = expect(witness.post("/lock/acquire", body, key="old"), 200)
        assert retry.json["fence"] == holder["fence"]
        abandon(first, token, "new", witness)
        expect(witness.acquire("new", wait=20), 200)
    cluster.wait_equal()
