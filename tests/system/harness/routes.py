"""Reads the table of all calls from procs/gateway/api/routes.c."""

import dataclasses
import functools
import os
import pathlib
import re
import shlex
import subprocess

from . import binaries

SOURCE = pathlib.Path(binaries.SOURCE)


@dataclasses.dataclass
class Row:
    """A struct route. Constants have lost their prefix ROUTE_."""

    path: str
    method: str
    kind: str
    right: str
    text: str  # the remaining members, with all macros expanded

    def has(self, flag):
        return bool(re.search(rf"\bROUTE_{flag}\b", self.text))

    def names(self, member):
        """The strings of a member such as other_names."""
        found = re.search(rf"\.{member} = \{{(.*?)\}}", self.text)
        return set(re.findall(r'"(\w+)"', found[1])) if found else set()

    @property
    def fields(self):
        """{name: (kind, whether it is optional)} for the JSON fields that fill its command."""
        found = re.findall(r'\{"(\w+)", WRITE_(\w+), offsetof\(.*?\), *(true)?', self.text)
        return {name: (kind, bool(optional)) for name, kind, optional in found}

    @property
    def is_call(self):
        """Whether a transaction can have it."""
        command = re.search(r"\.command = COMMAND_(\w+)", self.text)
        commands = (SOURCE / "ipc/command_list.h").read_text()
        return bool(command and re.search(rf"X\({command[1]},[^,]*,[^,]*,[^,]*, +CALL,", commands))


@functools.cache
def rows():
    """All rows of the file. /check and /delete/prefix have several."""
    source = (SOURCE / "procs/gateway/api/routes.c").read_text()
    expanded = subprocess.run(
        [*shlex.split(os.environ.get("CC", "cc")), "-E", "-P", "-"],
        input=re.sub(r"^#include .*", "", source, flags=re.MULTILINE),
        stdout=subprocess.PIPE,
        text=True,
        check=True,
    ).stdout
    found = re.findall(
        r'\{"(/[^"]*)", "(\w+)", ROUTE_(\w+), ROUTE_(\w+),(.*?)(?=\{"/|\} ?;)',
        " ".join(expanded.split()),
    )
    assert len(found) == expanded.count('{"/')
    return [Row(*row) for row in found]


def calls():
    """{(method, path): row} for all that a client can call. A key in the path is {key}."""
    return {
        (row.method, row.path + "{key}" * row.has("KEY_IN_PATH")): row
        for row in rows()
        if row.path != "/check"
    }
