"""Archives for the tests of insi-offsite."""

import os
from pathlib import Path

from . import binaries
from .archives import numbers

SCRIPT = Path(binaries.SOURCE, "packaging/offsite.sh")


def files(folder: Path) -> set[str]:
    return {str(path.relative_to(folder)) for path in folder.rglob("[!.]*") if path.is_file()}


def make_up_day(folder: Path, day: int, count: int, backup: bool = True) -> None:
    """The copy reads only names and the id."""
    first = 1 + max((numbers(path)[1] for path in folder.glob("*/*.log")), default=0)
    logs = folder / f"2020-01-{day:02}"
    logs.mkdir(parents=True, exist_ok=True)
    (folder / "cluster").write_text("a" * 32 + "\n")
    made = [logs / f"{index:020}-{index:020}.log" for index in range(first, first + count)]
    for path in made + [folder / f"{first:020}-{day}.backup"] * backup:
        path.write_text(path.name)
        os.utime(path, (day * 86400, day * 86400))
