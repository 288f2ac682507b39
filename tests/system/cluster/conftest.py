"""Clusters of three, started, in three kinds: on loopback, in a network of their own, and with a
proxy on every link."""

import pytest

from harness.network import Unavailable
from harness.settings import PATIENT


@pytest.fixture
def make_three(make_cluster):
    """make_three(**options): three voters that agree on a leader. environment: of all of them.
    Requests outlast an election, unless `limits` has another requestTimeout."""

    def make(environment=None, limits=None, **options):
        try:
            cluster = make_cluster(3, limits=PATIENT | (limits or {}), **options)
        except Unavailable as reason:
            pytest.skip(f"needs a network of its own (root): {reason}")
        cluster.start(environment=environment).wait_leader()
        return cluster

    return make


@pytest.fixture
def three(make_three):
    return make_three()


@pytest.fixture
def networked(make_three):
    return make_three(network=True)


@pytest.fixture
def proxied(make_three):
    return make_three(proxies=True)
