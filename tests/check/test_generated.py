"""Both checkers on long random histories: right ones pass, planted faults are found."""

import random

import pytest

from check import linear, witness
from check.history import FAIL, History
from check.linear import VIOLATED
from check.models import CONFLICT, EMPTY, MISSING
from check.random_history import CALLS, Generator


def seeds(count):
    """All but the first two are long."""
    return [0, 1, *(pytest.param(seed, marks=pytest.mark.long) for seed in range(2, count))]


@pytest.mark.parametrize("kind", CALLS)
@pytest.mark.parametrize("seed", seeds(8))
def test_what_a_true_server_answers_passes(kind, seed):
    chance = random.Random(f"{kind} {seed}")
    lost = 0.003 if kind in ("queues", "jobs", "banks") else 0.01
    history = Generator(chance, CALLS[kind], 1500, clients=8, keys=2, lost=lost).run()
    assert not linear.check(history)
    assert not witness.problems(history)


def test_thousands_of_operations_on_a_key_are_judged_in_seconds():
    history = Generator(random.Random(1), CALLS["values"], 4000, clients=10, lost=0.005).run()
    [operations] = history.keys().values()
    verdict = linear.check_key(linear.MODELS[""], operations)
    assert verdict and verdict.steps < 200_000


# ---- planted faults


def state_of(generator, space=""):
    return generator.server.states.get((space, "k0"))


def restore(generator, state, space=""):
    generator.server.states[(space, "k0")] = state


def stale_read(generator):
    first = generator.alone("set", value="first")
    generator.alone("set", value="second")
    read = generator.alone("get")
    read.result, read.index = first.result or "first", first.index


def lost_write(generator):
    generator.alone("set", value="kept")
    kept, index = state_of(generator), generator.server.index
    generator.alone("set", value="lost")
    restore(generator, kept)
    generator.server.written[("", "k0")] = index
    generator.alone("get")


def doubled_write(generator):
    write = generator.alone("set", value="first")
    generator.alone("set", value="second")
    generator.alone("get")
    generator.server.carry_out(write)
    generator.alone("get")


def refused_write_that_happened(generator):
    write = generator.alone("set", value="refused")
    write.outcome, write.index = FAIL, None
    generator.alone("get")


def two_winners(generator):
    generator.alone("set", value="a")
    generator.alone("cas", old="a", new="b")
    restore(generator, "a")
    generator.alone("cas", old="a", new="c")


def lost_delete(generator):
    generator.alone("set", value="back again")
    kept, index = state_of(generator), generator.server.index
    generator.alone("delete")
    restore(generator, kept)
    generator.server.written[("", "k0")] = index
    generator.alone("get")


def doubled_bump(generator):
    generator.alone("get")
    bump = generator.alone("bump", by=1)
    bump.result, bump.index = generator.server.carry_out(bump)


def lost_bump(generator):
    kept = state_of(generator)
    generator.alone("bump", by=1)
    restore(generator, kept)
    generator.alone("bump", by=1)


def doubled_add(generator):
    generator.alone("atomic/get")
    add = generator.alone("atomic/add", delta=1)
    add.result, add.index = generator.server.carry_out(add)


def counter_that_went_back(generator):
    generator.alone("atomic/add", delta=5)
    generator.alone("atomic/get").result -= 5


def queue_of(generator, *items):
    for call in ("delete", "new"):
        generator.alone("queue/" + call)
    for item in items:
        generator.alone("queue/push", value=item)


def doubled_pop(generator):
    queue_of(generator, "a", "b")
    generator.alone("queue/pop")
    restore(generator, ("a", "b"), "queue")
    generator.alone("queue/pop")


def exchanged_pops(generator):
    queue_of(generator, "a", "b")
    first, second = generator.alone("queue/pop"), generator.alone("queue/pop")
    first.result, second.result = second.result, first.result


def lost_item(generator):
    queue_of(generator, "a", "b")
    restore(generator, ("b",), "queue")
    generator.alone("queue/pop")


def wrongly_empty(generator):
    queue_of(generator, "a")
    generator.alone("queue/pop").result = EMPTY


def lost_queue(generator):
    queue_of(generator, "a")
    generator.alone("queue/length").result = MISSING


def acked_job_that_came_back(generator):
    generator.alone("job/push", value="a")
    while (popped := generator.alone("job/pop").result) != "a/1":
        assert popped != EMPTY
    kept = state_of(generator, "job")
    generator.alone("job/ack", value="a", attempt=1)
    restore(generator, kept, "job")
    generator.alone("job/nack", value="a", attempt=1)


def lost_job(generator):
    generator.alone("job/push", value="a")
    generator.alone("job/push", value="b")
    while generator.alone("job/pop").result != "a/1":
        pass
    generator.alone("job/nack", value="a", attempt=1)
    generator.alone("job/pop").result = "b/1"


def move_to_queue(generator):
    """A transfer over two workers, from the counter. Returns it."""
    books = state_of(generator, "bank")
    if books.counter == 0:
        source = "value" if books.value else "queue"
        generator.alone("bank/transfer", source=source, target="counter")
    return generator.alone("bank/transfer", source="counter", target="queue")


def forge(generator, **amounts):
    restore(generator, state_of(generator, "bank").plus(**amounts), "bank")


def lost_verdict(generator):
    move_to_queue(generator)
    forge(generator, queue=-1, cacheq_moves=-1)


def part_applied_twice(generator):
    move_to_queue(generator)
    forge(generator, queue=1, cacheq_moves=1)


def part_of_a_refused_transaction(generator):
    refused = generator.alone("bank/transfer", source="value", target="queue", old=99)
    assert refused.result == CONFLICT
    forge(generator, queue=1, cacheq_moves=1)


def half_seen_for_a_moment(generator):
    """Each read alone would be right, because the transfer is still under way."""
    transfer = move_to_queue(generator)
    generator.alone("bank/read", of="counter")
    generator.alone("bank/read", of="queue").result -= 1
    generator.now += 1
    transfer.returned = generator.now


def half_seen_in_one_read(generator):
    transfer = move_to_queue(generator)
    read = generator.alone("bank/batchget", of=("counter", "transfers"))
    counter, transfers = map(int, read.result.split())
    read.result = f"{counter + 1} {transfers}"
    generator.now += 1
    transfer.returned = generator.now


# For those marked with 0 a lost answer elsewhere could be the explanation.
FAULTS = [
    (stale_read, "values", 0.01),
    (lost_write, "values", 0.01),
    (doubled_write, "values", 0.01),
    (refused_write_that_happened, "values", 0.01),
    (two_winners, "values", 0.01),
    (lost_delete, "values", 0.01),
    (doubled_bump, "bumps", 0),
    (lost_bump, "bumps", 0),
    (doubled_add, "counters", 0),
    (counter_that_went_back, "counters", 0),
    (doubled_pop, "queues", 0.01),
    (exchanged_pops, "queues", 0),
    (lost_item, "queues", 0),
    (wrongly_empty, "queues", 0),
    (lost_queue, "queues", 0),
    (acked_job_that_came_back, "jobs", 0),
    (lost_job, "jobs", 0),
    (lost_verdict, "banks", 0.01),
    (part_applied_twice, "banks", 0.01),
    (part_of_a_refused_transaction, "banks", 0.01),
    (half_seen_for_a_moment, "banks", 0),
    (half_seen_in_one_read, "banks", 0),
]
SEEN_BY_INDEX = {
    stale_read,
    lost_write,
    doubled_write,
    refused_write_that_happened,
    lost_delete,
}


@pytest.mark.parametrize("seed", seeds(4))
@pytest.mark.parametrize(
    "plant, kind, lost", FAULTS, ids=lambda value: getattr(value, "__name__", "")
)
def test_a_planted_fault_is_found(plant, kind, lost, seed):
    chance = random.Random(f"{plant.__name__} {seed}")
    generator = Generator(chance, CALLS[kind], 300, clients=6, lost=lost)
    generator.run()
    plant(generator)
    generator.count = 600
    history = generator.run()
    assert [verdict.verdict for verdict in linear.check(history).values()] == [VIOLATED]
    if plant in SEEN_BY_INDEX:
        assert witness.problems(history)


# ---- what the witness alone sees


def true_history():
    return Generator(random.Random(7), CALLS["values"], 400, clients=4, keys=3, lost=0).run()


def written(history):
    return [one for one in history.operations if one.call == "set" and one.index]


def test_an_index_given_twice_is_found():
    history = true_history()
    first, second = written(history)[:2]
    second.index = first.index
    assert any("given twice" in problem for problem in witness.problems(history))


def test_indexes_against_the_order_in_time_are_found():
    history = true_history()
    first, last = written(history)[0], written(history)[-1]
    first.index, last.index = last.index, first.index
    assert any("not after index" in problem for problem in witness.problems(history))


def test_a_read_with_another_writes_index_is_found():
    history = true_history()
    writes = {one.index: one for one in written(history)}
    read = next(one for one in history.operations if one.call == "get" and one.index in writes)
    read.result += "x"
    assert any("not what was written" in problem for problem in witness.problems(history))


# ---- files


def test_a_history_comes_back_from_its_file(tmp_path):
    history = Generator(random.Random(3), CALLS["values"], 100, lost=0.1).run()
    path = tmp_path / "history.jsonl"
    history.write(path)
    again = History.read(path)
    assert [one.text() for one in again.operations] == [one.text() for one in history.operations]
    assert not linear.check(again)
