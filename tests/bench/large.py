#!/usr/bin/python3
"""Large values beside small ones: prints a table, leaves nothing.

    make bench-large                       one node and three
    python3 tests/bench/large.py [--nodes N] [--seconds N] [--clients N] [--mib N]
                                 [--rate BYTES]

Sixteen clients read and write small values, each a hundred times a second, first alone, then beside
others that SET values of some 60 MB without a pause. The table has the latencies of the sixteen in
both halves, and what became of the large SETs. --rate: bytes a second that a link between two nodes
carries (needs root)."""

import argparse
import collections
import multiprocessing
import os
import re
import select
import socket
import sys
import threading
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "system"))

from bench import Table  # noqa: E402
from harness.client import BASE  # noqa: E402
from harness.cluster import Cluster  # noqa: E402

SMALL_CLIENTS = 16
SMALL_PAUSE_S = 0.01
HEAD = "{} HTTP/1.1\r\nHost: x\r\nAuthorization: {}\r\n"


def message(line, token, body=None):
    head = HEAD.format(line, token)
    if body is not None:
        head += f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\n"
    return head.encode() + b"\r\n" + (body or b"")


def connect(node):
    where = (node.http_host, node.http_port)
    connection = (node.connect or socket.create_connection)(where)
    connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return connection


def whole(data):
    """The length of the answer at the front; None: not all of it is there."""
    end = data.find(b"\r\n\r\n")
    if end < 0:
        return None
    length = int(re.search(rb"(?i)content-length: *(\d+)", data[:end]).group(1))
    return end + 4 + length if len(data) >= end + 4 + length else None


class Small:
    """One connection that asks, waits for the answer, and rests."""

    def __init__(self, node, token, number, space):
        self.kind = ("get", "set")[number % 2]
        body = f'{{"key":"small{number}","value":"{number}"}}'.encode()
        self.request = (
            message(f"GET {BASE}{space}/get?key=small{number + 1}", token)
            if self.kind == "get"
            else message(f"POST {BASE}{space}/set", token, body)
        )
        self.socket, self.data, self.sent = connect(node), b"", None
        self.due = time.monotonic() + number * SMALL_PAUSE_S / SMALL_CLIENTS

    def ask(self, now):
        self.socket.sendall(self.request)
        self.sent = now

    def take(self):
        """(kind, seconds, status) when the answer is there."""
        self.data += self.socket.recv(65536)
        end = whole(self.data)
        if end is None:
            return None
        now, status = time.monotonic(), self.data[9:12].decode()
        answer = (self.kind, now - self.sent, status)
        self.data, self.sent, self.due = self.data[end:], None, now + SMALL_PAUSE_S
        return answer


def run_small(nodes, token, end, out, space=""):
    """Puts {kind: [latencies]} and {kind + status: count} of all small clients. They run until
    the time end.value, which another process may change. With the space "/cache" they use that."""
    clients = [Small(nodes[n % len(nodes)], token, n, space) for n in range(SMALL_CLIENTS)]
    by_fd = {client.socket.fileno(): client for client in clients}
    poll = select.epoll()
    for fd in by_fd:
        poll.register(fd, select.EPOLLIN)
    latencies, statuses = collections.defaultdict(list), collections.Counter()
    while (now := time.monotonic()) < end.value or any(client.sent for client in clients):
        for client in clients:
            if client.sent is None and client.due <= now < end.value:
                client.ask(now)
        due = min((client.due for client in clients if client.sent is None), default=now + 1)
        for fd, _ in poll.poll(max(0.0, min(due - time.monotonic(), 0.1))):
            answer = by_fd[fd].take()
            if answer:
                latencies[answer[0]].append(answer[1])
                statuses[f"{answer[0]} {answer[2]}"] += 1
    out.put((dict(latencies), statuses))


def run_large(node, token, number, size, until, results):
    body = b'{"key":"large%d","value":"%s"}' % (number, os.urandom(size // 2).hex().encode())
    request = message(f"POST {BASE}/set", token, body)
    while time.monotonic() < until:
        begin = time.monotonic()
        try:
            connection = connect(node)
            connection.settimeout(120)
            connection.sendall(request)
            data = b""
            while whole(data) is None:
                piece = connection.recv(65536)
                if not piece:
                    raise OSError("closed")
                data += piece
            status = data[9:12].decode()
            text = data.split(b"\r\n\r\n", 1)[1].decode()
            kind = re.search(r'"error_type":"(\w+)"', text)
            what = status + (" " + kind.group(1) if kind else "")
        except OSError as error:
            what = f"broken: {error}"
        finally:
            connection.close()
        results.append((what, time.monotonic() - begin))
        if what != "200":
            time.sleep(0.1)


def at(values, part):
    values = sorted(values)
    return values[min(len(values) - 1, int(len(values) * part))] * 1000 if values else 0.0


def measure(nodes, token, seconds, large, size):
    out = multiprocessing.Queue()
    end = multiprocessing.RawValue("d", time.monotonic() + seconds)
    small = multiprocessing.Process(target=run_small, args=(nodes, token, end, out))
    results, until = [], end.value
    threads = [
        threading.Thread(
            target=run_large, args=(nodes[n % len(nodes)], token, n, size, until, results)
        )
        for n in range(large)
    ]
    for thread in threads:
        thread.start()
    small.start()
    latencies, statuses = out.get()
    small.join()
    for thread in threads:
        thread.join()
    return latencies, statuses, results


def memory_mib(nodes):
    """The largest that each process was, over all nodes."""
    peaks = {}
    for node in nodes:
        for name in ("gateway", "raft", "storage"):
            for process in node.workers(name):
                with open(f"/proc/{process.pid}/status", encoding="ascii") as file:
                    peak = int(re.search(r"VmHWM:\s+(\d+)", file.read()).group(1)) // 1024
                peaks[name] = max(peaks.get(name, 0), peak)
    return peaks


def show(table, count, seconds, clients, mib, rate):
    cluster = Cluster(
        count, proxies=bool(rate), limits={"maxBody": "64MiB", "maxValue": "64MiB"}
    )
    try:
        cluster.start()
        leader = cluster.wait_leader()
        if count > 1:
            cluster.wait_voters()
        if rate:
            cluster.proxies.set(rate=rate)
        term = cluster.term(leader)
        token = cluster.create_key("bench")
        nodes = [leader] + cluster.followers(leader)
        for large in (0, clients):
            latencies, statuses, results = measure(nodes, token, seconds, large, mib * 10**6)
            beside = f"{count} node{'s' if count > 1 else ''}, beside {large} large"
            for kind in ("get", "set"):
                values = latencies.get(kind, [])
                for name, part in (("p50", 0.5), ("p99", 0.99), ("longest", 1)):
                    table.add(f"{beside}: {kind.upper()} {name}", at(values, part), "ms")
            print(beside, dict(statuses), collections.Counter(what for what, _ in results))
            if results:
                good = [taken for what, taken in results if what == "200"]
                table.add(f"{beside}: SETs of {mib} MB", len(good) / seconds, "/s")
                table.add("  p50", at(good, 0.5), "ms")
                table.add("  longest", at(good, 1), "ms")
        print("terms", term, cluster.term(leader), "MiB", memory_mib(nodes))
    finally:
        for problem in cluster.finish():
            print(problem)


def main():
    parser = argparse.ArgumentParser()
    parser.add_argument("--nodes", type=int, action="append")
    parser.add_argument("--seconds", type=float, default=10)
    parser.add_argument("--clients", type=int, default=4)
    parser.add_argument("--mib", type=int, default=60, metavar="MB")
    parser.add_argument("--rate", type=int, default=0)
    options = parser.parse_args()
    table = Table()
    for count in options.nodes or (1, 3):
        show(table, count, options.seconds, options.clients, options.mib, options.rate)
    table.print()


if __name__ == "__main__":
    main()
