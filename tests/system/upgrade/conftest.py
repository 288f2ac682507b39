"""Clusters of earlier releases, whose nodes get the programs under test one by one. Only
`make test-upgrade` builds those releases: without them there is nothing here to collect."""

import os

import pytest
from upgrading import EARLIER, Upgrade

from harness.settings import PATIENT

collect_ignore_glob = [] if EARLIER else ["test_*.py"]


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
