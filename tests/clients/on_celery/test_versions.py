"""The tests of this folder with the oldest supported Celery, and with the most common one."""

import sys
from pathlib import Path

import pytest

OLDER = Path(sys.prefix) / "older"  # `make test-celery` installs them there
SHORT = "fires_once or failed_part or no_import or a_query or never_shows and query"
SHORT += " or kills_only_one and gevent or fails_visibly"
# Celery 5.6 added worker_disable_prefetch, and 5.7 hides the tokens of several backend URLs.
ALL = "not without_prefetch and not (never_shows and options)"


@pytest.mark.slow
@pytest.mark.timeout(1800)
@pytest.mark.parametrize("version", ["5.3", "5.6"])
@pytest.mark.parametrize(
    "tests", [SHORT, pytest.param(ALL, marks=pytest.mark.long)], ids=["short", "all"]
)
def test_an_older_celery(start, tmp_path, version, tests):
    assert list((OLDER / version).glob(f"celery-{version}.*"))
    files = [f"on_celery/test_{name}.py" for name in ("parts", "workers", "full")]
    options = ["-q", "-p", "no:cacheprovider", f"--basetemp={tmp_path}/inner", "-m", "not long"]
    run = start("pytest", *options, "-k", tests, *files, PYTHONPATH=str(OLDER / version))
    assert run.process.wait() == 0, run.log.read_text()
