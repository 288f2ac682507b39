"""What the adapters for Rails and Laravel have in common."""

import http.server
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from harness.client import expect
from harness.wait import until

from .shops import DAY, Laravel


def evaluate(shop, **code):
    return shop.evaluate(code[shop.language])


def push(shop, step):
    ruby, php = f"ScriptedJob.perform_later('{step}')", f"Scripted::dispatch(['{step}']);"
    evaluate(shop, ruby=ruby, php=php)


def bump(shop):
    """Returns the new value, or the error."""
    return evaluate(
        shop,
        ruby="""begin; print Insi.call('/bump', key: 'shop:n', value: 1)['value']
            rescue Insi::Error => e; print e.message; end""",
        php="""try { $insi = app(App\\Insi\\Insi::class);
            echo $insi->call('/bump', ['key' => 'shop:n', 'value' => 1])['value'];
            } catch (App\\Insi\\InsiException $error) { echo $error->getMessage(); }""",
    )


def test_each_order_is_billed_once_while_the_leader_and_the_application_die(
    framework, make_cluster, tmp_path
):
    cluster = make_cluster(3).start()
    orders = [f"é{number}" for number in range(160)]
    with framework(cluster, tmp_path) as shop, ThreadPoolExecutor(3) as pool:
        leader = cluster.wait_leader()
        shop.api = cluster.followers(leader)[0].client(shop.token)
        expect(shop.api.queue_new("shop:events", topics=["shop:billed"]), 200)
        expect(shop.api.queue_new("shop:default", lease=10, dead="shop:default.dead"), 200)
        if framework is Laravel:
            shop.edit("config/queue.php", "=> 90", "=> 10")
        server, worker = shop.serve(), shop.work()
        runner, restart = (worker, shop.work) if framework is Laravel else (server, shop.serve)

        def order(name):
            if name == orders[40]:
                leader.kill()
            shop.order(name)

        list(pool.map(order, orders))
        push(shop, "wait")
        until(lambda: shop.words("ran"), "a job runs", 90, 0.05)
        assert shop.counts()["pushed"] - 1 == len(orders)
        shop.kill(runner)
        (tmp_path / "continue").touch()
        restart()
        shop.wait_drained()
        assert sorted(shop.words("billed")) == sorted(orders)
        assert (shop.words("ran"), shop.words("acked")) == (["wait", "wait"], ["wait"])
        assert shop.counts("events")["length"] == len(orders)
        assert not shop.jobs("default.dead")


def test_a_write_happens_once_although_its_responses_are_lost(shop):
    faults = ["silence", "close", "half", 502, 429, 200]

    class Proxy(http.server.BaseHTTPRequestHandler):
        def do_POST(self):
            body = self.rfile.read(int(self.headers["Content-Length"]))
            key = {"Idempotency-Key": self.headers["Idempotency-Key"]}
            reply = shop.api.call("POST", self.path, body, key, base="").body
            fault = faults.pop(0)
            if fault == "silence":
                self.rfile.read()
            elif fault != "close":
                self.send_response(200 if fault == "half" else fault)
                self.send_header("Content-Length", len(reply))
                self.end_headers()
                self.wfile.write(reply[:5] if fault == "half" else reply)

    with http.server.HTTPServer(("127.0.0.1", 0), Proxy) as proxy:
        threading.Thread(target=proxy.serve_forever, daemon=True).start()
        closed, flaky = (f"http://127.0.0.1:{port}" for port in (shop.port, proxy.server_port))
        shop.env["INSI_ENDPOINT"] = f"{closed}/, {flaky}/db/api/v1"
        printed = bump(shop)
        proxy.shutdown()
    assert (printed, faults, shop.words("n")) == ("1", [], ["1"])


def test_an_error_names_its_cause(shop):
    shop.env["INSI_API_KEY"] = "unknown"
    assert "AUTHENTICATION_FAILED" in bump(shop)
    shop.env["INSI_ENDPOINT"] = ""
    assert "INSI_ENDPOINT" in bump(shop)
    shop.env["INSI_ENDPOINT"] = f"http://127.0.0.1:{shop.port}"
    assert f"outcome unknown: http://127.0.0.1:{shop.port}" in bump(shop)


@pytest.mark.parametrize("days", [1, 90])
def test_a_job_waits_in_a_named_queue(shop, days):
    evaluate(
        shop,
        ruby=f"BillOrderJob.set(queue: :mails, wait: {days}.days).perform_later('a')",
        php=f"BillOrder::dispatch('a')->onQueue('mails')->delay(now()->addDays({days}));",
    )
    job = shop.wait_delayed("mails")
    assert job["due"] == pytest.approx(min(days, 30) * DAY, abs=100)
    shop.serve()
    shop.skip_delay(job, "mails")
    shop.work_until_idle("mails")
    counts = shop.counts("mails")
    expected = (["a"], 0, 0) if days == 1 else ([], 1, 0)
    assert (shop.words("billed"), counts["delayed"], counts["failed"]) == expected


def test_a_job_pushes_to_its_full_queue(working):
    expect(working.api.queue_new("shop:default", max_length=1, dead="shop:default.dead"), 200)
    push(working, "push")
    working.wait_drained()
    assert working.words("billed") == ["next"]


def test_a_large_job_keeps_its_text(working):
    order = '"\\<é😀\0' * 100_000 + "."
    working.order(order)
    working.wait_drained()
    assert working.words("billed") == [order]


def test_a_job_outside_a_worker_writes_at_once(shop):
    evaluate(shop, ruby="BillOrderJob.perform_now('a')", php="BillOrder::dispatchSync('a');")
    assert shop.words("billed") == ["a"]
