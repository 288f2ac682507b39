"""Finds the tests that `make released-conformance` runs in the same form."""

import ast
import functools
from pathlib import Path

EXCLUDED = (Path(__file__).parents[2] / "compatibility/excluded.txt").read_text().splitlines()


@functools.cache
def statements(path):
    """The tests of a file by name, and all its other statements except imports."""
    tests, others = {}, set()
    for node in ast.parse(path.read_text() if path.exists() else "").body:
        if getattr(node, "name", "").startswith("test_"):
            tests[node.name] = ast.dump(node)
        elif not isinstance(node, ast.Import | ast.ImportFrom):
            others.add(ast.dump(node))
    return tests, others


def has_test(release, path, name):
    """Whether the tree `release` runs this test, with the same helpers and tables in its file."""
    if any(line and f"{path.name}::{name}".startswith(line.split("[")[0]) for line in EXCLUDED):
        return False
    tests, others = statements(path)
    old_tests, old_others = statements(Path(release, "tests/clients/conformance", path.name))
    return name in old_tests and old_tests[name] == tests.get(name) and old_others <= others
