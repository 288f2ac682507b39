"""The tests that kombu has for all its transports. test_upstream.py runs this file."""

import os

import kombu
import pytest
from t.integration import common

LIVE, DEAD = os.environ["TEST_BROKER"], os.environ["TEST_DEAD_BROKER"]


@pytest.fixture
def connection():
    return kombu.Connection(LIVE)


@pytest.fixture
def invalid_connection():
    return kombu.Connection(DEAD, connect_timeout=0.1)


@pytest.fixture
def failover_connection():
    return kombu.Connection(f"{DEAD};{LIVE}")


class TestBasics(common.BasicFunctionality):
    pass


class TestExchanges(common.BaseExchangeTypes):
    pass


class TestTimeToLive(common.BaseTimeToLive):
    pass


class TestPriority(common.BasePriority):
    PRIORITY_ORDER = "desc"


class TestMessage(common.BaseMessage):
    pass


class TestEventLoop(common.BaseEventLoop):
    pass


class TestFailover(common.BaseFailover):
    pass
