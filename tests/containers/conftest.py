"""Fixtures for containers of the image, beside those of the system tests."""

import os
import signal

import pytest
from runc import Container, Image

from harness import binaries
from harness.network import Network
from system.conftest import *


@pytest.fixture(scope="session")
def image(tmp_path_factory):
    archive = os.environ.get("INSI_IMAGE", os.path.join(binaries.BUILD, "insi-image.tar"))
    return Image(archive, tmp_path_factory.mktemp("image"))


@pytest.fixture
def make_network():
    """make_network(count): a Network that ends with the test."""
    made = []

    def make(count):
        made.append(Network(count))
        return made[-1]

    yield make
    for network in made:
        network.close()


@pytest.fixture
def make_container(image, make_network, tmp_path, request):
    """make_container(name, namespace, **options): a Container that is not started. It ends with the
    test, before the networks, and its log must have no error that `allowed` does not match."""
    made = []

    def make(name, namespace, allowed=(), **options):
        folder = tmp_path / f"container{len(made)}-{name}"
        made.append((Container(image, name, folder, namespace, **options), allowed))
        return made[-1][0]

    yield make
    problems = []
    for container, allowed in made:
        if container.is_running():
            container.stop(signal.SIGKILL)
        problems += container.log.problems(allowed)
        if request.node.stash.get(FAILED, False):
            print(f"\n{container.name}:\n{container.log.text()[-5000:]}")
    assert not problems, "\n".join(problems)
