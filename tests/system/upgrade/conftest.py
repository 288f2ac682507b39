"""Clusters of earlier releases, whose nodes get the programs under test one by one. Only
`make test-upgrade` builds those releases: without them there is nothing here to collect."""

import pytest
from upgrading import FOLDERS, LAST, Release, Upgrade

from harness.settings import PATIENT

collect_ignore_glob = [] if FOLDERS else ["test_*.py"]


def pytest_make_parametrize_id(val):
    return val.name if isinstance(val, Release) else None


@pytest.fixture
def make_old(make_cluster):
    """make_old(count, new, release, **options): a cluster of that many nodes, started. The first
    `new` ones run the release under test, the others `release`."""

    def make(count=3, new=0, release=LAST, limits=None, **options):
        cluster = make_cluster(count, limits=PATIENT | (limits or {}), **options)
        return Upgrade(cluster, new, release)

    return make
