"""Warns of topics that would lose events in silence."""

import functools
import re

from ._net.runtime import log

# The wildcards of NATS, RabbitMQ, MQTT and Redis, and a list in one string.
_FOREIGN_PATTERN = re.compile(r"\*.|[,?]|(^|[./:])[>#+]($|[./:])")


def check_pattern(topic: object) -> None:
    if isinstance(topic, str) and _FOREIGN_PATTERN.search(topic):
        _warn_once(topic)


@functools.lru_cache
def _warn_once(topic: str) -> None:
    log.warning("topic %r is taken literally: the only wildcard is a * at the end", topic)


def check_replacement(queue: str, old: list[str], new: list[str]) -> None:
    prefixes = tuple(topic[:-1] for topic in new if topic.endswith("*"))
    if lost := [topic for topic in old if topic not in new and not topic.startswith(prefixes)]:
        log.warning("queue %r loses the topics %r, which this program does not name", queue, lost)
