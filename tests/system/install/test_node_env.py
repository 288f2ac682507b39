"""setup --node reads the plain lines of an environment file, and refuses other lines about NODE."""

import subprocess

import pytest

from harness import binaries


def read(tmp_path, text):
    path = tmp_path / "node.env"
    path.write_bytes(text if isinstance(text, bytes) else text.encode())
    command = [f"{binaries.SOURCE}/packaging/setup.sh", "--node", path]
    return subprocess.run(command, capture_output=True, text=True, check=False)


@pytest.mark.gate
@pytest.mark.parametrize(
    "text",
    [
        "NODE=node2",
        "NODE=node2\r\n",
        "A=1\rNODE=node2\r",
        '\tNODE = "node2" \n',
        "# it's db2\nNODE='node2'\n",
        "NODE=node1\nNODE=node2\n# NODE=node3\n;NODE=node4\nMY_NODE=node5\n",
    ],
)
def test_a_plain_line_is_read(tmp_path, text):
    run = read(tmp_path, text)
    assert (run.returncode, run.stdout.strip(), run.stderr) == (0, "node2", "")


@pytest.mark.gate
@pytest.mark.parametrize(
    "text",
    [
        "NODE=node2 # note\n",
        "NODE=\n",
        'NODE="node2\nKEY=secret\n',
        "NODE=it's$(id)\n",
        "NODE=node1\nexport NODE=node2\n",
        "node=node2\n",
        "NODE: node2\n",
        "NODE=node2\n".encode("utf-8-sig"),
        "NODE=node2\r\n".encode("utf-16"),
        "NODE=node2\n".encode("utf-16-be"),
    ],
)
def test_any_other_line_about_the_node_is_refused(tmp_path, text):
    run = read(tmp_path, text)
    assert (run.returncode, run.stdout) == (1, "")
    assert f"{tmp_path}/node.env: write a plain line" in run.stderr
