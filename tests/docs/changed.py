#!/usr/bin/env python3
"""Prints the C sources whose code differs from a commit, for the linters.

    changed.py COMMIT

A file that has only moved, or has other comments or includes, is not new. A header stands for the
source of its name, or else for the first source that includes it. If .clang-tidy has changed, this
prints all sources.
"""

import io
import re
import subprocess
import sys
import tarfile
from pathlib import Path

from rules import TEXT

CHECKS = ".clang-tidy"
INCLUDE = re.compile(r'^#include ".*', re.MULTILINE)


def git(*arguments: str) -> bytes:
    return subprocess.check_output(["git", *arguments])


def code_of(source: str) -> str:
    code = TEXT.sub(lambda found: "" if found[0].startswith("/") else found[0], source)
    return "".join(INCLUDE.sub("", code).split())


def codes_at(commit: str) -> set[str]:
    with tarfile.open(fileobj=io.BytesIO(git("archive", commit, "--", "*.[ch]"))) as archive:
        files = filter(None, map(archive.extractfile, archive))
        return {code_of(file.read().decode()) for file in files}


def source_for(path: str, sources: dict[str, str]) -> str:
    own = f"{path[:-2]}.c"
    includers = (one for one, text in sources.items() if f'{Path(path).name}"' in text)
    return own if own in sources else next(includers, "")


def main(commit: str) -> None:
    files = {path: Path(path).read_text() for path in git("ls-files", "*.[ch]").decode().split()}
    sources = {path: text for path, text in files.items() if path.endswith(".c")}
    old = set() if git("diff", commit, "--", CHECKS) else codes_at(commit)
    new = [path for path, text in files.items() if code_of(text) not in old]
    print(*sorted({source_for(path, sources) for path in new}))


if __name__ == "__main__":
    main(sys.argv[1])
