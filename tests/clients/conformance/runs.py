"""Lets a test play a handler with steps, one action at a time. See "Steps" in ../README.md."""

import queue

from harness.client import expect
from harness.wait import Timeout, until

from .driver import PATIENCE

PARKING = {"js", "go"}  # their calls never return once a stop has refused a step
STEP_FAILURES = "StepFailed", "STEP_FAILED", "ChildFailed", "CHILD_FAILED", "ChildError"


def step(name, tries=None):
    return {"op": "step", "name": name} | ({"tries": tries} if tries else {})


def sleep(name, duration=600):
    return {"op": "sleep", "name": name, "duration": duration}


def wait(name, timeout=600):
    return {"op": "wait", "name": name, "timeout": timeout}


def call(name, queue, data, **options):
    return {"op": "call", "name": name, "queue": queue, "data": data} | options


def call_many(name, queue, keys, **options):
    """Each child's value is its key."""
    children = {key: {"queue": queue, "data": key} for key in keys}
    return {"op": "call_many", "name": name, "children": children} | options


def branch(*actions):
    return {"op": "branch", "do": actions}


def is_suspension(ask):
    return bool(ask.error) and ask.error["type"].lower().endswith("suspended")


def is_step_failure(ask):
    return bool(ask.error) and ask.error["type"] in STEP_FAILURES


def is_cancel(ask):
    return bool(ask.error) and ask.error["type"] in ("Cancelled", "CANCELLED")


class Run:
    """One call of the handler. It waits in `ask` whenever no action is under way."""

    def __init__(self, ask):
        self.ask, self.value = ask, ask.value
        self.arrivals = queue.SimpleQueue()

    @property
    def attempt(self):
        return self.ask.attempt

    def start(self, *actions, **members):
        self.ask.answer(do=actions, **members)

    def next(self):
        """The next ask: that of a step's function, or the outcome of the actions."""
        try:
            ask = self.arrivals.get(timeout=PATIENCE)
        except queue.Empty:
            raise Timeout(f"the handler is silent for {PATIENCE} s") from None
        if not ask.step:
            self.ask = ask
        return ask

    def outcome(self):
        ask = self.next()
        assert not ask.step, f"step {ask.step!r} must not run"
        return ask

    def results(self):
        ask = self.outcome()
        assert not ask.error, ask.error
        return ask.results

    def error(self):
        """The message of the error with which the actions fail."""
        ask = self.outcome()
        assert ask.error, ask.results
        assert not (is_suspension(ask) or is_step_failure(ask) or is_cancel(ask)), ask.error
        return ask.error["message"]

    def failure(self):
        """The same for StepFailed."""
        ask = self.outcome()
        assert is_step_failure(ask), ask.error or ask.results
        return ask.error["message"]

    def is_waiting(self, db):
        """Whether no outcome has come, although the driver has had the time for a write."""
        db("set", key="meanwhile", value="1")
        return self.arrivals.empty()

    def begin(self, *names, tries=None):
        """Starts these steps side by side. Returns the asks of their functions, in that order."""
        self.start(*(step(name, tries) for name in names))
        return self.functions(*names)

    def functions(self, *names):
        asks = {(ask := self.next()).step: ask for _ in names}
        assert asks.keys() == set(names), f"{names} must run: {self.ask.error or self.ask.results}"
        return [asks[name] for name in names]

    def step(self, name, tries=None, **answer):
        """The library must call the step's function, and then return. Gives the step's result."""
        self.begin(name, tries=tries)[0].answer(**answer)
        return self.results()[0]

    def fail_step(self, name, tries=None, **answer):
        """The same for a step that fails, by default in its function. Gives the error."""
        self.begin(name, tries=tries)[0].answer(**answer or {"fail": "a hiccup"})
        return self.error()

    def fail_for_good(self, name, tries=1, **answer):
        """The same for a step that ends in StepFailed."""
        self.begin(name, tries=tries)[0].answer(**answer or {"fail": "hopeless"})
        return self.failure()

    def has_failed(self, action):
        """The action must end in StepFailed without any step's function. Gives the error."""
        self.start(action)
        return self.failure()

    def passes(self, action, **members):
        """The action must return without any step's function. Gives its result."""
        self.start(action, **members)
        return self.results()[0]

    def refuses(self, *actions):
        self.start(*actions)
        return self.error()

    def suspends(self, action, **members):
        """The action must suspend the job. The handler then ends with that error."""
        self.start(action, **members)
        assert is_suspension(self.outcome()), self.ask.error or self.ask.results
        self.reraise()

    def is_cancelled(self, action):
        self.start(action)
        assert is_cancel(self.outcome()), self.ask.error or self.ask.results

    def ends_at_stop(self, work, **ending):
        """A stop has refused a step. Only Python's handler learns of that, and passes it on."""
        if self.ask.driver.name not in PARKING:
            assert is_suspension(self.outcome())
            self.end(**ending or {"raise": True})
        work.result()
        assert self.arrivals.empty(), "the handler must not continue"

    def reraise(self):
        self.end(**{"raise": True})

    def end(self, **members):
        self.ask.answer(**members)


class Player:
    """A worker whose handler the test plays."""

    def __init__(self, jobs, **options):
        self.runs, self.begun = {}, queue.SimpleQueue()
        options = {"concurrency": 1, "retry_delay": 0, "blind": True} | options
        self.work = jobs.start("queue.work", handler=self._receive, **options)

    def _receive(self, ask):
        if ask.run:
            self.runs[ask.run].arrivals.put(ask)
        else:
            self.runs[ask.number] = run = Run(ask)
            self.begun.put(run)

    def next(self):
        try:
            return self.begun.get(timeout=PATIENCE)
        except queue.Empty:
            raise Timeout(f"no run of {self.work} begins for {PATIENCE} s") from None

    def stop(self):
        self.work.stop()
        assert self.begun.empty(), "the job must not run again"


def find(api, job, queue="jobs"):
    """The job with its journal, or an empty object."""
    answer = api.get_path("/queue/items", key=queue, job=job, journal="true")
    found = [] if answer.status == 404 else expect(answer, 200).data
    return found[0] if found else {}


def steps_of(item):
    return [entry["step"] for entry in item.get("journal", []) if "step" in entry]


def wait_state(api, job, state, queue="jobs"):
    def has_state():
        return (item := find(api, job, queue)).get("state") == state and item

    return until(has_state, f"the job is {state} in {queue!r}", PATIENCE, 0.02)


def wait_dead(api, job):
    return wait_state(api, job, "ready", "dead")


def wait_gone(api, job):
    until(lambda: not find(api, job), "the job has left its queue", PATIENCE, 0.02)


def wait_completed(api, count=1):
    def is_completed():
        return expect(api.queue_length("jobs"), 200).json["completed"] == count

    until(is_completed, f"{count} jobs are completed", PATIENCE, 0.02)
