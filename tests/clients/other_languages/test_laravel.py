"""Queued jobs behave as Laravel documents them. test_laravel_on_redis.py has more programs."""

import http.server
import re
import signal
import subprocess
import threading
from pathlib import Path

import pytest

from harness import binaries
from harness.client import expect
from harness.wait import until

from .shops import DAY, Laravel

THROWN, EXCEEDED = "RuntimeException", "MaxAttemptsExceededException"


@pytest.fixture
def framework():
    return Laravel


@pytest.fixture
def database(shop):
    shop.add_database()


@pytest.fixture
def short_lease(shop):
    shop.edit("config/queue.php", "=> 90", "=> 2")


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
        ("['refused'], tries: 2", 2, "InsiException"),
    ],
)
def test_a_job_fails_once_after_its_tries(database, short_lease, shop, arguments, runs, error):
    if "timeout" in arguments and shop.has_class("TimeoutExceededException"):
        error = "TimeoutExceededException"
    shop.evaluate(f"dispatch(new Scripted({arguments}));")
    shop.start(f"while true; do {shop.work_command()}; done")
    ((row,),) = until(lambda: shop.sql("SELECT exception FROM failed_jobs"), "it fails", 90, 0.05)
    shop.wait_drained()
    assert error in row
    assert len(shop.words("ran")) == runs
    assert (shop.words("failed"), shop.words("acked")) == ([error], [])


def test_backoff_and_release_choose_the_pauses(working):
    steps = ["throw", "throw", "release", "throw", "ok"]
    working.evaluate(f"dispatch(new Scripted({steps}, tries: 5, backoff: [600, 1200]));")
    for pause in (600, 1200, 3600, 1200):
        job = working.wait_delayed()
        assert job["due"] == pytest.approx(pause, abs=100)
        working.skip_delay(job)
    working.wait_drained()
    assert [working.words(key) for key in ("ran", "acked", "failed")] == [steps, ["ok"], []]
    assert working.words("late") == ["ok"]


def test_no_backoff_means_no_pause(shop):
    shop.evaluate("dispatch(new Scripted(['throw', 'throw', 'ok']));")
    shop.work_until_idle()
    assert shop.words("acked") == ["ok"]


def test_a_backoff_may_exceed_the_longest_delay(shop):
    shop.evaluate(f"dispatch(new Scripted(['throw', 'ok'], backoff: [{90 * DAY}]));")
    for _ in range(2):
        shop.work_until_idle()
        job = shop.wait_delayed()
        assert (job["due"], shop.words("ran")) == (pytest.approx(30 * DAY, abs=100), ["throw"])
        shop.skip_delay(job)


def test_a_job_that_deletes_itself_writes_all(shop):
    shop.evaluate("Scripted::dispatch(['delete']);")
    shop.work_until_idle()
    assert shop.words("acked") == shop.words("late") == ["delete"]


@pytest.mark.parametrize("sequel", ["$job->delete();", ""])
def test_a_job_whose_exception_a_middleware_catches_writes_nothing(shop, sequel):
    """ThrottlesExceptions::deleteWhen deletes such a job."""
    (shop.folder / "app/Forgiving.php").write_text(f"""<?php namespace App; class Forgiving {{
        function handle($job, $next) {{
            try {{ $next($job); }} catch (\\Exception) {{ {sequel} }}
        }}
    }}""")
    for step in "throw", "ok":
        shop.evaluate(f"Scripted::dispatch(['{step}'])->through([new App\\Forgiving()]);")
    shop.work_until_idle()
    assert shop.words("ran") == ["throw", "ok"]
    assert [shop.words(key) for key in ("acked", "late", "failed")] == [["ok"], ["ok"], []]


def test_a_job_has_at_most_4_mib_in_any_alphabet(shop):
    printed = shop.evaluate("""foreach ([-1000, 0] as $more) {
        try { Queue::pushRaw(str_repeat('é', (2 << 20) + $more) . '.'); echo 'pushed '; }
        catch (App\\Insi\\InsiException $error) { echo $error->type; }
    }""")
    assert printed == "pushed VALUE_TOO_LARGE"


@pytest.mark.parametrize("step", ["wait", "wait-delete"])
def test_a_job_that_outlasts_retry_after_runs_twice_and_writes_once(short_lease, shop, step):
    shop.evaluate(f"Scripted::dispatch(['{step}', 'ok']);")
    slow = shop.start(shop.work_command() + " --once 2>slow.log")
    until(lambda: shop.words("ran") and shop.counts()["length"], "its lease ends", 90, 0.05)
    shop.work_until_idle()
    (shop.folder / "continue").touch()
    assert slow.wait(60) == 0
    assert [shop.words(key) for key in ("ran", "acked", "late")] == [[step, "ok"], ["ok"], ["ok"]]
    assert not shop.words("failed")
    assert "ran longer than retry_after" in (shop.folder / "slow.log").read_text()


@pytest.mark.parametrize("fault", ["no answer", "timeout", "refused retry"])
def test_a_job_whose_ack_has_committed_unseen_does_not_fail(database, shop, fault):
    """queue:retry would repeat its writes."""
    refusals = []

    class Proxy(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            reply = shop.api.call("POST", self.path, body, {}, base="")
            status, body = reply.status, reply.body
            if refusals:
                status, body = refusals.pop()
            elif (self.path, status) == ("/db/api/v1/transaction", 200):
                if fault == "no answer":
                    status, body = 500, b""
                elif fault == "refused retry":
                    status = 504
                    refusals.append((507, b'{"error_type":"STORAGE_FULL"}'))
                else:
                    worker.send_signal(signal.SIGALRM)
            self.send_response(status)
            self.send_header("Content-Length", len(body))
            self.end_headers()
            self.wfile.write(body)

    shop.evaluate("dispatch(new Scripted(['ok'], tries: 1));")
    with http.server.HTTPServer(("127.0.0.1", 0), Proxy) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        shop.env["INSI_ENDPOINT"] = f"http://127.0.0.1:{proxy.server_port}"
        worker = shop.start(f"exec {shop.work_command()} --stop-when-empty")
        assert worker.wait(60) == (-signal.SIGKILL if fault == "timeout" else 0)
        proxy.shutdown()
    assert (shop.words("acked"), shop.words("failed")) == (["ok"], [])
    assert not shop.sql("SELECT exception FROM failed_jobs")


def test_the_connection_may_have_another_name(shop):
    shop.edit("config/queue.php", "'default' => 'insi'", "'default' => 'jobs'")
    shop.edit("config/queue.php", "'insi' => [", "'jobs' => [")
    (shop.folder / "app/Jobs/Plain.php").write_text(
        "<?php namespace App\\Jobs; class Plain { function handle() { touch('ran'); } }"
    )
    shop.evaluate("Queue::push(new App\\Jobs\\Plain());")
    shop.work_until_idle()
    assert (shop.folder / "ran").exists()


@pytest.mark.parametrize("seconds", ["null", "0", "86401"])
def test_retry_after_must_be_a_valid_lease(shop, seconds):
    shop.edit("config/queue.php", "=> 90", f"=> {seconds}")
    code = "try { Queue::size(); } catch (Exception $error) { echo $error->getMessage(); }"
    assert "retry_after must be 1 to 86400 seconds" in shop.evaluate(code)


def test_a_second_connection_has_its_own_lease(database, shop):
    long = "['driver' => 'insi', 'endpoint' => env('INSI_ENDPOINT'), 'key' => env('INSI_API_KEY'),"
    long += " 'prefix' => 'shop:', 'queue' => 'long', 'retry_after' => 3600]"
    shop.edit("config/queue.php", "'sync' =>", f"'slow' => {long}, 'sync' =>")
    shop.evaluate("Scripted::dispatch(['wait', 'throw'])->onConnection('slow');")
    shop.evaluate("Scripted::dispatch(['fail'])->onConnection('slow');")
    worker = shop.start("php artisan queue:work slow --stop-when-empty --sleep=0")
    (job,) = until(lambda: shop.jobs("long", state="leased"), "the job runs", 90, 0.05)
    assert job["due"] == pytest.approx(3600, abs=100)
    (shop.folder / "continue").touch()
    assert worker.wait(60) == 0
    assert shop.words("acked") == ["wait"]
    assert shop.sql("SELECT connection, queue FROM failed_jobs") == [("slow", "long")]


def test_a_write_with_the_ack_never_goes_to_the_scope_of_another_key(
    database, shop, shared_cluster
):
    other = "['driver' => 'insi', 'endpoint' => env('INSI_ENDPOINT'), 'key' => '%s']"
    other %= shared_cluster.create_key("laravel-other")
    shop.edit("config/queue.php", "'sync' =>", f"'other' => {other}, 'sync' =>")
    shop.evaluate("Scripted::dispatch(['ok'], tries: 1)->onConnection('other');")
    shop.evaluate("Scripted::dispatch(['delete-first'], tries: 1)->onConnection('other');")
    shop.run("php artisan queue:work other --stop-when-empty --sleep=0")
    [(exception,)] = shop.sql("SELECT exception FROM failed_jobs")
    assert "withAck needs the endpoint and key of the job's connection" in exception
    assert shop.words("acked") == ["delete-first"], "after the ack, it writes at once"


def test_any_client_with_the_connections_key_writes_with_the_ack(working):
    working.evaluate("Scripted::dispatch(['own-client'], tries: 1);")
    working.wait_drained()
    assert (working.words("acked"), working.words("failed")) == (["own-client"], [])


def test_a_chain_may_print_and_links_to_the_public_address(working):
    working.evaluate("Bus::chain([new Scripted(['print']), new Scripted(['link'])])->dispatch();")
    working.wait_drained()
    assert working.words("ran") == working.words("acked") == ["print", "link"]
    assert working.words("billed") == ["https://shop.example.org/orders"]


def test_a_queue_is_counted_and_cleared(shop):
    printed = shop.evaluate("""echo Queue::size();
        Queue::bulk([new BillOrder('a'), new BillOrder('b'), (new BillOrder('c'))->delay(600)]);
        echo Queue::pendingSize(), Queue::delayedSize(), Queue::reservedSize();
        Queue::pop();
        echo Queue::pendingSize(), Queue::reservedSize(), Queue::size();
        echo Queue::clear('default'), Queue::size();""")
    assert printed == "021011330"


def test_all_queues_are_counted_without_dead_letters(shop):
    expect(shop.api.queue_new("shop:old.dead"), 200)
    expect(shop.api.queue_new("shop:old", max_attempts=1, dead="shop:old.dead"), 200)
    for queue in ("old.dead", "old", "old"):
        expect(shop.api.push(f"shop:{queue}", "not for Laravel"), 200)
    expect(shop.api.pop("shop:old", lease=600), 200)
    printed = shop.evaluate("""Queue::bulk(array_fill(0, 101, new BillOrder('a')));
        Queue::later(600, new BillOrder('b'));
        Queue::later(600, new BillOrder('c'));
        foreach (['', 'Pending', 'Delayed', 'Reserved'] as $state) {
            echo Queue::{"total{$state}Size"}(), ' ';
        }
        echo Queue::allReservedJobs()->count(), ' ', Queue::pendingJobs('none')->count();""")
    assert printed == "105 102 2 1 0 0"
    if shop.has_class(r"Jobs\InspectedJob"):
        assert shop.evaluate("echo Queue::allPendingJobs()->count();") == "101"


def test_a_full_queue_refuses_a_visitor(shop):
    expect(shop.api.queue_new("shop:default", max_length=1), 200)
    shop.serve()
    assert [shop.post("/orders", {"order": "a"}) for _ in range(2)] == [202, 500]


def test_each_process_keeps_one_connection(shop):
    """Over HTTPS, each new connection would parse all CAs."""
    connections = []

    class Proxy(http.server.BaseHTTPRequestHandler):
        protocol_version, disable_nagle_algorithm = "HTTP/1.1", True

        def handle(self):
            connections.append(self.client_address)
            super().handle()

        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            reply = shop.api.call("POST", self.path, body, {}, base="")
            self.send_response(reply.status)
            self.send_header("Content-Length", len(reply.body))
            self.end_headers()
            self.wfile.write(reply.body)

    with http.server.ThreadingHTTPServer(("127.0.0.1", 0), Proxy) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        shop.env["INSI_ENDPOINT"] = f"http://127.0.0.1:{proxy.server_port}"
        shop.evaluate("""$many = fn () => Queue::bulk(array_fill(0, 20, new BillOrder('a')));
            $many(); if (pcntl_fork()) pcntl_wait($status); $many();""")
        proxy.shutdown()
    assert (len(connections), shop.counts()["length"]) == (2, 60)


def test_the_driver_continues_the_jobs_of_the_adapter_of_110(shop):
    releases = Path(binaries.SOURCE, "RELEASES").read_text()
    commit = re.search(r"(?m)^1\.1\.0 .* (\w+)$", releases)[1]
    old = "app/Insi/InsiServiceProvider.php"
    show = ["git", "show", f"{commit}:examples/laravel/{old}"]
    (shop.folder / old).write_bytes(subprocess.check_output(show, cwd=binaries.SOURCE))
    shop.edit("config/app.php", "InsiQueueProvider", "InsiServiceProvider")
    shop.evaluate("""Scripted::dispatch(['throw', 'ok']); BillOrder::dispatch('now');
        BillOrder::dispatch('later')->delay(now()->addDays(90));""")
    shop.skip_delay(shop.wait_delayed())
    expect(shop.api.nack("shop:default", shop.api.pop("shop:default", lease=600).json["id"]), 200)

    shop.edit("config/app.php", "InsiServiceProvider", "InsiQueueProvider")
    (shop.folder / old).unlink()
    shop.work_until_idle()
    assert [shop.words(key) for key in ("ran", "acked", "billed")] == [["ok"], ["ok"], ["now"]]
    assert shop.counts()["delayed"] == 1
