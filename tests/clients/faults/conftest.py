"""The drivers are those of the conformance suite."""

from conformance.conftest import get_driver, idle_drivers, proxies, servers  # noqa: F401
