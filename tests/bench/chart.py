#!/usr/bin/env python3
"""Draws the chart of docs/performance.md from the files that clients.py has written with --json.

It also prints every row, those of scale.py too: the median and the range, rounded to two digits.
"""

import argparse
import json
import statistics
from collections.abc import Iterator
from html import escape
from pathlib import Path

Row = dict[str, list[float]]  # for each system, its rate in each turn

OTHER_BUILD = "other build"  # that of --against, which is printed but not drawn
SECTIONS = {  # two side by side: the heading of each section, and the title of each of its rows
    "Go on three nodes": {
        "set, 512 at a time": "SETs, 512 callers",
        "set, 1 at a time": "SETs, one caller",
        "get, 512 at a time": "Linearizable GETs, 512 callers",
        "jobs, 512 at a time": "Jobs from push to ack, 512 callers",
    },
    "Python and TypeScript on one node": {
        "js and ioredis: set, 64 at a time": "SETs, TypeScript, 64 callers",
        "python and redis-py: set, 1 at a time": "SETs, Python, one caller",
        "python and redis-py: get, 64 at a time": "GETs, Python, 64 threads",
        "js: jobs, 16 at a time": "Empty jobs, TypeScript, 16 handlers",
    },
    "TypeScript's workers": {
        "js: jobs of 5 to 10 ms, 1 at a time": "Jobs of 5 to 10 ms, one handler",
        "js: jobs of 5 to 10 ms, 100 at a time": "The same with 100 handlers",
    },
    "Python's workers": {
        "python: jobs of 5 to 10 ms, 10 at a time": "Jobs of 5 to 10 ms, 10 threads",
        "python: jobs of 5 to 10 ms, 100 at a time": "The same with 100 threads",
    },
}
COLUMNS = 2
MARGIN, COLUMN_WIDTH, NAME_WIDTH, BAR_WIDTH = 16, 352, 96, 180
TOP, PANEL_HEIGHT, LINE_HEIGHT = 56, 96, 20
STYLE = """<style>
svg { --paper: #fff; --ink: #1f2328; --insi: #54a3f5; --peer: #c4cbd3 }
@media (prefers-color-scheme: dark) {
  svg { --paper: #1e2129; --ink: #e6edf3; --insi: #2f7bd6; --peer: #59636e }
}
text { font: 13px Arial, Helvetica, sans-serif; fill: var(--ink) }
path { stroke: var(--ink) }
.heading { font-size: 16px; font-weight: bold }
.title { font-weight: bold }
.paper { fill: var(--paper) }
.insi { fill: var(--insi) }
.peer { fill: var(--peer) }
</style>"""


def rounded(rate: float) -> str:
    return f"{float(f'{rate:.2g}'):,.10g}"


def add_row(path: Path, name: str, row: Row) -> None:
    """Adds these systems to a row of a file of rates."""
    rows = json.loads(path.read_text())
    rows[name] = rows.get(name, {}) | row
    path.write_text(json.dumps(rows, indent=1) + "\n")


def summary(rates: list[float]) -> str:
    return f"{rounded(statistics.median(rates))} ({rounded(min(rates))}–{rounded(max(rates))})"


def text(x: float, y: int, content: str, style: str = "label") -> str:
    return f'<text class="{style}" x="{x:.0f}" y="{y}">{escape(content)}</text>'


def panel(x: int, y: int, title: str, row: Row) -> Iterator[str]:
    drawn = {system: rates for system, rates in row.items() if system != OTHER_BUILD}
    scale = BAR_WIDTH / max(map(max, drawn.values()))
    zero = x + NAME_WIDTH
    yield text(x, y, title, "title")
    for system, rates in drawn.items():
        y += LINE_HEIGHT
        median = statistics.median(rates)
        low, high = zero + min(rates) * scale, zero + max(rates) * scale
        style = "insi" if system.startswith("INSI") else "peer"
        yield text(x, y, system)
        size = f'width="{median * scale:.0f}" height="15"'
        yield f'<rect class="{style}" x="{zero}" y="{y - 12}" {size}/>'
        if len(rates) > 1:
            yield f'<path d="M{low:.0f} {y - 8.5}v8m0 -4H{high:.0f}m0 -4v8"/>'
        yield text(high + 6, y, rounded(median))


def chart(rows: dict[str, Row]) -> Iterator[str]:
    bottoms, drawn = [0] * COLUMNS, []
    for number, (heading, titles) in enumerate(SECTIONS.items()):
        column = number % COLUMNS
        x, y = MARGIN + column * COLUMN_WIDTH, bottoms[column]
        drawn.append(text(x, y + TOP // 2, heading, "heading"))
        for place, (name, title) in enumerate(titles.items()):
            drawn += panel(x, y + TOP + place * PANEL_HEIGHT, title, rows[name])
        bottoms[column] += TOP // 2 + len(titles) * PANEL_HEIGHT + MARGIN
    width, height = MARGIN + COLUMN_WIDTH * COLUMNS, max(bottoms) + TOP // 2
    size = f'width="{width}" height="{height}"'
    view = f'viewBox="0 0 {width} {height}"'
    yield f'<svg xmlns="http://www.w3.org/2000/svg" {size} {view} role="img">'
    yield "<title>Calls and jobs a second: INSI beside its peers</title>"
    yield STYLE
    yield f'<rect class="paper" {size}/>'
    yield from drawn
    legend = "Bars show medians, in calls or jobs a second. Each group has its own scale."
    if any(len(rates) > 1 for row in rows.values() for rates in row.values()):
        legend += " Lines show the range."
    yield text(MARGIN, height - MARGIN, legend)
    yield "</svg>"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("picture", type=Path, help="the SVG file to write")
    parser.add_argument("rates", type=Path, nargs="+", help="a later file's rows replace earlier")
    options = parser.parse_args()
    rows: dict[str, Row] = {}
    for path in options.rates:
        try:
            rows |= json.loads(path.read_text())
        except (OSError, ValueError) as error:
            parser.error(f"cannot read {path}: {error}")
    for name, row in rows.items():
        print(name, *(f"{system}: {summary(rates)}" for system, rates in row.items()), sep=" | ")
    if missing := [name for titles in SECTIONS.values() for name in titles if name not in rows]:
        parser.error(f"the chart also needs these rows: {'; '.join(missing)}")
    options.picture.write_text("\n".join(chart(rows)) + "\n")


if __name__ == "__main__":
    main()
