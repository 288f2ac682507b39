"""Today's public interfaces offer all that those of the last release did. Each comparison takes
an old and a new tree, and returns the breaking changes.

griffe compares Python, apidiff Go, typescript.mjs TypeScript, and oasdiff HTTP. For generated
clients, operation ids, schema names, return types and the order of parameters must stay too.
Settings, flags, metrics, log events and error types are compared by their names in the reference.
The breaks that the changelog announces are listed in breaks/, in a file for each comparison.
"""

import json
import os
import re
import shutil
import subprocess
from pathlib import Path

import griffe
import pytest

from harness import binaries

RELEASED = Path(os.environ["INSI_TEST_RELEASED"])
TODAY = Path(binaries.SOURCE)
OPENAPI = "procs/gateway/api/openapi.yaml"

# What the reference documents. Other tests compare the reference with the programs.
DOCUMENTED = {
    "setting": ("configuration.md", r"^\| `([\w.]+)`"),
    "metric": ("metrics.md", r"`(insi_\w+)`"),
    "log event": ("log-events.md", r"`([a-z]+(?:_[a-z]+)+)`"),
    "error type": ("http.md", r"`([A-Z][A-Z_]+)`"),
    "flag of insid": ("configuration.md", r"(?<![\w-])--[a-z][a-z-]+"),
    "flag of insic": ("insic*.md", r"(?<![\w-])--[a-z][a-z-]+"),
}


@pytest.fixture(autouse=True)
def in_scratch_folder(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)


def run(*command, **options):
    return subprocess.check_output(command, text=True, **options)


def lost(facts, old, new):
    before = set(facts(old))
    assert before, f"nothing found in {old}"
    return sorted(f"no longer true: {fact}" for fact in before - set(facts(new)))


def python(old, new):
    packages = [
        griffe.load("insi", search_paths=[tree / "clients/python/src"], resolve_aliases=True)
        for tree in (old, new)
    ]
    return [
        change.explain()
        for change in griffe.find_breaking_changes(*packages)
        # griffe takes any other expression in an assignment for another value.
        if change.kind is not griffe.BreakageKind.ATTRIBUTE_CHANGED_VALUE
    ]


def go(old, new):
    for name, tree in ("old", old), ("new", new):
        run("apidiff", "-w", Path(name).resolve(), ".", cwd=tree / "clients/go")
    changes = run("apidiff", "-incompatible", "old", "new").splitlines()
    return [change for change in changes if not change.startswith("- Version: value changed")]


def typescript(old, new):
    script = Path(__file__).with_name("typescript.mjs")
    return lost(lambda tree: run("node", script, tree / "clients/js").splitlines(), old, new)


def openapi_of(tree):
    return run(f"{binaries.BUILD}/openapi/convert", input=(tree / OPENAPI).read_text())


def http(old, new):
    for name, tree in ("old.json", old), ("new.json", new):
        Path(name).write_text(openapi_of(tree))
    changes = json.loads(run("oasdiff", "breaking", "-f", "json", "old.json", "new.json"))
    return [
        f"{change['path']}: {change['text']}"
        for change in changes
        if change["id"] != "response-property-enum-value-added"
    ]


def generated_clients(old, new):
    """Names and orders mean nothing in HTTP, but generators make signatures of them."""

    def signatures(tree):
        document = json.loads(openapi_of(tree))
        components = document["components"]
        yield from (f"there is a schema {name}" for name in components["schemas"])
        for path, operations in document["paths"].items():
            operations.pop("servers", None)
            common = operations.pop("parameters", [])
            for method, operation in operations.items():
                yield f"{method} {path} is {operation['operationId']}"
                response = operation["responses"].get("200", {})
                if "$ref" in response:
                    response = components["responses"][response["$ref"].split("/")[-1]]
                for name in re.findall(r"#/components/schemas/(\w+)", str(response.get("content"))):
                    yield f"{method} {path} returns {name}"
                for index, parameter in enumerate(common + operation.get("parameters", [])):
                    if "$ref" in parameter:
                        parameter = components["parameters"][parameter["$ref"].split("/")[-1]]
                    yield f"parameter {index} of {method} {path} is {parameter['name']}"

    return lost(signatures, old, new)


def reference(old, new):
    def names(tree):
        for kind, (page, pattern) in DOCUMENTED.items():
            text = "".join(path.read_text() for path in (tree / "docs/reference").glob(page))
            found = re.findall(pattern, text, re.MULTILINE)
            assert found, f"{page} has no {kind}"
            yield from (f"{name} is a {kind}" for name in found)

    return lost(names, old, new)


@pytest.mark.parametrize("compare", [python, go, typescript, http, generated_clients, reference])
def test_only_the_listed_interfaces_have_changed(compare):
    listed = Path(__file__).with_name("breaks") / f"{compare.__name__}.txt"
    patterns = re.findall(r"(?m)^[^#\n].*", listed.read_text())
    changes = compare(RELEASED, TODAY)
    unlisted = [one for one in changes if not any(re.search(line, one) for line in patterns)]
    unused = [line for line in patterns if not any(re.search(line, one) for one in changes)]
    assert not unlisted, f"not in {listed}:\n" + "\n".join(unlisted)
    assert not unused, f"in {listed}, but no break:\n" + "\n".join(unused)


PLANTED = [
    (python, "clients/python/src/insi/**/*queue.py", "delay", "after"),
    (python, "clients/python/src/insi/_sync.py", "subscribe", "listen"),
    (go, "clients/go/*.go", "WithTopics", "WithSubjects"),
    (typescript, "clients/js/src/transaction.ts", "delay?:", "after?:"),
    (http, OPENAPI, "/append:", "/concat:"),
    (generated_clients, OPENAPI, "Prefer]", "IfMatch, *Prefer]"),
    (generated_clients, OPENAPI, "Indexed}", "Keyed}"),
    (reference, "docs/reference/metrics.md", "insi_http_connections", "insi_connections"),
]


@pytest.mark.extra
@pytest.mark.long  # no conftest.py of this folder adds it
@pytest.mark.parametrize(("compare", "files", "before", "after"), PLANTED)
def test_a_planted_break_is_named(tmp_path, compare, files, before, after):
    folder = Path(*Path(files).parts[:2])
    shutil.copytree(RELEASED / folder, tmp_path / folder, symlinks=True)
    for file in tmp_path.glob(files):
        file.write_text(file.read_text().replace(before, after))
    assert before.strip("?:]}") in "\n".join(compare(RELEASED, tmp_path))
