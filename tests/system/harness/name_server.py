"""A name server of the test's own."""

import socket
import struct
import threading

HEADER_BYTES = 12
TYPE_A = b"\0\1"
ANSWERED, SERVER_FAILURE, NO_SUCH_NAME, REFUSED = 0x8580, 0x8582, 0x8583, 0x8585


class NameServer:
    """Answers with the IPv4 addresses in `names`, which a test may change at any time. While it
    `is_dead`, it answers nothing. It takes a UDP socket, and binds that to the host."""

    def __init__(self, udp, host):
        self.names, self.is_dead = {}, False
        self.otherwise = NO_SUCH_NAME  # the answer for other names
        self._socket = udp
        self._socket.bind((host, 53))
        self._thread = threading.Thread(target=self._serve, daemon=True)
        self._thread.start()

    def close(self):
        self._socket.sendto(b"", self._socket.getsockname())
        self._thread.join()
        self._socket.close()

    def _serve(self):
        while True:
            query, sender = self._socket.recvfrom(512)
            if not query:
                return
            if not self.is_dead:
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
        counts = struct.pack("!5H", ANSWERED if address else self.otherwise, 1, bool(record), 0, 0)
        return query[:2] + counts + query[HEADER_BYTES : at + 5] + record
