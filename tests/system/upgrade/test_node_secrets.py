"""Nodes without a nodeSecret, in a cluster with nodes that still require one."""

from contextlib import closing
from pathlib import Path

import pytest
import yaml
from upgrading import RECENT

from harness.client import expect


@pytest.mark.parametrize("release", RECENT)
def test_an_upgraded_node_needs_no_node_secret(make_old, tmp_path, release):
    upgrade = make_old(release=release)
    new, old = upgrade.nodes[:2]
    values = yaml.safe_load(Path(new.config_path).read_text())
    for section in values["nodes"].values():
        del section["nodeSecret"]
    (tmp_path / "cluster.yaml").write_text(yaml.safe_dump(values))
    upgrade.install(new, arguments=["--as", new.id, "--config", tmp_path / "cluster.yaml"])
    with closing(new.root()) as writer, closing(old.root()) as reader:
        expect(writer.set("key", "value"), 200)
        assert reader.get("key").data == "value"
