"""Wall clocks that are wrong, and machines that were off: for nodes of one machine."""

import os


class Clock:
    """The wall clock of a node, which can be set while the node runs or not. (Boot time, the same for
    all, cannot.)"""

    def __init__(self, cluster, node, ahead=0.0):
        self.path = cluster.scratch.file(f"{node.id}.clock")
        self.set(ahead)
        node.environment["INSI_TEST_WALL_OFFSET_MS"] = self.path

    def set(self, ahead):
        """So many seconds ahead of real time. It is never read half way."""
        self.ahead = ahead
        os.symlink(str(int(ahead * 1000)), self.path + ".new")
        os.rename(self.path + ".new", self.path)


def reboot(node):
    """The next start of the node, which does not run, is after another boot of its machine. What was
    in memory is gone with the node."""
    boot = int(node.environment.get("INSI_TEST_BOOT_ID", "0")[:8]) + 1
    node.environment["INSI_TEST_BOOT_ID"] = f"{boot:08d}-0000-0000-0000-{node.http_port:012d}"
