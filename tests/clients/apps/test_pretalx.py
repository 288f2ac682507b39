"""pretalx with its cache, its sessions and its tasks on INSI."""

import mailbox
import re

USER, PASSWORD = "admin@conference.test", "correct horse battery"
NO_TELEMETRY = """
from pretalx.common.models.settings import GlobalSettings
GlobalSettings().settings.update_check_enabled = False
"""


def submit(site, path, **fields):
    site.request("GET", path)
    token = site.browser.cookies["pretalx_csrftoken"]
    return site.request("POST", path, data=fields | {"csrfmiddlewaretoken": token})


def test_a_login_and_mails_survive_a_killed_node(site):
    smtp_port = str(site.ports.take())
    site.variables |= {
        "PRETALX_DATA_DIR": str(site.folder / "data"),
        "PRETALX_FILESYSTEM_STATIC": str(site.folder / "static"),
        "PRETALX_SITE_URL": site.url,
        "PRETALX_REDIS_SESSIONS": "true",
        "PRETALX_MAIL_HOST": "127.0.0.1",
        "PRETALX_MAIL_PORT": smtp_port,
        "PRETALX_INIT_ORGANISER_NAME": "Conference",
        "PRETALX_INIT_ORGANISER_SLUG": "conference",
        "DJANGO_SUPERUSER_EMAIL": USER,
        "DJANGO_SUPERUSER_PASSWORD": PASSWORD,
    }
    mails = mailbox.Maildir(site.folder / "mails")
    site.start(
        "aiosmtpd", "-nl", f"127.0.0.1:{smtp_port}", "-c", "aiosmtpd.handlers.Mailbox", "mails"
    )
    site.run("pretalx", "migrate")
    site.run("pretalx", "shell", "--unsafe-disable-scopes", "-c", NO_TELEMETRY)
    site.run("pretalx", "collectstatic", "--noinput")
    site.run("pretalx", "init", "--noinput")
    assert "celery broker" not in site.run("pretalx", "check", "--deploy")
    site.start("gunicorn", "pretalx.wsgi", "--bind", site.address, "--timeout", "0")
    site.wait(lambda: site.request("GET", "/healthcheck/"), "the site serves")

    def queue_length():
        """From a page that only a logged-in administrator sees."""
        page = site.request("GET", "/orga/admin/").text
        return int(re.search(r"queue length: ?<strong>(\d+)", page)[1])

    submit(site, "/orga/reset/", login_email=USER)
    submit(site, "/orga/login/", login_email=USER, login_password=PASSWORD)
    assert any(site.browser.cookies["pretalx_session"] in key for key in site.cached())
    assert queue_length() == 1
    site.start("celery", "--app", "pretalx.celery_app", "worker", "--concurrency", "1")
    site.wait(lambda: len(mails) == 1, "the first mail arrives")

    site.leader.kill()
    submit(site, "/orga/me", form="login", email="new@conference.test", old_password=PASSWORD)
    site.wait(lambda: len(mails) == 2, "the second mail arrives")
    assert queue_length() == 0
    assert len({mail["Subject"] for mail in mails}) == 2
