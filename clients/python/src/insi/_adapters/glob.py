"""The key patterns of Redis. Unlike those of fnmatch, they have backslashes and `[^a]`."""

import re

_TOKEN = re.compile(r"(\*+|\?)|\[(\^?)((?:\\.|[^\]\\])+)\]|\\?(.)", re.DOTALL)
_RANGE = re.compile(r"\\?(.)(?:-\\?(.))?", re.DOTALL)


def escape(text: str) -> str:
    return re.sub(r"[*?[\\]", r"\\\g<0>", text)


def translate(pattern: str) -> tuple[str, re.Pattern[str]]:
    """The text with which all matches begin, and an expression for `fullmatch`."""
    start, parts = "", list[str]()
    for wildcard, negation, members, literal in _TOKEN.findall(pattern):
        if wildcard:
            parts.append("." if wildcard == "?" else ".*")
        elif members:
            ranges = (sorted([low, high or low]) for low, high in _RANGE.findall(members))
            parts += ["[", negation, *("-".join(map(re.escape, ends)) for ends in ranges), "]"]
        elif parts:
            parts.append(re.escape(literal))
        else:
            start += literal
    return start, re.compile(re.escape(start) + "".join(parts), re.DOTALL)
