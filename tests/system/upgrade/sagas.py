"""Jobs that stay in the middle of their steps while the nodes change their release."""

from contextlib import closing

from harness.client import expect
from harness.journals import postpone, shown, signal, step

FIRST_ENTRIES = "flight", "#try 1 hotel", "#try 2 hotel", "#failed hotel"


class Sagas:
    """Each saga has a step that has failed for good. It is running, waiting, or a dead letter."""

    def __init__(self, cluster):
        self.token = cluster.create_key("sagas")
        self.journals = {}  # what each job must have, by its id
        self.running, self.waiting, self.dead = [], [], []  # their last leases
        self.index = 0  # of the last new entry
        with closing(cluster.wait_leader().client(self.token)) as client:
            expect(client.queue_new("q", lease=600, max_attempts=2, dead="dead"), 200)

    def advance(self, node):
        """Lets each saga take a step, and return to its state. Then begins one more in each state."""
        with closing(node.client(self.token)) as client:
            self._resume(client)
            for leases in self.running, self.waiting, self.dead:
                for lease in leases:
                    self._record(client, lease, f"undo after {self.index}")
                leases.append(self._begin(client))
            for lease in self.waiting:
                postpone(client, lease)
            for lease in self.dead:
                expect(client.nack("q", lease["id"], dead=True), 200)

    def finish(self, node):
        with closing(node.client(self.token)) as client:
            self._resume(client)
            for lease in self.running + self.waiting + self.dead:
                expect(client.ack("q", lease["id"]), 200)

    def _begin(self, client):
        job = expect(client.push("q", "trip"), 200).json["job"]
        self.journals[job] = []
        lease = self._pop(client, job)
        for name in FIRST_ENTRIES:
            self._record(client, lease, name)
        return lease

    def _resume(self, client):
        """Afterwards, all sagas have a lease, and none can record an entry twice."""
        for lease in self.running:
            assert shown(client, lease["job"])["journal"] == self.journals[lease["job"]]
        for place, lease in enumerate(self.waiting):
            expect(signal(client, lease["job"]), 200)
            self.journals[lease["job"]].append({"signal": "go", "value": "2"})
            self.waiting[place] = self._pop(client, lease["job"])
        for place, lease in enumerate(self.dead):
            expect(client.queue_move("dead", jobs=[lease["job"]]), 200)
            self.dead[place] = self._pop(client, lease["job"])
        for lease in self.running + self.waiting + self.dead:
            expect(step(client, lease, FIRST_ENTRIES[-1]), 409, "CONFLICT")

    def _pop(self, client, job):
        lease = expect(client.pop("q"), 200).json
        assert (lease["job"], lease["attempt"]) == (job, 1)
        assert lease.get("journal", []) == self.journals[job]
        return lease

    def _record(self, client, lease, name):
        self.index = expect(step(client, lease, name, '"é"', renew=True), 200).json["index"]
        self.journals[lease["job"]].append({"step": name, "value": '"é"'})
