#!/usr/bin/env python3
"""The rules of CONTRIBUTING.md for C files that no linter knows: banners, errors, h2o.

python3 tests/docs/rules.py [PATH...]    prints one line for each finding; status 1 if there is any
"""

import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]

MAY_USE_H2O = ("procs/gateway/http/", "procs/gateway/loop/", "tests/")

TEXT = re.compile(r"""/\*.*?\*/|//[^\n]*|"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'""", re.DOTALL)
ERROR = r"(?:\w+(?:\.|->))*error\b"
BARE_ERROR = re.compile(
    rf"!{ERROR}(?![-.(\[])|\b(?:if|while) \({ERROR}\)|(?:&&|\|\|)\s+{ERROR}[);]"
    rf"|(?:[(,:|&]|\s=|return)\s*{ERROR}\s+(?:&&|\|\||\?)"
)


def blank(found: re.Match[str]) -> str:
    return " " * len(found[0])


def findings(path: str, source: str) -> Iterator[tuple[int, str]]:
    """Yields the offset and the message of each violation."""
    code = TEXT.sub(blank, source)
    for found in BARE_ERROR.finditer(code):
        yield found.end(), "compare the error: write error != 0 or error == 0"
    if not path.startswith(MAY_USE_H2O) and (found := re.search(r"(?i)\bh2o", code)):
        yield found.start(), "only the gateway's http/ and loop/ use h2o; call a function of theirs"
    for found in TEXT.finditer(source):
        is_banner = re.match(r"/[*/]\s*[-=*]{3}", found[0])
        if is_banner and not re.fullmatch(r"/\* ---- (?:(?!---).)+ ---- \*/", found[0]):
            yield found.start(), "write a banner on one line, as /* ---- title ---- */"


def main(places: list[str]) -> int:
    listing = ["git", "ls-files", "--cached", "--others", "--exclude-standard", *places]
    status = 0
    for path in subprocess.check_output(listing, cwd=ROOT, text=True).splitlines():
        if path.endswith((".c", ".h")):
            source = (ROOT / path).read_text(encoding="utf-8")
            for offset, message in sorted(findings(path, source)):
                line = source.count("\n", 0, offset) + 1
                print(f"{path}:{line}: {message}")
                status = 1
    return status


if __name__ == "__main__":
    sys.exit(main(sys.argv[1:]))
