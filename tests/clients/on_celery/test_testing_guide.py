"""The Python of docs/guide/testing.md, with plain pytest, and with pytest-django and xdist."""

import sys

import pytest
from guide_tabs import copy_refunds

from harness.shell import scripts

# It is outside the environment, because it would change how all other tests there run.
PYTEST_DJANGO = f"{sys.prefix}/pytest-django"
SETTINGS = """
import os
CACHES = {"default": {"BACKEND": "insi.django.Cache", "LOCATION": os.environ["SHOP_URL"]}}
INSTALLED_APPS = ["shop"]
"""
MORE = """
import pytest
from django.core.cache import cache
from insi.testing import drain
import shop

@pytest.mark.parametrize("number", range(6))
def test_each_test_begins_empty(db, number):
    assert (cache.get("page"), shop.db.get("k"), shop.mails.length().delayed) == (None, None, 0)
    cache.clear()
    cache.set("page", "old"), shop.db.set("k", str(number)), shop.sign_up("ada")
    assert db.get("k").text == str(number)

def test_a_postponed_job_runs_again_and_an_error_is_raised(db):
    queue, steps = db.queue("plain"), iter([lambda job: job.postpone(3600), lambda job: "done"])
    queue.push("a")
    drain({queue: lambda job: next(steps)(job)})
    assert not list(steps)
    queue.push("b")
    with pytest.raises(ZeroDivisionError):
        drain({queue: lambda job: 1 / 0})

async def awaits(job): pass
def yields(job): yield
async def awaits_and_yields(job): yield

def test_a_handler_that_does_not_run_fails_the_test(db):
    for handler in awaits, lambda job: awaits(job), yields, awaits_and_yields:
        db.queue("plain").push("a")
        with pytest.raises(TypeError):
            drain({db.queue("plain"): handler})
"""
# It loads .env as python-dotenv does.
DOTENV = """
import os, insi

for line in open(".env"):
    os.environ.setdefault(*line.strip().split("=", 1))

def test_it():
    with insi.connect(os.environ["CACHE_URL"]) as db:
        db.cache.delete("visitor")
"""


@pytest.mark.parametrize(
    ("words", "path"),
    [([], ""), (["-n", "2", "--ignore=test_site.py"], PYTEST_DJANGO)],
    ids=["plain", "pytest-django and xdist"],
)
def test_the_examples_pass(project, words, path):
    project.copy_blocks("python")
    copy_refunds(project, "python")
    project.write("tasks.py", scripts("guide/celery.md", "python")[0])
    project.write("settings.py", SETTINGS)
    project.write("test_more.py", MORE)
    printed = project.run(
        *(sys.executable, "-m", "pytest", *words),
        PYTHONPATH=path,
        DJANGO_SETTINGS_MODULE="settings",
        CELERY_BROKER_URL=project.variables["SHOP_URL"],
    )
    assert f" {12 if words else 15} passed" in printed
    assert ("django: version" in printed) == bool(path)


def test_a_plugin_imports_the_application_before_conftest(project):
    project.copy_blocks("python")
    printed = project.run(sys.executable, "-m", "pytest", "-p", "shop", "test_shop.py")
    assert " 3 passed" in printed


@pytest.mark.extra
def test_a_dotenv_file_does_not_lead_to_the_real_cluster(project):
    project.copy_blocks("python")
    project.write("test_dotenv.py", DOTENV)
    real = {name: project.variables.pop(name) for name in ("INSI_ENDPOINT", "INSI_API_KEY")}
    command = sys.executable, "-m", "pytest", "test_dotenv.py"
    project.write(".env", f"CACHE_URL={project.variables['SHOP_URL']}")
    assert "INSI_TEST_ANY_URL=1" in project.run(*command, status=1)
    project.write(".env", "CACHE_URL=insi://" + "".join(f"\n{k}={v}" for k, v in real.items()))
    assert " 1 passed" in project.run(*command)
