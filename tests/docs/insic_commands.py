#!/usr/bin/env python3
"""Prints docs/reference/insic-commands.md, which is the help of insic as a page.

    insic_commands.py INSIC

`make insic-docs` writes the page, and tests/system/docs/test_insic_docs.py fails if it is stale.
"""

import re
import subprocess
import sys

INTRODUCTION = """\
# Commands and flags of insic

<!-- Do not edit this page. `make insic-docs` generates it from the help in insic/command.c. -->

This page shows what `insic help <command>` prints for each command. [insic](insic.md) has examples,
and the rules for output, signals and exit statuses.
"""
CONDITIONS = re.compile(r"\nConditions;.*\n(?:  --.*\n)+")


def help_of(insic: str, *words: str) -> str:
    return subprocess.check_output([insic, "help", *words], stdin=subprocess.DEVNULL, text=True)


def with_short_conditions(text: str) -> str:
    """Names the conditions that a command takes. The page explains them only once."""

    def names(block: re.Match[str]) -> str:
        flags = re.findall(r"^  (--.*?)  ", block[0], re.MULTILINE)
        return f"Conditions: {', '.join(flags)}\n"

    return CONDITIONS.sub(names, text)


def section(title: str, texts: list[str]) -> str:
    return f"\n## {title}\n" + "".join(f"\n```text\n{text}```\n" for text in texts)


def page(insic: str) -> str:
    listed, _, flags = help_of(insic, "--all").partition("\nFlags:\n")
    names = re.findall(r"^  (?!insic |help )([a-z]+(?: [a-z]+)*)", listed, re.MULTILINE)
    (conditions,) = CONDITIONS.findall(help_of(insic, "set"))  # set takes all of them
    text = INTRODUCTION + section("Common flags", [flags, conditions.lstrip()])
    # The overview sorts the commands into topics, in rows such as "  get|set|delete   read, ...".
    for topic, rows in re.findall(r"^(\w.*):\n((?:  [a-z].*\n)+)", help_of(insic), re.MULTILINE):
        first_words = {word for row in rows.splitlines() for word in row.split()[0].split("|")}
        members = [name for name in names if name.split()[0] in first_words]
        names = [name for name in names if name not in members]
        texts = [with_short_conditions(help_of(insic, *name.split())) for name in members]
        text += section(topic, texts)
    if names:
        sys.exit(f"no topic of 'insic help' has these commands: {', '.join(names)}")
    return text


if __name__ == "__main__":
    sys.stdout.write(page(sys.argv[1]))
