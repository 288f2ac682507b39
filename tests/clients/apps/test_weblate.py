"""Weblate, whose logins last two weeks, and whose tasks carry 200 mails each."""

import mailbox
import os
import re

WATCHERS, PASSWORD = 200, "correct horse battery"
SETTINGS = """
SITE_DOMAIN, SITE_URL, SECRET_KEY = {site.address!r}, {site.url!r}, "for this test"
OTP_WEBAUTHN_RP_ID, OTP_WEBAUTHN_ALLOWED_ORIGINS = "localhost", ["https://localhost"]
DATABASES["default"].update(NAME="postgres", PORT={database_port})
EMAIL_HOST, EMAIL_PORT = "127.0.0.1", {smtp_port}
BACKGROUND_ADMIN_CHECKS = ENABLE_AVATARS = SUPPORT_STATUS_CHECK = False  # they contact other hosts
"""
MAKE_WATCHERS = f"""
from weblate.auth.models import User
from weblate.trans.models import Project

project = Project.objects.create(name="Shop", slug="shop")
for n in range({WATCHERS}):
    User.objects.create(username=f"user{{n}}", email=f"{{n}}@shop.test").profile.watched.add(project)
"""


def start_postgres(site, port):
    programs = site.bin.parents[1] / "postgresql/bin"
    not_root = ["unshare", "--map-user=1"] if os.getuid() == 0 else []  # PostgreSQL insists on that

    def start(*command):
        path = f"{programs}:{os.environ['PATH']}"
        return site.start_program(
            *command, cwd=site.folder, runner=not_root, PATH=path, PGDATA="pg"
        )

    assert start("initdb", "--username=weblate", "--encoding=UTF8", "--no-sync").process.wait() == 0
    start("postgres", "-F", "-h", "127.0.0.1", "-k", "", "-p", str(port)).wait_for(
        "ready to accept"
    )


def submit(site, page, path, **fields):
    token = re.search(r'"csrfmiddlewaretoken" value="(\w+)"', site.request("GET", page).text)[1]
    site.request("POST", path, data=fields | {"csrfmiddlewaretoken": token})


def test_a_long_login_and_a_large_task_survive_a_killed_node(site):
    database_port, smtp_port = site.ports.take(), site.ports.take()
    own = SETTINGS.format(site=site, database_port=database_port, smtp_port=smtp_port)
    settings = site.folder / "weblate_insi.py"
    example = next(site.bin.parent.glob("lib/*/*/weblate/settings_example.py")).read_text()
    for path in ("/home/weblate", "/dev/log"):
        example = example.replace(path, f"{site.folder}{path}")
    settings.write_text(example + own + settings.read_text())
    site.variables["DJANGO_SETTINGS_MODULE"] = settings.stem
    start_postgres(site, database_port)
    mails = mailbox.Maildir(site.folder / "mails")
    site.start(
        "aiosmtpd", "-nl", f"127.0.0.1:{smtp_port}", "-c", "aiosmtpd.handlers.Mailbox", "mails"
    )
    site.run("weblate", "migrate")
    site.run("weblate", "createadmin", "--password", PASSWORD)
    site.run("weblate", "shell", "-c", MAKE_WATCHERS)
    site.start("gunicorn", "weblate.wsgi", "--bind", site.address, "--timeout", "0")
    site.start("celery", "--app=weblate.utils", "worker", "--queues=notify", "--concurrency=1")
    site.wait(lambda: site.request("GET", "/healthz/"), "the site serves")

    submit(site, "/accounts/login/", "/accounts/login/", username="admin", password=PASSWORD)
    (key,) = (key for key in site.cached() if site.browser.cookies["sessionid"] in key)
    assert round(site.db.cache.get(key).ttl / 86400) == 14

    site.leader.kill()
    submit(
        site, "/projects/shop/", "/announcement/shop/", message="Hi", severity="info", notify="1"
    )

    def recipients():
        return [mail["To"] for mail in mails if "announcement" in mail["Subject"].lower()]

    site.wait(lambda: len(recipients()) >= WATCHERS, "the mails arrive")
    assert sorted(recipients()) == sorted(f"{n}@shop.test" for n in range(WATCHERS))
