"""The tests of the client libraries have the fixtures and hooks of the system tests."""

from system.conftest import *
