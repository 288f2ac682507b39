"""The Python examples of the README and of docs/guide/ run as they are printed.

Tests only shorten their leases and intervals. tests/system/docs/ runs the shell scripts.
test_guide_tabs.py runs the examples that come in three languages; some get faults and races here.
"""

import contextlib
import hashlib
import os
import re
import shlex
import signal
import sqlite3

import pytest
from guide_tabs import WHOLE_LINES
from test_python import PYTHON

from harness import binaries
from harness.client import expect
from harness.shell import Shell, scripts
from harness.wait import until

(CONNECT,) = scripts("guide/clients.md", "python", "Before you begin")
FILES = 12
# The first call suspends its whole process, renewals included. kill(2) would signal the main
# thread, and the handler's thread could commit before that one runs.
PRICE_OF = """
import os, signal

def price_of(number):
    if os.path.exists("hold"):
        os.remove("hold")
        signal.raise_signal(signal.SIGSTOP)
    return int(number) * 10
"""
REFUSAL = """
def refusal(call):
    try:
        call()
    except insi.Error as error:
        return type(error).__name__
"""


def examples(page, section=None):
    return scripts(f"guide/{page}.md", "python", section)


def python(*parts, first=CONNECT):
    """The shell command that runs these parts as one program."""
    return "exec " + shlex.join([PYTHON, "-u", "-c", "\n".join([WHOLE_LINES, first, *parts])])


def replaced(example, old, new):
    assert old in example
    return example.replace(old, new)


def lines(path):
    return path.read_text().splitlines() if path.exists() else []


def lengths(api, key):
    queue = api.queue_length(key).json
    return queue["length"], queue["leased"], queue["delayed"]


def counter(api, key):
    return api.atomic_get(key).json["value"]


@pytest.fixture
def shell(shared, token, tmp_path):
    with Shell(tmp_path, shared, token) as made:
        yield made


def test_a_fixed_api_key_works(shell, root):
    (script,) = scripts("reference/clients.md", "sh", "A fixed API key")
    printed = shell.run(f"ROOT_TOKEN={root.token}\n{script}insic set a fixed && insic get a")
    assert printed.split()[-1] == "fixed"


def test_the_ten_lines_of_the_readme_run_alone(shell, api, tmp_path):
    (program,) = scripts("../README.md", "python")
    assert sum(map(bool, program.splitlines())) == 10
    process = shell.start(python(first=program) + " >billed")
    until(lambda: counter(api, "takings") == 20, "the sale is billed", 30, 0.05)
    process.terminate()
    assert process.wait(30) == 0
    assert lines(tmp_path / "billed") == ["billing {'id': 9, 'total': 20}"]
    assert (counter(api, "seats"), api.get("sale:9").data) == (3, "2 seats")


@pytest.mark.extra
@pytest.mark.slow
@pytest.mark.timeout(600)
def test_the_readme_installs_the_library_and_runs_its_program(shell, api, tmp_path):
    install = scripts("../README.md")[-1].splitlines(keepends=True)[-1]
    assert install in scripts("guide/start.md")
    (tmp_path / "clients").symlink_to(os.path.join(binaries.SOURCE, "clients"))
    (tmp_path / "sale.py").write_text(*scripts("../README.md", "python"))
    shell.how["env"] = os.environ | shell.how["env"]  # with the user's settings of pip
    process = shell.start(f"set -e; exec >output\n{install}exec python sale.py")

    def has_billed():
        assert process.poll() is None
        return counter(api, "takings") == 20

    until(has_billed, "the sale is billed", 500, 0.1)
    process.terminate()
    assert process.wait(30) == 0
    assert lines(tmp_path / "output")[-1] == "billing {'id': 9, 'total': 20}"


def test_the_tour(shell, shared, token):
    first, kinds, sale = examples("start")
    first = replaced(replaced(first, ":8443", f":{shared.http_port}"), "insi_…", token)
    again = f"print(refusal(lambda: {sale.splitlines()[2]}))"
    assert shell.run(python(kinds, sale, REFUSAL, again, first=first)).splitlines() == [
        "4 apples",
        "['cart:7']",
        "ada",
        "5",
        "7.png",
        "nobody else does this now",
        "{'id': 9}",
        "Insufficient",
    ]


def test_many_keys_are_read_and_deleted(shell):
    program = python(*examples("values", "Prefix scans, ranges and pagination"))
    assert shell.run(program).splitlines()[-2:] == ["paid None", "30"]


def test_blobs(shell, tmp_path):
    cat, dog = bytes(range(256)), bytes(range(255, 0, -1))
    (tmp_path / "cat.png").write_bytes(cat)
    (tmp_path / "dog.png").write_bytes(dog)
    late = "print(refusal(lambda: db.blobs.put('img/cat.png', b'', if_index=known.index)))"
    printed = shell.run(python(*examples("blobs"), REFUSAL, late))
    assert printed == "img/cat.png image/png\nPreconditionFailed\n"
    assert (tmp_path / "copy.png").read_bytes() == cat
    shell.run("insic blob get img/cat.png copy.png")
    assert (tmp_path / "copy.png").read_bytes() == dog


# ---- jobs


def writer_of(pipe):
    """An end to write to, as soon as somebody reads from the named pipe."""
    with contextlib.suppress(OSError):
        return os.open(pipe, os.O_WRONLY | os.O_NONBLOCK)
    return None


@pytest.mark.slow
def test_a_pool_that_is_killed_loses_no_job(shell, api, tmp_path):
    work, push = examples("jobs", "Worker pools") + examples("jobs", "Pushing a job")
    work = python(replaced(work, "lease=10", "lease=4"))
    report = tmp_path / "report.txt"
    os.mkfifo(report)
    shell.run(python(push))
    for number in range(FILES):
        (tmp_path / f"{number}.txt").write_text(f"text {number}\n" * 1000)
        api.push("sums", f'{{"file":"{number}.txt"}}')
    api.push("sums", '{"file":"missing.txt"}')
    assert lengths(api, "sums") == (FILES + 2, 0, 0)

    pool = shell.start(work)
    pipe = until(lambda: writer_of(report), "a consumer reads the report", 30)
    shell.kill(pool)
    os.close(pipe)
    report.unlink()
    report.write_text("the report\n")
    shell.start(work)
    until(lambda: lengths(api, "sums") == (0, 0, 0), "the pool has done its jobs", 60, 0.05)
    for file in tmp_path.glob("*.txt"):
        written = file.with_suffix(".txt.sha256").read_text()
        assert written == hashlib.sha256(file.read_bytes()).hexdigest()
    assert "missing.txt" in api.pop("sums.dead").json["value"]


# ---- locks


def test_an_earlier_holder_cannot_write(shell, api, tmp_path):
    inside, outside = examples("locks", "Taking a lock") + examples("locks", "Fencing tokens")
    late = "print(refusal(db.tx().holds(lock).set('report', 'too late').commit))"
    with contextlib.closing(sqlite3.connect(tmp_path / "reports.db", isolation_level=None)) as sql:
        sql.execute("CREATE TABLE report AS SELECT 'nothing yet' AS text, 0 AS fence")
        assert shell.run(python(inside, REFUSAL, late, outside)) == "LockLost\n"
        assert api.get("report").data == "all is well"
        assert sql.execute("SELECT text FROM report").fetchall() == [("all is well",)]

        sql.execute("UPDATE report SET text = 'of a later holder', fence = fence + 1000000")
        assert shell.start(python(outside)).wait(60) == 1
        assert sql.execute("SELECT text FROM report").fetchall() == [("of a later holder",)]


@pytest.mark.slow
def test_another_one_leads_when_the_leader_dies(shell, api, tmp_path):
    lead = python(*examples("locks", "Leader election")) + " >>served"

    def fences():
        return [int(fence) for fence in re.findall(r"\d+", "\n".join(lines(tmp_path / "served")))]

    first = shell.start(lead)
    until(fences, "somebody leads", 30, 0.05)
    shell.start(lead)
    until(lambda: api.lock_get("leader").json["waiting"] == 1, "the other one waits", 30, 0.05)
    shell.kill(first)
    (leader,) = set(fences())
    until(lambda: fences()[-1] > leader, "the other one leads", 60, 0.05)
    assert len(set(fences())) == 2


# ---- coming from Redis


def test_the_recipes_for_redis_hold_under_concurrency(shell, api):
    sets, hashes, feed, limit, _ = examples("redis")
    race = f"""
from concurrent.futures import ThreadPoolExecutor

def race(call):
    with ThreadPoolExecutor(8) as pool:
        return sum(map(bool, pool.map(call, range(24))))

print(race(lambda n: sadd("s", n // 4)), race(lambda n: srem("s", n // 8)))
race(lambda _: {hashes.splitlines()[1].partition("#")[0]})
time.time = lambda: 1.0
race(lambda n: post("at once"))
print(sum(entry.value == "at once" for entry in db.cache.list("feed/")))
print(race(lambda _: db.throttle("bob", limit=10, per=600, wait=0)))
began = time.monotonic()
assert db.throttle("eve", limit=1, per=0.3, wait=0)
while not db.throttle("eve", limit=1, per=0.3, wait=0):
    time.sleep(0.02)
print(time.monotonic() - began > 0.29)
"""
    printed = shell.run(python(sets, feed, limit, race)).splitlines()
    assert printed[-4:] == ["6 3", "24", "10", "True"]
    assert api.iterate("s/").data == ["s/3", "s/4", "s/5"] and counter(api, "s") == 3
    assert api.get("user/7/logins").data == "24"


def test_an_elected_leader_that_lost_its_lock_stands_again(shell, api):
    shell.start(python(replaced(examples("redis")[4], "wait(1)", "wait(0.05)")))
    until(lambda: counter(api, "rounds"), "it leads", 30, 0.05)
    (holder,) = api.lock_get("leader").json["holders"]
    calls = [
        {"call": "/lock/release", "key": "leader", "fence": holder["fence"]},
        {"call": "/lock/acquire", "key": "leader", "ttl": 600},
        {"call": "/atomic/get", "key": "rounds"},
    ]
    _, ours, rounds = expect(api.post("/transaction", {"do": calls}), 200).json["results"]
    until(lambda: api.lock_get("leader").json["waiting"] == 1, "it waits", 30, 0.05)
    assert counter(api, "rounds") == rounds["value"]
    expect(api.post("/lock/release", {"key": "leader", "fence": ours["fence"]}), 200)
    until(lambda: counter(api, "rounds") > rounds["value"], "it leads again", 30, 0.05)


# ---- transactions


def test_a_refused_order_leaves_nothing(shell, api):
    before = api.publish("orders", "before").index
    (order,) = examples("transactions", "An order without an outbox")
    assert shell.run(python(order)) == "1 sold\n2 sold\n3 failed\n"
    assert api.iterate("order:").data == ["order:1", "order:2"]
    assert counter(api, "seats") == 0
    invoices = api.pop("invoices", count=3, lease=0).json["items"]
    assert [item["value"] for item in invoices] == ["1", "2"]
    api.publish("orders", "after")
    events = (
        f"for _, event in zip(range(3), db.subscribe('orders', after={before})): print(event.data)"
    )
    assert shell.run(python(events)) == "{'order': '1'}\n{'order': '2'}\nafter\n"


def test_transfers_keep_the_sum(shell):
    transfer, read = examples("transactions", "An atomic transfer")
    shell.run("insic atomic add ada 100; insic atomic add bob 0")
    transfers = [shell.start(python(transfer, read) + f" >{n}.seen") for n in range(5)]
    assert sorted(process.wait(60) for process in transfers) == [0, 0, 0, 1, 1]
    assert [sum(map(int, seen.split())) for seen in shell.run("cat *.seen").splitlines()] == [
        100
    ] * 3
    assert shell.run(python(read)) == "10 90\n"


@pytest.mark.slow
def test_a_job_that_runs_twice_counts_once(shell, api, tmp_path):
    (order,) = examples("transactions", "An order without an outbox")
    (work,) = examples("transactions", "Exactly-once job processing")
    work = python(PRICE_OF, replaced(work, "lease=10", "lease=4"))
    (tmp_path / "hold").touch()
    shell.run(python(order))
    slow = shell.start(work + " 2>errors")
    until(lambda: not (tmp_path / "hold").exists(), "the slow consumer has a job", 30, 0.05)
    shell.start(work)
    until(lambda: counter(api, "revenue") == 30, "the other one has done both jobs", 60, 0.05)
    slow.send_signal(signal.SIGCONT)
    until(lambda: "LeaseLost" in (tmp_path / "errors").read_text(), "the slow one is refused", 30)
    assert counter(api, "revenue") == 30
    assert [api.get(f"invoice:{number}").data for number in (1, 2)] == ["10", "20"]
