"""Sixteen clients that read and write small values, each a hundred times a second. Their latencies
show what the work of a benchmark costs others."""

import collections
import os
import re
import select
import socket
import sys
import time

sys.path.insert(0, os.path.join(os.path.dirname(os.path.abspath(__file__)), "..", "system"))

from harness.client import BASE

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


def at(values, part):
    values = sorted(values)
    return values[min(len(values) - 1, int(len(values) * part))] * 1000 if values else 0.0
