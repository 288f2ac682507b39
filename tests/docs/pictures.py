"""Takes the pictures of docs/guide/console.md, of three real nodes with the data of a small shop.

    make pictures
"""

import contextlib
import json
import math
import os
import pathlib
import sys
import time

from harness.browser import Browser
from harness.client import expect
from harness.cluster import Cluster
from harness.console import PHONE, Console

CHART_SECONDS = 60


def fill_queues(shop):
    for name, ready, leased, failed in (("invoices", 4, 1, 0), ("mail", 128, 6, 3)):
        expect(shop.queue_new(name, lease=300, max_attempts=3, dead=f"{name}.dead"), 200)
        for number in range(ready + leased + failed):
            expect(shop.push(name, json.dumps({"order": number})), 200)
        expect(shop.push(name, "reminder", delay=3600), 200)
        for _ in range(3 * failed):
            expect(shop.nack(name, shop.pop(name).json["id"]), 200)
        expect(shop.pop(name, count=leased), 200)


def keep_busy(clients):
    """Sends waves of requests until the charts are full."""
    end = time.monotonic() + CHART_SECONDS
    while (left := end - time.monotonic()) > 0:
        for client in clients:
            expect(client.set("cart/7", "3 apples"), 200)
            for _ in range(round(7 + 4 * math.sin(left / 4))):
                expect(client.get("cart/7"), 200)
        time.sleep(0.02)


def take_pictures(cluster, console):
    """Yields the name of each picture while the console shows it."""
    token = cluster.create_key("shop")
    clients = [node.client(token) for node in cluster.nodes]
    shop = clients[0]
    fill_queues(shop)

    console.use_screen((1200, 940))
    console.sign_in(cluster.settings.root_token())
    keep_busy(clients)
    yield "cluster"

    console.click("Sign out")
    console.sign_in(token)
    console.use_screen((1200, 405), "dark")
    console.go("Queues")
    console.wait_row(Queue="mail")
    yield "queues"

    console.use_screen(PHONE)
    console.go("Events")
    console.wait_text("live")
    for step in ("new", "paid", "shipped"):
        expect(shop.publish(f"orders.{step}", {"order": 1042, "sum": 19.9}), 200)
    console.wait_text("3 received")
    yield "events"


def main(folder):
    with contextlib.ExitStack() as stack:
        cluster = Cluster(3)
        stack.callback(cluster.finish)
        cluster.start().wait_voters()
        browser = stack.enter_context(contextlib.closing(Browser(os.devnull)))
        console = Console(browser, cluster.nodes[0])
        for name in take_pictures(cluster, console):
            (folder / f"console-{name}.png").write_bytes(console.picture())


if __name__ == "__main__":
    main(pathlib.Path(sys.argv[1]))
