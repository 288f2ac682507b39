"""Clusters of earlier releases, whose nodes get the programs under test one by one. Only
`make test-upgrade` builds those releases: without them there is nothing here to collect."""

import os

import pytest
from upgrading import EARLIER, FOLDERS, LAST, LAST_LOWER, Release, Upgrade

from harness.settings import PATIENT

collect_ignore_glob = [] if FOLDERS else ["test_*.py"]


@pytest.hookimpl(tryfirst=True)  # before ../conftest.py reads the marks
def pytest_collection_modifyitems(items):
    """The gate runs each case whose `release` is the last one, and each case whose `level` is the
    last one below ours."""
    for item in items:
        params = item.callspec.params if hasattr(item, "callspec") else {}
        is_sampled = params.get("release") is LAST or params.get("level") == LAST_LOWER.level
        if item.path.parent.name == "upgrade" and is_sampled:
            item.add_marker("gate")


def pytest_make_parametrize_id(val):
    return val.name if isinstance(val, Release) else None


@pytest.fixture
def make_old(make_cluster):
    """make_old(count, new, level, **options): a cluster of that many nodes, started. The first `new`
    ones run the release under test, the others the first release of that level, or `release`."""

    def make(count=3, new=0, level=0, limits=None, release=None, **options):
        cluster = make_cluster(count, limits=PATIENT | (limits or {}), **options)
        return Upgrade(cluster, new, level, release)

    return make


@pytest.fixture(scope="session", autouse=True)
def releases_exist():
    assert all(os.access(one.insid, os.X_OK) for one in EARLIER if one.insid)
