"""A small shop: `shop.py restock 5`, `shop.py order 9 2`, `shop.py serve`."""

import os
import sys

import insi


def connect() -> insi.Client:
    """Uses INSI_ENDPOINT and INSI_API_KEY. With SHOP_TRACING, the shop prints its spans."""
    if not os.environ.get("SHOP_TRACING"):
        return insi.connect()
    from insi.otel import Tracing
    from opentelemetry import trace
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import ConsoleSpanExporter, SimpleSpanProcessor

    provider = TracerProvider()
    provider.add_span_processor(SimpleSpanProcessor(ConsoleSpanExporter()))
    trace.set_tracer_provider(provider)
    return insi.connect(tracing=Tracing(as_child=True))


db = connect()
invoices = db.queue(
    "invoices", lease=30, max_attempts=5, dead="invoices.dead", topics=["orders.new"]
)
reports = db.queue("reports", lease=30)


def order(number: str, quantity: int) -> int:
    invoices.create()  # from now on, each event of its topics becomes a job
    tx = db.tx().create(f"order:{number}", str(quantity)).take("stock", quantity)
    try:
        tx.publish("orders.new", {"id": number}).commit()  # all or nothing
    except insi.Conflict as refusal:
        print("sold out" if isinstance(refusal, insi.Insufficient) else f"order {number} exists")
        return 1
    print(f"order {number} accepted")
    return 0


def serve() -> None:
    config = db.mirror("cfg/")  # a mapping that stays current

    def bill(job: insi.Job) -> None:
        number = job.event.data["id"]
        if ordered := db.get(f"order:{number}"):
            total = int(ordered.value) * int(config.get("cfg/price", "10"))
            job.tx.set(f"invoice:{number}", str(total)).add("revenue", total)  # exactly once

    def report(job: insi.Job) -> None:
        name = job.data["counter"]
        print(f"{name}: {db.counter(name).get()}", flush=True)

    invoices.create()
    print("open", flush=True)
    # One job a minute, however many shops serve.
    reports.schedule("report", "* * * * *", {"counter": "revenue"})
    reports.worker(report)
    invoices.work(bill, concurrency=8)  # until SIGINT or SIGTERM


with db:
    match sys.argv[1:]:
        case ["restock", amount]:
            print(f"{db.counter('stock').add(int(amount))} in stock")
        case ["order", number, quantity]:
            sys.exit(order(number, int(quantity)))
        case ["serve"]:
            serve()
        case _:
            sys.exit(__doc__)
