#!/usr/bin/python3
"""Compares the CPU time of short-lived tokens, over a whole node, with that of an API key.

    python3 tests/bench/tokens.py

The calls take short turns on one core, as in cost.py. A line has the median of the turns, as a
multiple of a read with the key, or with a plain token."""

import os
import statistics
from contextlib import ExitStack, closing

from cost import CALLS, binaries, expect, start, take_turn

TURNS = 500
CLAIMS = {"expires_in": 3600, "rights": ["read"], "prefix": "bench"}
LIMITS = {"subject": "user/1234", "limits": {"subscribers": 5, "requests_per_second": 10**6}}


def main() -> None:
    os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})
    with ExitStack() as stack:
        node, owner = start(stack, binaries.INSID)
        tokens = [expect(owner.post("/token", body), 200) for body in (CLAIMS, CLAIMS | LIMITS)]
        visitor, limited = (
            stack.enter_context(closing(node.client(one.json["token"]))) for one in tokens
        )
        for name, client, call, base in (
            ("a read with a token", visitor, CALLS["get"], owner),
            ("signing a token", owner, lambda client: client.post("/token", CLAIMS), owner),
            ("limited / plain token", limited, CALLS["get"], visitor),
        ):
            ratios = [
                take_turn(node, client, call) / take_turn(node, base, CALLS["get"])
                for _ in range(TURNS)
            ]
            print(f"{name:22}{statistics.median(ratios):.2f}")


if __name__ == "__main__":
    main()
