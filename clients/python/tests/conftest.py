"""What only Python has. These tests need INSI_ENDPOINT, and the root token in INSI_API_KEY.

tests/clients/test_python.py starts a node and runs them. The conformance suite has the rest.
"""

import time

import pytest

import insi


@pytest.fixture(autouse=True)
def scope(monkeypatch):
    """Gives each test an empty scope. Calling it revokes the token."""
    with insi.connect() as root:
        key = root.admin.create_key("python")
        monkeypatch.setenv("INSI_API_KEY", key.key)
        yield lambda: root.admin.revoke_key(key.id)


@pytest.fixture
def db(scope):
    with insi.connect() as client:
        yield client


def until(condition):
    deadline = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < deadline, "the condition has not come true"
        time.sleep(0.005)
