"""Copies of examples/rails and examples/laravel, served as the guide says."""

import http.client
import json
import shlex
import shutil
import socket
import sqlite3
from contextlib import closing
from pathlib import Path

from harness import binaries
from harness.client import expect
from harness.shell import Shell, scripts
from harness.wait import until

GUIDE = "guide/other-languages.md"
EXAMPLES = Path(binaries.SOURCE, "examples")
HERE = Path(__file__).parent
SECRET = "the-secret-of-this-test"
DAY = 24 * 3600


def wait_listening(port):
    def listens():
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", port)) == 0

    until(listens, "the server listens", 90, 0.05)


class Shop(Shell):
    """A folder and a shell, with an API key for the prefix shop:."""

    def __init__(self, cluster, folder):
        node = cluster.nodes[0]
        with closing(node.root()) as root:
            self.token = expect(root.create_key("shop", prefix="shop:"), 200).json["key"]
        super().__init__(folder, node, self.token)
        self.cluster, self.folder, self.api = cluster, folder, node.client(self.token)
        self.port = cluster.ports.take()
        self.env = self.how["env"]
        urls = (f"http://127.0.0.1:{node.http_port}" for node in cluster.nodes)
        self.env |= {"INSI_ENDPOINT": ",".join(urls), "INSI_POST_SECRET": SECRET}

    def __exit__(self, *error):
        super().__exit__(*error)
        self.api.close()

    def with_port(self, text):
        return text.replace("3000", str(self.port))

    def edit(self, name: str, old: str, new: str) -> None:
        text = (self.folder / name).read_text()
        assert old in text
        (self.folder / name).write_text(text.replace(old, new, 1))

    def work(self, queue="default"):
        return self.start("exec " + self.work_command(queue))

    def post(self, path, body, **headers):
        """Returns the status."""
        headers |= {"Content-Type": "application/json", "X-Forwarded-Proto": "https"}
        with closing(http.client.HTTPConnection("127.0.0.1", self.port, 60)) as connection:
            connection.request("POST", path, json.dumps(body), headers)
            return connection.getresponse().status

    def order(self, name):
        assert self.post("/orders", {"order": name}) == 202

    def words(self, key):
        return self.api.get(f"shop:{key}").json.get("data", "").split()

    def counts(self, queue="default"):
        return expect(self.api.queue_length(f"shop:{queue}"), 200).json

    def jobs(self, queue="default", **filters):
        return expect(self.api.queue_items(f"shop:{queue}", **filters), 200).data

    def wait_delayed(self, queue="default"):
        (job,) = until(lambda: self.jobs(queue, state="delayed"), "a job is delayed", 60, 0.05)
        return job

    def skip_delay(self, job, queue="default"):
        self.run(f"insic queue now shop:{queue} {job['job']}")

    def wait_drained(self, queue="default"):
        states = ("length", "leased", "delayed")
        until(lambda: not any(map(self.counts(queue).get, states)), "no job is left", 90, 0.05)


class Rails(Shop):
    language = "ruby"

    def __init__(self, cluster, folder):
        super().__init__(cluster, folder)
        shutil.copytree(EXAMPLES / "rails", folder, dirs_exist_ok=True)
        shutil.copy(HERE / "scripted_job.rb", folder / "app/jobs")
        self.env |= {"RAILS_ENV": "production", "SECRET_KEY_BASE": "unused"}

    def add_database(self) -> None:
        railtie = 'require "active_job/railtie"\n'
        self.edit("config/application.rb", railtie, railtie + 'require "active_record/railtie"\n')
        self.env["DATABASE_URL"] = "sqlite3:shop.sqlite?timeout=20000"
        (self.folder / "shop.sqlite").touch()

    def work_command(self, queue="default"):
        (command,) = scripts(GUIDE, section="Rails")
        return self.with_port(command).replace("default", queue).strip()

    def work_until_idle(self, queue: str = "default") -> None:
        """Jobs may fail, which gives status 3."""
        self.run(self.work_command(queue) + " --burst --exit-codes || [ $? = 3 ]")

    def work_until_warned(self, warning):
        """Starts an insic that sends one job at a time."""
        log = self.folder / "insic.log"
        log.touch()
        self.start(self.work_command().replace("--jobs 2", "--jobs 1") + f" 2>{log}")
        until(lambda: warning in log.read_text(), "insic warns", 60, 0.05)

    def serve(self):
        server = self.start(f"exec puma -e production -t 8:8 -b tcp://127.0.0.1:{self.port}")
        wait_listening(self.port)
        return server

    def evaluate(self, code):
        return self.run(f"ruby -r./config/environment -e {shlex.quote(code)} 2>&1")


class Laravel(Shop):
    language = "php"

    def __init__(self, cluster, folder):
        super().__init__(cluster, folder)
        shutil.copytree(EXAMPLES / "laravel", folder, dirs_exist_ok=True)
        shutil.copy(HERE / "Scripted.php", folder / "app/Jobs")
        (folder / "bootstrap/cache").mkdir(exist_ok=True)

    def add_database(self, more: str = "") -> None:
        """With the tables for failed jobs and batches. `more` goes into config/database.php."""
        (self.folder / "config/database.php").write_text(
            "<?php return ['default' => 'sql', 'connections' => ['sql' => "
            f"['driver' => 'sqlite', 'database' => base_path('shop.sqlite')]], {more}];"
        )
        failed = "'database-uuids', 'database' => 'sql', 'table' => 'failed_jobs'"
        self.edit("config/queue.php", "'null'", failed)
        self.sql("""CREATE TABLE failed_jobs (id INTEGER PRIMARY KEY, uuid UNIQUE,
            connection, queue, payload, exception, failed_at)""")
        self.sql("""CREATE TABLE job_batches (id, name, total_jobs INT, pending_jobs INT,
            failed_jobs INT, failed_job_ids, options, cancelled_at, created_at, finished_at)""")

    def has_class(self, name: str) -> bool:
        """Later versions of Laravel have more classes below Illuminate\\Queue."""
        return self.evaluate(f"echo class_exists('Illuminate\\Queue\\{name}');") == "1"

    def sql(self, statement: str) -> list[tuple]:
        with closing(sqlite3.connect(self.folder / "shop.sqlite", timeout=30)) as db, db:
            db.text_factory = lambda text: text.decode(errors="replace")
            return db.execute(statement).fetchall()

    def work_command(self, queue="default"):
        (command,) = scripts(GUIDE, section="Laravel")
        return f"{command.strip()} --queue={queue} --sleep=1"

    def work_until_idle(self, queue: str = "default") -> None:
        self.run(self.work_command(queue) + " --stop-when-empty")

    def serve(self):
        server = self.start(
            f"PHP_CLI_SERVER_WORKERS=4 exec php -q -S 127.0.0.1:{self.port} -t public"
        )
        wait_listening(self.port)
        return server

    def evaluate(self, code):
        start = """use App\\Jobs\\{BillOrder, Scripted};
            use Illuminate\\Support\\Facades\\{Bus, DB, Queue};
            $app = require 'bootstrap/app.php';
            $app->make(Illuminate\\Foundation\\Console\\Kernel::class)->bootstrap();
            set_exception_handler(null);"""
        return self.run(f"php -r {shlex.quote(start + code)}")
