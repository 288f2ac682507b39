"""Draws docs/pictures/trace.svg from the spans that the SDKs have exported in a test:

INSI_TEST_SPANS=/tmp/spans.json make conformance PYTEST_ARGS='-k three_languages'
python3 tests/docs/trace_picture.py /tmp/spans.json
"""

import json
import sys
from collections.abc import Iterator
from html import escape
from pathlib import Path
from typing import Any

Span = dict[str, Any]

PICTURE = Path(__file__).parents[2] / "docs/pictures/trace.svg"
SERVICES = {"python": ("Python", "#3572a5"), "go": ("Go", "#00838f"), "js": ("Node.js", "#4d7c0f")}
FAILED, TEXT, MUTED, RULE = "#c62828", "#1f2328", "#59636e", "#d8dee4"
WIDTH, ROW, TOP = 900, 34, 36
LEFT, RIGHT = 380, 880  # the ends of the time axis


def in_order(
    spans: list[Span], parent: str | None = None, depth: int = 0
) -> Iterator[tuple[int, Span]]:
    """Each span comes before its children. Those of HTTP requests are left out."""
    for span in sorted(spans, key=lambda one: one["start"]):
        if span["parent"] == parent and span["kind"] != "client":
            yield depth, span
            yield from in_order(spans, span["id"], depth + 1)


def text(x: float, y: float, words: str, colour: str = TEXT, anchor: str = "start") -> str:
    return f'<text x="{x:.0f}" y="{y:.0f}" fill="{colour}" text-anchor="{anchor}">{escape(words)}</text>'


def draw_span(row: int, depth: int, span: Span, left: float, right: float) -> Iterator[str]:
    service, colour = SERVICES[span["service"]]
    y, attempt = TOP + row * ROW, span["attributes"].get("messaging.insi.attempt")
    note = f"{(span['end'] - span['start']) * 1000:,.0f} ms"
    if span["error"]:
        colour, note = FAILED, f"{note}: {span['error']}"
    yield f'<path d="M0 {y}H{WIDTH}" stroke="{RULE}"/>'
    yield text(12, y + 22, service, SERVICES[span["service"]][1])
    yield text(80 + 16 * depth, y + 22, span["name"] + (f", attempt {attempt}" if attempt else ""))
    width = max(right - left, 3)
    yield f'<rect x="{left:.0f}" y="{y + 9}" width="{width:.0f}" height="16" rx="2" fill="{colour}"/>'
    space = 7.5 * len(note)
    if RIGHT - right > space:
        yield text(left + width + 8, y + 22, note, MUTED)
    elif left - LEFT > space:
        yield text(left - 8, y + 22, note, MUTED, "end")
    else:
        yield text(left + 8, y + 22, note, "#fff")


def draw(spans: list[Span]) -> Iterator[str]:
    rows = list(in_order(spans))
    start, end = min(one["start"] for _, one in rows), max(one["end"] for _, one in rows)
    height, scale = TOP + len(rows) * ROW, (RIGHT - LEFT) / (end - start)
    yield (
        f'<svg xmlns="http://www.w3.org/2000/svg" width="{WIDTH}" height="{height}" '
        f'viewBox="0 0 {WIDTH} {height}" font-family="sans-serif" font-size="13">'
    )
    yield f'<rect width="{WIDTH}" height="{height}" fill="#fff" stroke="{RULE}"/>'
    yield text(12, 23, f"trace {rows[0][1]['trace']}", MUTED)
    yield text(LEFT, 23, "0", MUTED)
    yield text(RIGHT, 23, f"{(end - start) * 1000:,.0f} ms", MUTED, "end")
    for row, (depth, span) in enumerate(rows):
        left, right = (LEFT + (span[edge] - start) * scale for edge in ("start", "end"))
        yield from draw_span(row, depth, span, left, right)
    yield "</svg>\n"


if __name__ == "__main__":
    if len(sys.argv) != 2:
        sys.exit(__doc__)
    PICTURE.write_text("\n".join(draw(json.loads(Path(sys.argv[1]).read_text()))))
