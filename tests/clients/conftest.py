"""The tests of the client libraries have the fixtures and hooks of the system tests."""

import os
import shutil

import pytest
from guide_project import project  # noqa: F401 - a fixture

from harness.scratch import Scratch
from system.conftest import *


@pytest.fixture
def folder_in_memory():
    """On the disk instead, if the tmpfs is small."""
    folders = Scratch()
    yield folders.tmpfs if shutil.disk_usage(folders.tmpfs).free > 2**30 else folders.path
    folders.remove()


@pytest.fixture
def node_in_memory(folder_in_memory, make_cluster):
    """The variables that lead to a node which never waits for a disk. The suites of Django and Keyv
    read entries that last for a second, and one fsync of a busy disk can take as long."""
    cluster = make_cluster(dataDir=os.path.join(folder_in_memory, "data")).start()
    endpoint = f"http://127.0.0.1:{cluster.nodes[0].http_port}"
    key, root = cluster.create_key("suite"), cluster.settings.root_token()
    return {"INSI_ENDPOINT": endpoint, "INSI_API_KEY": key, "INSI_TEST_ROOT": root}
