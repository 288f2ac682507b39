"""Reading and damaging the write-ahead log of a stopped node (format: docs/internals/log.md)."""

import os
import struct

from .wait import until

HEADER_BYTES = 4096
BATCH_HEADER_BYTES = 40
BATCH_MARK = 0x42574C49
AT_SALT = 72
BATCH_AT_CRC = 32
END_AT_COMMITTED = 56


def crc32c(data):
    crc = 0xFFFFFFFF
    for byte in data:
        crc ^= byte
        for _ in range(8):
            crc = crc >> 1 ^ 0x82F63B78 * (crc & 1)
    return struct.pack("<I", crc ^ 0xFFFFFFFF)


class Batch:
    def __init__(self, offset, payload_bytes, number):
        self.offset = offset
        self.payload_bytes = payload_bytes
        self.number = number

    @property
    def payload(self):
        return self.offset + BATCH_HEADER_BYTES

    @property
    def end(self):
        return self.payload + self.payload_bytes


class Segment:
    def __init__(self, path):
        self.path = path

    def batches(self):
        """From the first to the last that has a whole header, marks included."""
        with open(self.path, "rb") as file:
            data = file.read()
        (salt,) = struct.unpack_from("<Q", data, AT_SALT)
        found, at = [], HEADER_BYTES
        while at + BATCH_HEADER_BYTES <= len(data):
            mark, size, number, _, batch_salt = struct.unpack_from("<IIQQQ", data, at)
            if mark != BATCH_MARK or batch_salt != salt:
                break
            found.append(Batch(at, size, number))
            at = found[-1].end
        return found

    def write(self, offset, data):
        with open(self.path, "r+b") as file:
            file.seek(offset)
            file.write(data)
            file.flush()
            os.fsync(file.fileno())

    def forge(self, offset, data):
        """Writes into a batch, and corrects its checksums."""
        [batch] = [one for one in self.batches() if one.payload <= offset < one.end]
        self.write(offset, data)
        with open(self.path, "rb") as file:
            whole = file.read(batch.end)[batch.offset :]
        header = whole[:BATCH_AT_CRC] + crc32c(whole[BATCH_HEADER_BYTES:])
        self.write(batch.offset, header + crc32c(header))

    def flip_bit(self, offset, bit=3):
        with open(self.path, "rb") as file:
            file.seek(offset)
            byte = file.read(1)[0]
        self.write(offset, bytes([byte ^ (1 << bit)]))

    def zero_from(self, offset):
        self.write(offset, bytes(os.path.getsize(self.path) - offset))


def segments(node):
    """The segments of a node's log, oldest first."""
    folder = os.path.join(node.data, "log")
    names = sorted(name for name in os.listdir(folder) if name.endswith(".log"))
    return [Segment(os.path.join(folder, name)) for name in names]


def end_record(node):
    return os.path.join(node.data, "log-end")


def recorded(path):
    """The last committed entry, by this record of the log's end."""
    with open(path, "rb") as file:
        return struct.unpack_from("<Q", file.read(), END_AT_COMMITTED)[0]


def wait_recorded(node, index):
    until(lambda: recorded(end_record(node)) >= index, f"{node.id} records entry {index}")
