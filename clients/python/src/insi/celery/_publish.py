"""Makes kombu's retries of a publish send its message once."""

from collections.abc import Callable, Hashable
from typing import Any, Self

from .._adapters.common import with_ticket
from .._net.ticket import Ticket
from .._sync import Client
from .._values import Json


class Publish(dict[str, Any]):
    """The `delivery_info` of a message that is being sent. It remembers the message's writes.

    kombu repeats a publish with the same properties, even on a new connection. Nothing else is
    common to the attempts, and nothing tells the transport that kombu has given up.
    """

    def __init__(self, properties: Json) -> None:
        self._tickets: dict[Hashable, Ticket] = {}
        self._done: set[Hashable] = set()
        self._tag = properties["delivery_tag"]
        super().__init__(properties["delivery_info"])

    @classmethod
    def of(cls, message: Json) -> Self:
        """Also gives the message its first delivery tag back, so that its text stays the same."""
        properties = message["properties"]
        if not isinstance(publish := properties["delivery_info"], cls):
            publish = cls(properties)
        properties.update(delivery_info=publish, delivery_tag=publish._tag)
        return publish

    @staticmethod
    def end(message: Json) -> None:
        """From now on, publishing the message sends it again."""
        message["properties"]["delivery_info"] = dict(message["properties"]["delivery_info"])

    def write(
        self, db: Client, path: str, what: Hashable, send: Callable[[Client], object]
    ) -> None:
        """Makes one of the writes, under the same idempotency key, unless it has succeeded."""
        if what not in self._done:
            send(with_ticket(db, self._tickets.setdefault(what, Ticket(path, repeats=True))))
            self._done.add(what)

    def __del__(self) -> None:
        for ticket in self._tickets.values():
            ticket.close()
