"""Data that real releases have left. No test here needs such a release."""

import pytest
from samples import Sample

from harness.settings import PATIENT


@pytest.fixture
def unpack(make_cluster, monkeypatch):
    """unpack(name, count, **settings): that sample, in a cluster of so many nodes."""

    def make(name, count, **settings):
        return Sample(name, make_cluster(count, limits=PATIENT, **settings), monkeypatch)

    return make
