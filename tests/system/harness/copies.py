"""Copies of a cluster's machines: the same data and secret, other addresses and another disk."""

import copy
import os
import shutil
import signal
from collections.abc import Iterable
from typing import Self

from .cluster import Cluster
from .node import Node


class Copies:
    """Images of these nodes, which may run, under one configuration. It names the copies at new
    addresses, and the other nodes at their own. A context: no copy outlives it."""

    def __init__(self, cluster: Cluster, originals: Iterable[Node], name: str = "copies") -> None:
        self.folder = cluster.scratch.file(name)
        self.settings = copy.deepcopy(cluster.settings)
        self.config_path = os.path.join(self.folder, "cluster.yaml")
        values = self.settings.values
        values["dataDir"] = self.folder
        values["shmDir"] = os.path.join(self.folder, "shm")
        os.makedirs(values["shmDir"])
        self.nodes: list[Node] = []
        for original in originals:
            for binding in ("raftBinding", "httpBinding"):
                values["nodes"][original.id][binding] = f"127.0.0.1:{cluster.ports.take()}"
            node = Node(original.id, self.config_path, self.settings, self.folder, original.insid)
            image(original, node.data)
            self.nodes.append(node)
        self.write_config()

    def write_config(self) -> None:
        self.settings.write(self.config_path)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for node in self.nodes:
            node.clean_up()


def image(node: Node, to: str) -> None:
    """All files at one moment, as a snapshot of the volume has them."""
    processes = node.all_processes() if node.is_running() else []
    for process in processes:
        process.signal(signal.SIGSTOP)
    try:
        shutil.copytree(node.data, to, ignore=shutil.ignore_patterns("run"))
    finally:
        for process in processes:
            process.signal(signal.SIGCONT)
