"""Makes a project of the blocks of docs/guide/testing.md, whose first lines name their files."""

import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest

from harness import binaries
from harness.client import Client, expect
from harness.node import Node
from harness.shell import scripts

PAGE = "guide/testing.md"


class Project:
    """Its shell's variables name a cluster that its tests must not touch."""

    def __init__(self, folder: Path, port: int, token: str) -> None:
        self.folder = folder
        self.variables = {
            k: v for k, v in os.environ.items() if not k.startswith(("INSI", "PYTEST"))
        }
        self.variables |= {
            "PATH": f"{binaries.BUILD}:{os.environ['PATH']}",
            "INSI_ENDPOINT": f"http://127.0.0.1:{port}",
            "INSI_API_KEY": token,
            "SHOP_URL": f"insi://:{token}@127.0.0.1:{port}",
        }

    def write(self, name: str, text: str) -> None:
        (self.folder / name).parent.mkdir(exist_ok=True)
        (self.folder / name).write_text(text)

    def copy_blocks(self, language: str) -> None:
        for block in scripts(PAGE, language):
            self.write(block.split()[1], block)

    def run(self, *command: str | Path, status: int = 0, **variables: str) -> str:
        ended = subprocess.run(
            command,
            cwd=self.folder,
            env=self.variables | variables,
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
        )
        assert ended.returncode == status, ended.stdout
        return ended.stdout


@pytest.fixture
def project(shared: Node, api: Client, tmp_path: Path) -> Iterator[Project]:
    expect(api.cache_set("visitor", "logged in", ttl=3600), 200)
    yield Project(tmp_path, shared.http_port, api.token)
    api.close()  # its connection may have been idle for too long
    for path, keys in ("/cache", ["visitor"]), ("", []), ("/atomic", []):
        assert expect(api.get_path(f"{path}/iterate/prefix", prefix=""), 200).data == keys
    assert expect(api.get_path("/queue/list"), 200).data == []
