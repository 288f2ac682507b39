"""The examples of docs/guide/other-languages.md and of the applications' READMEs run as printed."""

import re
import shlex
from contextlib import closing

import pytest
import yaml

from harness import binaries
from harness.client import expect
from harness.shell import examples, scripts
from harness.wait import until

from .shops import GUIDE, Rails, wait_listening


def test_the_first_steps_make_a_key_with_a_prefix(plain, shared):
    (script,) = scripts(GUIDE, section="Before you begin")
    script = script.replace("--root", f"--config {shared.config_path} --root")
    token, secret = plain.run(script + "echo $INSI_API_KEY $INSI_POST_SECRET").split()
    with closing(shared.client(token)) as client:
        assert [client.set(key, secret).status for key in ("shop:a", "a")] == [200, 403]


def test_the_readme(shop, framework):
    page = f"../examples/{framework.__name__.lower()}/README.md"
    shop.start(shop.with_port(scripts(page)[0]) + "wait")
    wait_listening(shop.port)
    for command, printed in examples(page):
        assert shop.run(shop.with_port(command)).strip() == printed.strip()
        shop.wait_drained()


def test_the_lines_to_add_are_those_of_the_example(shop, framework):
    files = [path for path in shop.folder.rglob("*") if path.suffix in (".rb", ".ru", ".php")]
    lines = {line.strip() for path in files for line in path.read_text().splitlines()}
    settings, job = scripts(GUIDE, shop.language, framework.__name__)
    assert {line.strip() for line in (settings + job).splitlines() if line[:1] != "#"} <= lines


def test_calls(shop):
    code = scripts(GUIDE, shop.language, "Writing once through a failover")[0]
    assert shop.evaluate(code).strip() == "1"


def test_a_token_for_a_browser_cannot_push(shop, shared):
    (code,) = scripts(GUIDE, shop.language, "A token for a browser")
    with closing(shared.client(shop.evaluate(code).strip())) as page:
        expect(page.ping(), 200)
        expect(page.push("shop:default", "a job"), 403)


@pytest.mark.extra
def test_the_route_in_java(plain):
    (plain.folder / "Route.java").write_text(plain.with_port(scripts(GUIDE, "java")[0]))
    plain.run("javac -Xlint:all -Werror -cp /usr/share/java/gson.jar -d classes Route.java")
    plain.start(plain.with_port(scripts(GUIDE, section="A route in any language")[0]))
    until(lambda: plain.words("takings") == ["1999"], "the job is done", 90, 0.05)
    for value in ("much", "1"):
        expect(plain.api.push("shop:payments", value), 200)
    plain.wait_drained("payments")
    assert plain.words("takings") == ["2000"]
    assert "NumberFormatException" in plain.jobs("payments.dead")[0]["error"]
    assert plain.post("/insi/jobs", {"probe": True}) == 401


@pytest.mark.extra
@pytest.mark.parametrize("framework", [Rails])
def test_the_commands_of_systemd_compose_and_the_pod(shop):
    unit = scripts(GUIDE, "ini")[0].replace("/usr/bin", binaries.BUILD)
    (shop.folder / "shop-jobs.service").write_text(unit)
    assert "shop-jobs" not in shop.run("systemd-analyze verify ./shop-jobs.service 2>&1")
    compose, deployment = map(yaml.safe_load, scripts(GUIDE, "yaml"))
    service = compose["services"]["jobs"]
    (container,) = deployment["spec"]["template"]["spec"]["containers"]
    commands = {
        "systemd": re.search(r"ExecStart=(.*)", unit)[1],
        "compose": shlex.join(service["entrypoint"] + service["command"]),
        "pod": shlex.join(container["command"] + container["args"]),
    }
    shop.serve()
    for name, command in commands.items():
        shop.order(name)
        worker = shop.start("exec " + shop.with_port(command).replace("//shop:", "//127.0.0.1:"))
        shop.wait_drained()
        worker.terminate()
        assert worker.wait(60) == 0
    assert shop.words("billed") == list(commands)


def test_one_of_several_machines_pushes_the_nightly_job(plain):
    (plain.folder / "tick.sh").write_text(scripts(GUIDE, section="A job every night")[0])
    plain.run("shellcheck tick.sh && chmod +x tick.sh && env | grep ^INSI_ >insi.env")
    (line,) = scripts(GUIDE, "text", "A job every night")
    tick = re.sub("/etc/shop|/usr/local/bin", ".", line.split(maxsplit=5)[5])

    def cron(day):
        script = shlex.quote(tick.replace("date -I", f"date -I -d {day}"))
        return plain.start(f'env -i PATH="$PATH" sh -c {script}')

    assert cron("2030-01-01").wait(60) == 1  # the queue is missing
    expect(plain.api.queue_new("shop:reports"), 200)
    for day in ("2030-01-01", "2030-01-02"):
        machines = [cron(day) for _ in range(3)]
        assert [machine.wait(60) for machine in machines] == [0, 0, 0]
    values = [job["value"] for job in plain.jobs("reports")]
    assert values == ["nightly-2030-01-01", "nightly-2030-01-02"]
