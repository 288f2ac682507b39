#!/usr/bin/python3
"""Compares the CPU time of short-lived tokens, over a whole node, with that of an API key.

    python3 tests/bench/tokens.py

The calls take short turns on one core, as in cost.py. A line has the median of the turns, as a
multiple of a read with the key."""

import os
import statistics
from contextlib import ExitStack, closing

from cost import CALLS, binaries, expect, start, take_turn

TURNS = 500
CLAIMS = {"expires_in": 3600, "rights": ["read"], "prefix": "bench"}


def main() -> None:
    os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})
    with ExitStack() as stack:
        node, owner = start(stack, binaries.INSID)
        token = expect(owner.post("/token", CLAIMS), 200).json["token"]
        visitor = stack.enter_context(closing(node.client(token)))
        for name, client, call in (
            ("a read with a token", visitor, CALLS["get"]),
            ("signing a token", owner, lambda client: client.post("/token", CLAIMS)),
        ):
            ratios = [
                take_turn(node, client, call) / take_turn(node, owner, CALLS["get"])
                for _ in range(TURNS)
            ]
            print(f"{name:22}{statistics.median(ratios):.2f}")


if __name__ == "__main__":
    main()
