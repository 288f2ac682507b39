"""The tests of this folder with the oldest supported Celery, and with the most common one."""

import sys
from pathlib import Path

import pytest

OLDER = Path(sys.prefix) / "older"  # `make test-celery` installs them there
SHORT = "fires_once or failed_part or no_import or a_query or never_shows and query"
SHORT += " or kills_only_one and gevent or fails_visibly"
MOST = "not (never_shows and options)"  # only 5.7 hides the tokens of several backend URLs
MOST_OF_OLDEST = f"{MOST} and not without_prefetch"  # 5.5 has no worker_disable_prefetch
MOST_OF_OLDEST += " and not after_a_flush"  # its pool then forgets even the tasks that run


@pytest.mark.slow
@pytest.mark.timeout(1800)
@pytest.mark.parametrize(
    ("version", "tests"),
    [
        pytest.param("5.5", SHORT, id="5.5"),
        pytest.param("5.5", MOST_OF_OLDEST, id="5.5-long", marks=pytest.mark.long),
        pytest.param("5.6", MOST, id="5.6-long", marks=pytest.mark.long),
    ],
)
def test_an_older_celery(start, tmp_path, version, tests):
    assert list((OLDER / version).glob(f"celery-{version}.*"))
    files = [f"on_celery/test_{name}.py" for name in ("parts", "workers", "full")]
    options = ["-q", "-p", "no:cacheprovider", f"--basetemp={tmp_path}/inner"]
    options += ["-m", "not long or extra"]
    run = start("pytest", *options, "-k", tests, *files, PYTHONPATH=str(OLDER / version))
    assert run.process.wait() == 0, run.log.read_text()
