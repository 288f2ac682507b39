"""A name server at the hub of a Network, as container engines have one."""

import socket
import struct
import threading

from harness.network import HUB

HEADER_BYTES = 12
TYPE_A = b"\0\1"
ANSWERED, NO_SUCH_NAME = 0x8580, 0x8583


class NameServer:
    """Answers with the IPv4 addresses in `names`, which a test may change at any time."""

    RESOLV_CONF = f"nameserver {HUB}\n"

    def __init__(self, network):
        self.names = {}
        self._socket = network.hub.socket(socket.SOCK_DGRAM)
        self._socket.bind((HUB, 53))
        self._thread = threading.Thread(target=self._serve, daemon=True)
        self._thread.start()

    def close(self):
        self._socket.sendto(b"", (HUB, 53))
        self._thread.join()
        self._socket.close()

    def _serve(self):
        while True:
            query, sender = self._socket.recvfrom(512)
            if not query:
                return
            self._socket.sendto(self._answer(query), sender)

    def _answer(self, query):
        labels, at = [], HEADER_BYTES
        while length := query[at]:
            labels.append(query[at + 1 : at + 1 + length].decode())
            at += 1 + length
        address = self.names.get(".".join(labels).lower())
        record = b""
        if address and query[at + 1 : at + 3] == TYPE_A:
            # The name of the question, type A, class IN, no time to live, 4 bytes.
            record = struct.pack("!HHHIH", 0xC000 | HEADER_BYTES, 1, 1, 0, 4)
            record += socket.inet_aton(address)
        counts = struct.pack("!5H", ANSWERED if address else NO_SUCH_NAME, 1, bool(record), 0, 0)
        return query[:2] + counts + query[HEADER_BYTES : at + 5] + record
