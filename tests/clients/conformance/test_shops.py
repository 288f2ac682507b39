"""The programs of examples/shop, each alone and all on one stock."""

import dataclasses
import signal
import subprocess

import pytest

from harness import processes
from harness.client import expect
from harness.wait import until

from . import reading
from .driver import NAMES, PATIENCE, command, environment
from .proxy import drop_answer, has

SHOPS = sorted({"python" if name == "asyncio" else name for name in NAMES})


@pytest.fixture
def start(proxy, token, servers):
    def run(shop, *arguments, **variables):
        process = subprocess.Popen(
            command("shop", shop, *arguments),
            env=environment(INSI_ENDPOINT=",".join(proxy.urls), INSI_API_KEY=token, **variables),
            stdout=subprocess.PIPE,
            text=True,
        )
        servers.enter_context(process)
        servers.callback(process.kill)
        return process

    return run


def outcome(process):
    output, _ = process.communicate(timeout=PATIENCE)
    return process.returncode, output.strip()


def wait_line(process, wanted):
    """The test's own time limit ends the wait for a shop that is silent."""
    assert f"{wanted}\n" in process.stdout, f"the shop has ended without printing {wanted}"


def wait_revenue(api, total):
    until(lambda: reading.counter(api, "revenue") >= total, "all is billed", PATIENCE, 0.05)
    assert reading.counter(api, "revenue") == total


async def end_after_price(connection, request):
    """Ends a watch after the price. A mirror applies what it has got before it resumes."""

    async def until_price(pieces):
        async for piece in pieces:
            yield piece
            if b"cfg/price" in piece:
                return

    answer = await connection.forward(request)
    pieces = answer.pieces and until_price(answer.pieces)
    await connection.respond(request, dataclasses.replace(answer, pieces=pieces))
    connection.writer.close()


def set_price(api, proxy, price):
    """Returns once the shop knows it. A paused shop could bill first, although it was told."""
    index = expect(api.set("cfg/price", price), 200).index
    proxy.wait_for(lambda one: one.has("/watch") and int(one.cursor or 0) >= index, 1, PATIENCE)


def stop(shop, number):
    """A shop in Python handles signals only some time after its first pop, SIGTERM last."""
    until(lambda: processes.catches(shop.pid, signal.SIGTERM), "the shop handles signals", PATIENCE)
    shop.send_signal(number)


@pytest.mark.slow
@pytest.mark.parametrize("shop", SHOPS)
def test_a_shop_sells_bills_and_reports(start, api, proxy, shop):
    assert outcome(start(shop, "restock", 5)) == (0, "5 in stock")
    proxy.on(has("/events"), drop_answer)
    assert outcome(start(shop, "order", 9, 2)) == (0, "order 9 accepted")
    assert outcome(start(shop, "order", 9, 2)) == (1, "order 9 exists")
    assert outcome(start(shop, "order", 10, 4)) == (1, "sold out")

    proxy.on(has("/queue/ack"), drop_answer)
    proxy.always(has("/watch"), end_after_price)
    expect(api.set("reports/schedule/report", "0"), 200)  # so the shop makes up a report at once
    serving = start(shop, "serve")
    wait_line(serving, "open")
    assert serving.stdout.readline() in ("revenue: 0\n", "revenue: 20\n")
    wait_revenue(api, 20)
    set_price(api, proxy, "7")
    assert outcome(start(shop, "order", 10, 3)) == (0, "order 10 accepted")
    wait_revenue(api, 41)
    expect(api.post("/queue/push", {"key": "reports", "value": '{"counter":"revenue"}'}), 200)
    wait_line(serving, "revenue: 41")
    stop(serving, signal.SIGTERM)
    assert serving.wait(PATIENCE) == 0

    assert reading.values(api, "order:") == {"order:9": "2", "order:10": "3"}
    assert reading.values(api, "invoice:") == {"invoice:9": "20", "invoice:10": "21"}
    assert (reading.counter(api, "stock"), reading.items(api, "invoices")) == (0, (0, 0, 0))


@pytest.mark.slow
def test_all_shops_sell_one_stock(start, api, proxy):
    servers = [start(shop, "serve") for shop in SHOPS]
    for serving in servers:
        wait_line(serving, "open")

    def consumers():  # a shop pops repeatedly, so the number of pops shows nothing
        pops = proxy.seen(lambda one: one.has("/queue/pop") and b"invoices" in one.body)
        return {pop.json.get("consumer") for pop in pops} - {None}

    until(lambda: len(consumers()) == len(SHOPS), "all shops work on the invoices", PATIENCE, 0.02)
    stock = 2 * len(SHOPS) - 1
    expect(api.atomic_add("stock", stock), 200)
    orders = [start(shop, "order", number, 1) for number, shop in enumerate(SHOPS * 2)]
    assert sorted(outcome(order)[0] for order in orders) == [0] * stock + [1]
    wait_revenue(api, 10 * stock)
    for serving in servers:
        stop(serving, signal.SIGINT)
    assert [serving.wait(PATIENCE) for serving in servers] == [0] * len(servers)
    assert list(reading.values(api, "invoice:").values()) == ["10"] * stock


@pytest.mark.extra
@pytest.mark.slow
@pytest.mark.parametrize("shop", SHOPS)
def test_a_shop_with_tracing_prints_an_order_and_its_invoice_in_one_trace(start, api, shop):
    expect(api.atomic_add("stock", 1), 200)
    status, printed = outcome(start(shop, "order", 9, 1, SHOP_TRACING="1"))
    [job] = api.all_items("invoices")
    _, trace, span, _ = job["headers"]["traceparent"].split("-")
    assert status == 0 and all(text in printed for text in ("publish orders.new", trace, span))
    serving, printed = start(SHOPS[SHOPS.index(shop) - 1], "serve", SHOP_TRACING="1"), ""
    while "process invoices" not in printed or trace not in printed:
        line = serving.stdout.readline()
        assert line, printed
        printed += line
