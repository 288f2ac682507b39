"""All programs run at once, with default settings and all endpoints, and meet one fault."""

import contextlib
import functools
import os
import time
import traceback

import pytest
from conformance.driver import NAMES

from harness import network, timing
from harness.leading import lead
from harness.load import Load
from harness.wait import Timeout, until

from . import faults, programs

LIBRARIES = NAMES + ["gevent"] * ("python" in NAMES)
WITHOUT_DEADLINES = ["python"]  # nothing interrupts a thread
LEFT_OUT = os.environ.get("INSI_TEST_NO_ADAPTERS", "").split()  # the languages of adapters
RECOVERY_SECONDS = 20  # a program that has not continued by then is stuck
SLACK_SECONDS = 2.5  # beyond a goal, for a busy machine
IN_GATE = "leader-killed"


def make_programs(site, get_driver):
    yield programs.Cluster(site, "http")
    yield programs.Work(site, "insic")
    for name, driver in [(name, get_driver(name)) for name in LIBRARIES]:
        for kind in programs.IN_EACH_LIBRARY:
            if kind.only_streams and site.spares_streams:
                continue
            if kind is not programs.CallsWithDeadline or name not in WITHOUT_DEADLINES:
                yield kind(site, name, driver)
        if name not in LEFT_OUT:
            for adapter, kind in programs.ADAPTERS.get(name, {}).items():
                yield kind(site, adapter)


def wait_settled(site, everyone):
    """A busy machine may elect another leader while the programs start."""
    leader = site.cluster.nodes[faults.LEADER]

    def is_settled(program):
        if site.cluster.named_leader([leader]) is not leader:
            lead(leader)
        return program.is_settled or program.error

    for program in everyone:
        until(functools.partial(is_settled, program), f"{program} has settled", 60, 0.1)


def run(site, everyone, fault):
    """Returns the pause of each program that has continued while the fault lasted."""

    def wake(chosen):
        for program in chosen:
            program.awake.set()

    def have_all_continued():
        working = [one for one in everyone if not one.error]
        return all(one.has_met_fault() and one.has_continued(injected) for one in working)

    load = Load([lambda one=one: one.run(load.stopping) for one in everyone])
    with load, contextlib.ExitStack() as cleanup:
        cleanup.callback(wake, everyone)
        wait_settled(site, everyone)
        woken = time.monotonic()
        wake(one for one in everyone if not one.is_idle)
        until(lambda: everyone[0].has_continued(woken), "the programs work", pause=0.05)
        began = time.monotonic()
        with fault:
            injected = time.monotonic()
            wake(everyone)
            with contextlib.suppress(Timeout):
                until(have_all_continued, "all programs continue", RECOVERY_SECONDS, 0.1)
            pauses = {one: one.pause(began) for one in everyone if one.has_continued(injected)}
        # A node that returns may still hold copies of writes. They must come before the verdict.
        for node in site.cluster.nodes:
            node.wait_ready()
    return pauses


def describe(program, pauses):
    if program.error:
        return "fails"
    if program not in pauses:
        return "stuck"
    if not program.has_met_fault():
        return "missed"
    return f"{pauses[program]:.1f}" if program.goal else "ok"


@pytest.mark.timing
@pytest.mark.parametrize(
    "case",
    [pytest.param(case, marks=[pytest.mark.gate] * (case == IN_GATE)) for case in faults.FAULTS],
)
def test_programs_pause_and_lose_nothing(case, make_cluster, servers, get_driver, record_property):
    fault, node = faults.FAULTS[case]
    try:
        cluster = make_cluster(3, network=fault is faults.cut_off, defaultLeader="node1")
    except network.Unavailable as reason:
        pytest.skip(f"needs a network of its own (root): {reason}")
    cluster.start()
    for member in cluster.nodes:
        servers.callback(member.kill)  # a clean stop of all three takes seconds
    site = faults.Site(cluster, make_cluster, fault, node)
    servers.callback(site.close)
    everyone = list(make_programs(site, get_driver))

    pauses = run(site, everyone, fault(site, node))

    for kind in {type(one) for one in everyone}:
        row = [f"{one.library} {describe(one, pauses)}" for one in everyone if type(one) is kind]
        record_property(f"measured {case}, {kind.__name__}", ", ".join(row))
    problems = [
        f"{one}: {''.join(traceback.format_exception(one.error, limit=-2)) if one.error else 'stuck'}"
        for one in everyone
        if one.error or one not in pauses
    ]
    assert not problems, "\n".join(problems)
    if fault is faults.late:
        longest = max(pause for one, pause in pauses.items() if type(one) is programs.Calls)
        assert longest >= faults.LATE_SECONDS, "the answers were not late"
    for program, pause in pauses.items():
        if not program.has_met_fault():  # a busy machine can make it leave its node too early
            timing.missed.append(f"the fault has missed {program}")
        if program.goal and fault is not faults.late:  # a program may keep a late node
            bound = pauses[everyone[0]] + program.goal + SLACK_SECONDS
            timing.expect_below(pause, bound, f"the pause of {program}")
