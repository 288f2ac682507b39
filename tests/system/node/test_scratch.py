"""The harness removes the folders that a killed run has left behind."""

import os
import subprocess
import sys

import pytest

from harness import binaries, scratch

NOBODY = 65534
CLEAN_AS_NOBODY = f"""
import os
from harness import scratch
os.setuid({NOBODY})
scratch.TMPFS = os.environ["INSI_TEST_TMP"] = "."
scratch.remove_leftovers()
"""


@pytest.mark.root
def test_the_folder_of_another_user_is_skipped(tmp_path):
    own, foreign = (tmp_path / f"{scratch.PREFIX}{name}" for name in ("own", "foreign"))
    for folder in own, foreign:
        folder.mkdir(0o700)
        os.utime(folder, (0, 0))
    os.chown(own, NOBODY, NOBODY)
    tmp_path.chmod(0o1777)
    variables = os.environ | {"PYTHONPATH": f"{binaries.SOURCE}/tests/system"}
    subprocess.run([sys.executable, "-c", CLEAN_AS_NOBODY], cwd=tmp_path, env=variables, check=True)
    assert list(tmp_path.iterdir()) == [foreign]
