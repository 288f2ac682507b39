"""Clients that fill the cache as fast as they can, whatever happens to the nodes."""

import random
from functools import partial

from . import seeds
from .client import Dropped
from .load import Load
from .wait import until

SIZES = [30, 300, 1500, 2100, 20_000, 200_000, 900_000]  # in pages of others, or of their own
KEYS = 3000
KNOWN = {200, 429, 503, 507}  # as docs/reference/http.md has them


class CacheLoad(Load):
    """count clients, spread over the nodes, that set random keys. Use it as a context manager:
    leaving stops them."""

    def __init__(self, nodes, token, count=8, sizes=SIZES, keys=KEYS):
        self.nodes, self.token, self.sizes, self.keys = nodes, token, sizes, keys
        self.counts, self.lost, self.strange = {}, 0, []
        super().__init__(partial(self._run, nodes[number % len(nodes)]) for number in range(count))

    def _run(self, node):
        client, chance = node.client(self.token, timeout=20), random.Random(seeds.draw())
        while not self.stopping.is_set():
            key, value = f"k{chance.randrange(self.keys)}", "v" * chance.choice(self.sizes)
            try:
                answer = client.cache_set(key, value, 3000)
            except Dropped:
                self.lost += 1
                self.stopping.wait(0.02)
                continue
            self.counts[answer.status] = self.counts.get(answer.status, 0) + 1
            if answer.status not in KNOWN:
                self.strange.append(answer)
        client.close()

    def stop(self):
        super().stop()
        assert not self.strange, self.strange[:3]

    def wait_for(self, status, count=1, timeout=60):
        """Until so many more answers had this status."""
        start = self.counts.get(status, 0)
        until(
            lambda: self.counts.get(status, 0) >= start + count,
            f"{count} answers {status}, got {self.counts}",
            timeout,
            0.05,
        )

    def wait_progress(self, timeout=30):
        """Until every node deletes and reads entries, and either takes new ones or says that they
        do not fit."""

        def goes_on(client, key):
            try:
                return (
                    client.cache_delete(key).status == 200
                    and client.cache_get(key).status in (200, 404)
                    and client.cache_set(key, "v").status in (200, 507)
                )
            except Dropped:
                return False

        for node in self.nodes:
            client = node.client(self.token, timeout=10)
            until(lambda: goes_on(client, "k0"), f"the cache of {node.id} goes on", timeout, 0.05)
            client.close()
