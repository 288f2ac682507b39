"""Queued jobs behave as Laravel documents them."""

import sqlite3
from contextlib import closing

import pytest

from harness.wait import until

from .shops import SECRET, Laravel

THROWN, EXCEEDED = "RuntimeException", "MaxAttemptsExceededException"


@pytest.fixture
def framework():
    return Laravel


@pytest.fixture
def database(shop):
    path = shop.folder / "shop.sqlite"
    (shop.folder / "config/database.php").write_text(
        "<?php return ['default' => 'sql', 'connections' => "
        f"['sql' => ['driver' => 'sqlite', 'database' => '{path}']]];"
    )
    shop.env["DB_CONNECTION"] = "sql"
    config = shop.folder / "config/queue.php"
    failed = "'database-uuids', 'database' => 'sql', 'table' => 'failed_jobs'"
    config.write_text(config.read_text().replace("'null'", failed))
    with closing(sqlite3.connect(path)) as sql:
        columns = "uuid UNIQUE, connection, queue, payload, exception, failed_at"
        sql.execute(f"CREATE TABLE failed_jobs ({columns})")
        yield sql


@pytest.mark.parametrize(
    ("arguments", "runs", "error"),
    [
        ("['throw']", 3, THROWN),
        ("['throw'], tries: 1", 1, THROWN),
        ("['throw'], tries: 25", 25, THROWN),
        ("['throw'], tries: 25, maxExceptions: 2", 2, THROWN),
        ("['fail', 'ok']", 1, THROWN),
        ("['die'], tries: 2", 2, EXCEEDED),
        ("['spin'], tries: 1, timeout: 1", 1, EXCEEDED),
        ("['ok'], retryUntil: time() - 5", 0, EXCEEDED),
    ],
)
def test_a_job_fails_once_after_its_tries(working, arguments, runs, error):
    working.evaluate(f"dispatch(new Scripted({arguments}));")
    working.wait_drained()
    assert len(working.words("ran")) == runs
    assert (working.words("failed"), working.words("acked")) == ([error], [])
    (dead,) = working.jobs("default.dead")
    assert error in dead["error"]


def test_backoff_and_release_choose_the_pauses(working):
    steps = ["throw", "throw", "release", "throw", "ok"]
    working.evaluate(f"dispatch(new Scripted({steps}, tries: 5, backoff: [600, 1200]));")
    for pause in (600, 1200, 3600, 1200):
        job = working.wait_delayed()
        assert job["due"] == pytest.approx(pause, abs=100)
        working.skip_delay(job)
    working.wait_drained()
    assert [working.words(key) for key in ("ran", "acked", "failed")] == [steps, ["ok"], []]


def test_a_chain_may_print_and_links_to_the_public_address(working):
    working.evaluate("Bus::chain([new Scripted(['print']), new Scripted(['link'])])->dispatch();")
    working.wait_drained()
    assert working.words("ran") == working.words("acked") == ["print", "link"]
    assert working.words("billed") == ["https://shop.example.org/orders"]


def test_a_failed_job_gets_one_row_and_new_tries_as_a_dead_letter(database, working):
    working.evaluate("Scripted::dispatch(['throw']);")
    working.wait_drained()
    working.run("insic queue retry shop:default.dead")
    working.wait_drained()
    assert (len(working.words("ran")), working.words("failed")) == (6, [THROWN] * 2)
    rows = database.execute("SELECT connection, queue FROM failed_jobs").fetchall()
    assert rows == [("insi", "default")]


def test_a_job_waits_for_its_sql_transaction(database, working):
    working.evaluate("""DB::beginTransaction(); BillOrder::dispatch('undone'); DB::rollBack();
        DB::beginTransaction(); BillOrder::dispatch('kept'); DB::commit();""")
    working.wait_drained()
    assert working.words("billed") == ["kept"]


def test_a_queue_is_counted_and_cleared(shop):
    printed = shop.evaluate("""echo Queue::size();
        Queue::bulk([new BillOrder('a'), new BillOrder('b'), (new BillOrder('c'))->delay(600)]);
        echo Queue::pendingSize(), Queue::delayedSize(), Queue::reservedSize();
        echo Queue::clear('default'), Queue::size();""")
    assert printed == "021030"


@pytest.mark.parametrize("options", ["{}", '{"retry":1}'])
def test_jobs_wait_during_maintenance(shop, options):
    shop.run(f"mkdir -p storage/framework && echo '{options}' >down")
    shop.evaluate("Scripted::dispatch(['down']); dispatch(new Scripted(['ok'], tries: 1));")
    shop.serve()
    shop.work_until_warned("503")
    assert shop.words("ran") == ["down"]
    shop.run("rm storage/framework/down")
    shop.wait_drained()
    assert shop.words("acked") == ["down", "ok"]


def test_jobs_wait_while_the_database_is_down(database, shop):
    shop.evaluate("Scripted::dispatch(['outage']); dispatch(new Scripted(['ok'], tries: 1));")
    shop.serve()
    shop.work_until_warned("database is down")
    assert shop.words("ran") == ["outage"]
    shop.run("rmdir shop.sqlite && mv away shop.sqlite")
    shop.wait_drained()
    assert shop.words("acked") == ["outage", "ok"]


def test_nginx_tells_a_crash_from_a_job_that_never_arrived(shop):
    server = shop.serve()
    shop.evaluate("Scripted::dispatch(['crash']);")
    job = shop.api.pop("shop:default", lease=600).json
    assert shop.post("/insi/jobs", job, Authorization=f"Bearer {SECRET}") == 502
    shop.kill(server)
    until(lambda: shop.post("/insi/jobs", job) == 503, "all of PHP-FPM has ended")


def test_the_public_server_hides_the_route(shop):
    shop.serve()
    for path in ("/insi/jobs", "/insi/jobs/", "/index.php/insi/jobs", "/insi/%6Aobs"):
        secret = f"Bearer {SECRET}"
        assert shop.post(path, {"probe": True}, shop.public_port, Authorization=secret) == 404
