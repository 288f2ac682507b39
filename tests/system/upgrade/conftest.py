"""Clusters of earlier releases, whose nodes get the programs under test one by one. Only
`make test-upgrade` builds those releases: without them there is nothing here to collect."""

import os

import pytest
from upgrading import EARLIER, LEVEL, Upgrade

from harness.settings import PATIENT

collect_ignore_glob = [] if EARLIER else ["test_*.py"]


@pytest.hookimpl(tryfirst=True)  # before ../conftest.py reads the marks
def pytest_collection_modifyitems(items):
    """The gate builds only the last release, and runs each case that has its level."""
    for item in items:
        level = item.callspec.params.get("level") if hasattr(item, "callspec") else None
        if item.path.parent.name == "upgrade" and level == LEVEL - 1:
            item.add_marker("gate")


@pytest.fixture
def make_old(make_cluster):
    """make_old(count, new, level, **options): a cluster of that many nodes, started. The first `new`
    ones run the release under test, the others the release of that level."""

    def make(count=3, new=0, level=0, limits=None, **options):
        return Upgrade(make_cluster(count, limits=PATIENT | (limits or {}), **options), new, level)

    return make


@pytest.fixture(scope="session", autouse=True)
def releases_exist():
    assert all(os.access(insid, os.X_OK) for insid in EARLIER if insid)
