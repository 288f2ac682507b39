"""A user of 1.3.0 does what CHANGELOG.md says, in its order, while all their programs run.

Three machines run that release's Debian package. A fourth is the operator's, and has insic.
"""

import itertools
import os
import re
import shutil
import socket
from contextlib import ExitStack, closing, suppress
from functools import partial
from pathlib import Path

import pytest
from old_programs import PATIENCE, SHOPS, Programs

from harness import binaries, journals
from harness.client import Client, expect
from harness.load import Load
from harness.machine import Machine, make
from harness.namespace import Unavailable
from harness.network import visit
from harness.wait import Timeout, until

SHIPPED = os.environ.get("INSI_TEST_SHIPPED")
HOSTS = ["10.0.0.1", "10.0.0.2", "10.0.0.3"]
CONFIG = "/etc/insi/cluster.yaml"
STOCK = 10**6
TENANTS = "shop", "office"

pytestmark = [
    pytest.mark.long,
    pytest.mark.slow,
    pytest.mark.timeout(1200),
    pytest.mark.skipif(not SHIPPED, reason="make test-upgrade builds the package of 1.3.0"),
]


class Site:
    """The machines, as the manual of 1.3.0 sets them up."""

    def __init__(self, stack, folder):
        make("deb", f"DEB={folder}", "DPKG_DEB_COMPRESSOR_TYPE=none")
        self.desk, *self.nodes = machines = [stack.enter_context(Machine()) for _ in range(4)]
        for machine in machines:
            shutil.copy(*Path(SHIPPED).glob("build/insi_*.deb"), f"{machine.root}/old.deb")
            shutil.copy(*folder.glob("insi_*.deb"), f"{machine.root}/new.deb")
        self.desk.ip("link add switch up type bridge", "addr add 10.0.0.100/24 dev switch")
        hosts = ",".join(HOSTS)
        self.desk.run(f"dpkg -x old.deb old; old/usr/bin/insid --new-cluster prod --hosts {hosts}")
        for machine, host in zip(self.nodes, HOSTS):
            self.desk.plug(machine, host)
        for machine, name in zip(machines, ["archiver", *HOSTS]):
            shutil.copytree(f"{self.desk.root}/prod/{name}", f"{machine.root}/etc/insi")
            machine.run("dpkg -i old.deb")
        for machine in self.nodes:
            machine.run("service insi start")
        self.wait_ready(self.nodes[0])
        self.ca = shutil.copy(f"{self.desk.root}/prod/ca.crt", folder)
        printed = {name: self.desk.run(f"insic --root api add {name}") for name in TENANTS}
        self.keys = {name: re.search(r"API Key: *(\S+)", printed[name])[1] for name in TENANTS}

    def wait_ready(self, machine):
        def all_ready():
            return (
                len(re.findall(r"(?m)^node\d +ready$", machine.run("insic ready --wait 1m"))) == 3
            )

        until(all_ready, "all nodes are ready", PATIENCE, 0.2)

    def variables(self, tenant):
        return {
            "INSI_ENDPOINT": ",".join(f"https://{host}:8443" for host in HOSTS),
            "INSI_API_KEY": self.keys[tenant],
            "SSL_CERT_FILE": self.ca,
            "NODE_EXTRA_CA_CERTS": self.ca,
        }

    def insic(self, words):
        return self.desk.run(f"INSI_API_KEY={self.keys['office']} insic {words}")

    def client(self, tenant):
        def connect(*arguments):
            with visit(f"/proc/{self.desk.namespace.init}/ns/net"):
                return socket.create_connection(*arguments)

        return closing(Client(8443, self.keys[tenant], host=HOSTS[0], connect=connect, ca=self.ca))

    def level(self):
        with self.client("office") as api:
            return expect(api.get_path("/healthz"), 200).json["level"]


class Customers(Load):
    """They order at each shop in turn. Meanwhile, a script on the desk uses insic."""

    def __init__(self, site, programs):
        self.site, self.programs = site, programs
        self.orders, self.scripts = 0, 0
        self.call = '{"call":"/atomic/add","key":"scripted","delta":1,"comment":"by cron"}'
        self.printed = ""
        super().__init__([self._order, self._run_script], PATIENCE)

    def _order(self):
        for language in itertools.cycle(SHOPS):
            if self.stopping.wait(0.5):
                return
            self.programs.shop(language, "order", str(self.orders), "2")
            self.orders += 1

    def _run_script(self):
        while not self.stopping.wait(0.5):
            self.printed = self.site.insic(f"transaction '[{self.call}]'")
            self.scripts += 1

    def wait_progress(self):
        """Until all programs have worked again. None of them may have failed."""

        def progress():
            self.check_alive()
            self.programs.check_alive()
            return self.programs.progress() | {"orders": self.orders, "scripts": self.scripts}

        before = progress()
        for name, count in before.items():
            until(partial(is_past, progress, name, count + 2), f"{name} works", PATIENCE, 0.1)


def is_past(progress, name, count):
    return progress()[name] > count


class Changelog:
    """Its list of steps, which the test must quote in their order."""

    def __init__(self):
        text = Path(binaries.SOURCE, "CHANGELOG.md").read_text().partition("\n## 2.0.0")[2]
        self.rest = " ".join(text.partition("\n### ")[0].split())

    def says(self, words):
        assert words in self.rest, f"the changelog does not continue with: {words}"
        self.rest = self.rest.partition(words)[2]


def counters(api, prefix):
    found, after = {}, ""
    while after is not None:
        page = expect(api.atomic_iterate(prefix, limit=1000, after=after, values="true"), 200).json
        found |= {one["key"].removeprefix(prefix): one["value"] for one in page["data"]}
        after = page.get("next")
    return found


def values(api, prefix):
    found = api.iterate_all(prefix, values="true")
    return {one["key"].removeprefix(prefix): one["value"] for one in found}


def wait_equal(read, expected, what):
    with suppress(Timeout):
        until(lambda: read() == expected, what, PATIENCE, 0.2)
    assert read() == expected, what


def signal_refunds(site, name, value, every=1):
    """With `unique`, a job that has this signal ignores it."""
    with site.client("office") as api:
        for job in list(values(api, "approval/").values())[::every]:
            expect(journals.signal(api, job, name, value, "refunds", unique="once"), 200)


def prepare(changelog, site, programs, customers):
    changelog.says("Correct what it warns of")
    assert "comment" in customers.printed
    customers.call = customers.call.replace(',"comment":"by cron"', "")

    changelog.says("Give Go programs `WithMerging(false)`")
    programs.edit("go/office/main.go", "Connect()", "Connect(insi.WithMerging(false))")
    programs.edit("go/main.go", "(tracing()...)", "(append(tracing(), insi.WithMerging(false))...)")
    programs.deploy("go", SHIPPED)

    changelog.says("Replace `fan_out` by batches")
    fan_out = '.fan_out("pages", ["1", "2"], then="books", value=f"book {name}")'
    batch = '.batch_begin(book := f"book {name}", then="volumes")'
    batch += '.batch_push_many(book, "pages", ["1", "2"]).batch_seal(book)'
    programs.edit("python/producer.py", fan_out, batch)
    join = 'db.queue("books").worker(join)\n'
    end = 'lambda job: job.tx.add(f"ended {job.text}", 1).batch_delete(job.text)'
    programs.edit("python/worker.py", join, f'{join}db.queue("volumes").worker({end})\n')
    programs.deploy("python", SHIPPED)

    changelog.says("let all fan-outs end")
    with site.client("office") as api:
        wait_equal(partial(jobs, api, "books"), 0, "the fan-outs end")
    programs.edit("python/worker.py", join, "")

    changelog.says('`tx.call("/atomic/add", {"key": "load", "delta": -1, "exact": False})`')
    inexact = '.call("/atomic/add", {"key": "gauge", "delta": -1, "exact": False})'
    programs.edit("python/producer.py", '.add("gauge", -1)', inexact)

    changelog.says("Give each token `topics`, or both `rights` and `prefix`")
    programs.edit("python/producer.py", "create_token(60", 'create_token(60, rights=["read"]')
    programs.deploy("python", SHIPPED)

    changelog.says("Delete `reads: lease` from `cluster.yaml`")
    site.nodes[0].run(f"sed -i '/reads: lease/d' {CONFIG}")  # the package deletes INSI's own lines


def upgrade_nodes(changelog, site, customers):
    changelog.says("Upgrade the nodes")
    site.desk.run("insic --root backup backup")
    first = site.nodes[0]  # it is also rolled back once
    for machine, package in [(first, "new"), (first, "old"), *((one, "new") for one in site.nodes)]:
        assert site.level() == 12
        signal_refunds(site, "decision", '"yes"', 5)
        assert "insi: the node" not in machine.run(f"dpkg -i {package}.deb")  # was not restarted
        site.wait_ready(machine)
        customers.wait_progress()
    changelog.says("level 13")
    assert site.level() == 13
    assert site.desk.run("insic --root cluster").count(" 2.0.0") == 3
    signal_refunds(site, "decision", '"yes"', 3)
    customers.wait_progress()


def upgrade_programs(changelog, site, programs, customers):
    changelog.says("Upgrade insic, and the libraries")
    site.desk.run("dpkg -i new.deb")
    changelog.says("Add `always` to the batches that need it")
    programs.edit("python/producer.py", 'then="reports"', 'then="reports", always=True')
    programs.edit("go/office/main.go", "insi.WithMerging(false)", "")
    programs.edit("go/main.go", "append(tracing(), insi.WithMerging(false))", "tracing()")
    for language in SHOPS:
        programs.deploy(language, binaries.SOURCE)
        customers.wait_progress()
    changelog.says("When the earlier batches have ended")
    with site.client("office") as api:

        def are_open():
            found = expect(api.get_path("/queue/batch/list", limit=1000), 200).data
            return any(not (one["ended"] or one["always"]) for one in found)

        wait_equal(are_open, False, "the earlier batches end")
    changelog.says("`insic queue retry reports~dead`")
    site.insic("queue retry reports~dead")


def jobs(api, queue):
    found = expect(api.queue_length(queue), 200).json
    return found["length"] + found["leased"] + found["delayed"]


def check_office(site, programs, scripts):
    rounds, clicks = programs.rounds("producer-python"), 16 * len(programs.rounds("producer-go"))
    each, count = partial(dict.fromkeys, rounds), len(rounds)
    with site.client("office") as api:
        wait_equal(lambda: values(api, "approval/").keys(), set(rounds), "all refunds wait")
        signal_refunds(site, "decision", '"yes"')
        wait_equal(partial(values, api, "refund/"), each("paid"), "all refunds are paid")

        def end_sleeps():
            for job in api.all_items("refunds", state="delayed"):
                journals.signal(api, job["job"], "#skip", "true", "refunds")
            return jobs(api, "refunds")

        wait_equal(end_sleeps, 0, "all refunds end")
        assert sorted(job["value"] for job in api.all_items("surveys")) == sorted(rounds)
        assert counters(api, "refund ") == each(10)
        for queue in "checks", "reports", "pages", "volumes", "statistics":
            wait_equal(partial(jobs, api, queue), 0, f"{queue} is empty")
        assert counters(api, "ended import ") == counters(api, "ended book ") == each(1)
        assert [job["value"] for job in api.all_items("checks.dead")] == ["bob"] * count
        assert set(counters(api, "tick ").values()) == {1}
        assert expect(api.get("report"), 200).data == str(count)
        totals = dict.fromkeys(["visits", "gauged", "seen:orders/new"], count)
        totals |= {"gauge": 0, "pages": 2 * count, "scripted": scripts}
        totals |= {"clicks": clicks, "sold": 2 * clicks}
        wait_equal(lambda: {key: counters(api, key)[""] for key in totals}, totals, "the sums")


def last_report(api):
    """Its minute."""
    return int(expect(api.get("reports/schedule/report"), 200).data) // 60_000


def minutes_without_report(api, programs):
    """Since 1970, so it stays the same while each minute has one. None during a report."""
    if not (minute := last_report(api)) or jobs(api, "reports"):
        return None
    printed = sum(programs.log(f"shop-{name}").count("revenue: ") for name in SHOPS)
    return minute - printed if minute == last_report(api) else None


def check_shop(site, programs, orders, unreported):
    with site.client("shop") as api:
        wait_equal(partial(jobs, api, "invoices"), 0, "all is billed")
        assert values(api, "order:") == {str(number): "2" for number in range(orders)}
        assert values(api, "invoice:") == {str(number): "20" for number in range(orders)}
        assert counters(api, "") == {"revenue": 20 * orders, "stock": STOCK - 2 * orders}
        before = last_report(api)
        until(lambda: last_report(api) > before, "a new library reports", PATIENCE, 0.5)
        now = until(partial(minutes_without_report, api, programs), "it has ended", PATIENCE, 0.1)
        assert now == unreported, "each minute has one report"


@pytest.fixture
def site(tmp_path):
    with ExitStack() as stack:
        try:
            made = Site(stack, tmp_path)
        except Unavailable as reason:
            pytest.skip(f"needs a root of its own (root, overlayfs): {reason}")
        yield made
        for number, machine in enumerate(made.nodes):
            shutil.copy(f"{machine.root}/var/log/insi.log", tmp_path / f"node{number}.log")


@pytest.fixture
def programs(site, tmp_path):
    enter = ["nsenter", f"--target={site.desk.namespace.init}", "--net"]
    variables = {tenant: site.variables(tenant) for tenant in TENANTS}
    with Programs(tmp_path, Path(SHIPPED), enter, variables) as made:
        yield made


def test_a_user_follows_the_changelog(site, programs):
    site.nodes[0].run(f"sed -i 's/reads: lease.*/reads: lease/' {CONFIG}")  # an operator's line
    with site.client("shop") as shop, site.client("office") as office:
        expect(office.queue_new("statistics", topics=["orders.*"]), 200)
        expect(shop.set("reports/schedule/report", "0"), 200)  # so the first report comes at once
        for language in SHOPS:
            programs.deploy(language, SHIPPED)
        count = partial(minutes_without_report, shop, programs)
        unreported = until(count, "the first report", PATIENCE, 0.1)
    programs.shop("python", "restock", str(STOCK))

    changelog = Changelog()
    with Customers(site, programs) as customers:
        customers.wait_progress()
        prepare(changelog, site, programs, customers)
        customers.wait_progress()
        upgrade_nodes(changelog, site, customers)
        upgrade_programs(changelog, site, programs, customers)
    for name in "producer-python", "producer-go":
        programs.stop(name)
    check_office(site, programs, customers.scripts)
    check_shop(site, programs, customers.orders, unreported)
    for name in list(programs.running):
        programs.stop(name)
    for machine in site.nodes:
        assert not re.findall(r"(?m)^\S+ error .*", machine.read("/var/log/insi.log"))
