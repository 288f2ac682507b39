"""setup --node reads an environment file as systemd does, and warns of likely mistakes."""

import subprocess

import pytest

from harness import binaries


def read(tmp_path, text):
    path = tmp_path / "node.env"
    path.write_bytes(text if isinstance(text, bytes) else text.encode())
    (tmp_path / "bin").mkdir()
    setup = tmp_path / "libexec/insi/setup"
    setup.parent.mkdir(parents=True)
    setup.symlink_to(f"{binaries.SOURCE}/packaging/setup.sh")
    run = subprocess.run([setup, "--node", path], capture_output=True, text=True, check=True)
    return run.stdout, run.stderr


@pytest.mark.gate
@pytest.mark.parametrize(
    "text",
    [
        "NODE=node2",
        "NODE=node2\r\n",
        "A=1\rNODE=node2\r",
        '\tNODE = "node2" \n',
        "NODE='node'2\n",
        "NODE=no\\\nde2\n",
        "NODE=node1\nNODE=node2\n# NODE=node3\n;NODE=node4\nMY_NODE=node5\n",
        "# it's db2\nNODE=node2\nexport NODE=node2\n",
    ],
)
def test_a_name_is_read_without_a_warning(tmp_path, text):
    assert read(tmp_path, text) == ("node2\n", "")


@pytest.mark.gate
@pytest.mark.parametrize(
    ("text", "node", "warning"),
    [
        ("NODE=node2 # note\n", "node2 # note\n", "as 'node2 # note'"),
        ("NODE=\n", "\n", "as ''"),
        ('NODE="node2\nKEY=secret\n', "node2?\n", "as 'node2?'"),
        ("NODE=it's$(id)\n", "it?s??id?\n", "not a valid name"),
        ("export NODE=node2\n", "", "from line 1"),
        ("NODE=node1\nexport NODE=node2\n", "node1\n", "from line 2"),
        ("A=b\\\nNODE=node2\n", "", "from line 2"),
        ("A='b\nNODE=node2\n", "", "from line 2"),
        ("node: node2\n", "", "from line 1"),
        ("NODE=node2\n".encode("utf-8-sig"), "", "from line 1"),
        ("NODE=node2\r\n".encode("utf-16"), "", "from line 1"),
    ],
)
def test_a_line_that_probably_means_something_else_gets_a_warning(tmp_path, text, node, warning):
    printed, warned = read(tmp_path, text)
    assert printed == node and warning in warned
