"""Copies of examples/rails and examples/laravel, served as the guide says."""

import glob
import http.client
import json
import os
import shlex
import shutil
import socket
from contextlib import closing
from pathlib import Path

from harness import binaries, front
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
        self.port = self.public_port = cluster.ports.take()
        self.env = self.how["env"]
        urls = (f"http://127.0.0.1:{node.http_port}" for node in cluster.nodes)
        self.env |= {"INSI_ENDPOINT": ",".join(urls), "INSI_POST_SECRET": SECRET}

    def __exit__(self, *error):
        super().__exit__(*error)
        self.api.close()

    def with_port(self, text):
        return text.replace("3000", str(self.port))

    def work_command(self, queue="default"):
        (command,) = scripts(GUIDE, section=type(self).__name__)
        return self.with_port(command).replace("default", queue).strip()

    def work(self, queue="default"):
        self.start(self.work_command(queue))

    def work_until_warned(self, warning):
        """Starts an insic that sends one job at a time."""
        log = self.folder / "insic.log"
        log.touch()
        self.start(self.work_command().replace("--jobs 2", "--jobs 1") + f" 2>{log}")
        until(lambda: warning in log.read_text(), "insic warns", 60, 0.05)

    def post(self, path, body, port=None, **headers):
        """Returns the status."""
        headers |= {"Content-Type": "application/json", "X-Forwarded-Proto": "https"}
        with closing(http.client.HTTPConnection("127.0.0.1", port or self.port, 60)) as connection:
            connection.request("POST", path, json.dumps(body), headers)
            return connection.getresponse().status

    def order(self, name):
        assert self.post("/orders", {"order": name}, self.public_port) == 202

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
        self.public_port, self.fpm_port = cluster.ports.take(), cluster.ports.take()
        self.nginx = None

    def serve(self):
        (self.folder / "fpm.conf").write_text(
            f"[global]\nerror_log={self.folder}/fpm.log\n[www]\nuser={os.getuid()}\nclear_env=no\n"
            f"listen=127.0.0.1:{self.fpm_port}\npm=static\npm.max_children=6\n"
        )
        fpm = max(glob.glob("/usr/sbin/php-fpm*"))
        server = self.start(f"exec {fpm} -F -R -y {self.folder}/fpm.conf")
        self.nginx = self.nginx or self._start_nginx()
        for port in (self.fpm_port, self.port, self.public_port):
            wait_listening(port)
        return server

    def _start_nginx(self):
        private, hiding = scripts(GUIDE, "nginx")
        public = private.replace("3000", str(self.public_port))
        servers = (
            (
                self.with_port(private)
                + public.replace("location = /insi/jobs", hiding + "location /")
            )
            .replace("/etc/nginx", str(Path(front.NGINX).parents[2] / "etc/nginx"))
            .replace("/srv/shop", str(self.folder))
            .replace("unix:/run/php/php-fpm.sock", f"127.0.0.1:{self.fpm_port}")
        )
        return self.start(f"exec {shlex.join(front.nginx_command(self.folder, servers))}")

    def evaluate(self, code):
        start = """use App\\Jobs\\{BillOrder, Scripted};
            use Illuminate\\Support\\Facades\\{Bus, DB, Queue};
            $app = require 'bootstrap/app.php';
            $app->make(Illuminate\\Foundation\\Console\\Kernel::class)->bootstrap();
            set_exception_handler(null);"""
        return self.run(f"php -r {shlex.quote(start + code)}")
