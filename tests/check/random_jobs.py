"""Random calls on the queues of job_accounts.py, for real clusters and generated histories."""

import collections
import random

from .job_accounts import DEAD, QUEUES, SPARE, WORK

WEIGHTS = {
    "push": 30,
    "pop": 22,
    "ack": 8,
    "nack": 14,
    "move": 7,
    "retry": 3,
    "remove": 6,
    "purge": 2,
    "pause": 3,
    "count": 5,
}
STATES = ("ready", "leased", "delayed")


class JobCalls:
    """Chooses calls that name jobs from recent answers. So they often find their jobs, and often
    collide with the calls of other clients. All clients of a history share it."""

    def __init__(self) -> None:
        self.seen = collections.deque(maxlen=20)  # (queue, job)
        self.leases = collections.deque(maxlen=20)  # (queue, item)

    def learn(self, queue: str, items: list[dict]) -> None:
        self.seen.extend((queue, item["job"]) for item in items[:3])
        self.leases.extend((queue, item) for item in items if "id" in item)

    def read(self, chance: random.Random) -> tuple[str, dict]:
        return "jobs/items", {"queue": chance.choice(QUEUES), "state": chance.choice(STATES)}

    def write(self, chance: random.Random, name: object) -> tuple[str, dict]:
        """name: unique in the history."""
        kind = chance.choices(list(WEIGHTS), list(WEIGHTS.values()))[0]
        queue, delay = chance.choice([WORK, WORK, SPARE]), chance.choice([0, 0, 0, 0.2])
        if kind in ("ack", "nack"):
            try:
                queue, item = self.leases.pop()  # once: a repeated ack has the first one's index
                arguments = {"queue": queue, "jobs": [item["job"]], "id": item["id"]}
                return f"jobs/{kind}", arguments | ({"delay": delay} if kind == "nack" else {})
            except IndexError:
                kind = "pop"
        if kind in ("move", "remove") and self.seen:
            return f"jobs/{kind}", self._named(chance, kind)
        if kind == "retry":
            return "jobs/move", {"queue": DEAD, "to": WORK}
        if kind == "pop":
            return "jobs/pop", {"queue": queue, "count": chance.choice([1, 3])}
        if kind == "purge":
            # A job may be in WORK or DEAD. Purging both keeps later counts exact.
            queues, counts = chance.choice(
                [([SPARE], False), ([SPARE], True), ([WORK, DEAD], True)]
            )
            return "jobs/purge", {"queues": queues, "counts": counts}
        if kind == "pause":
            return "jobs/pause", {"queue": queue, "paused": chance.random() < 0.25}
        if kind == "count":
            return "jobs/count", {}
        return "jobs/push", {"queue": queue, "value": f"v{name}", "delay": delay}

    def _named(self, chance: random.Random, kind: str) -> dict:
        chosen = chance.choices(list(self.seen), k=chance.choice([1, 1, 1, 2]))
        queue = chosen[0][0]
        arguments = {"queue": queue, "jobs": sorted({job for _, job in chosen})}
        if kind == "move":
            arguments["to"] = chance.choice([one for one in (WORK, SPARE) if one != queue])
        return arguments
