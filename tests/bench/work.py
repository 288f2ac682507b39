#!/usr/bin/env python3
"""What a job costs `insic work`, with a command and with a route: prints a table.

    make bench-work
    python3 tests/bench/work.py [--turns N] [--jobs N] [--sustained N]

The route is nginx, which does nothing. Processor time is that of insic and its commands, without
the node and the route. The deliveries take turns, and the median counts. A long run at the full
rate then shows insic's memory, and the local ports that its connections to the route hold."""

import argparse
import os
import ssl
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

sys.path.insert(0, str(Path(__file__).resolve().parents[1] / "system"))

from harness import processes
from harness.certificates import Authority
from harness.client import Client, expect
from harness.cluster import Cluster
from harness.front import NGINX
from harness.ports import Ports
from harness.wait import until
from insic_tool import INSIC

SECRET = "the-secret-of-a-benchmark"
SLOTS = 4
CONFIGURATION = """
daemon off; master_process off; pid nginx.pid; error_log stderr; events {}
http {
    access_log off; client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .;
    uwsgi_temp_path .; scgi_temp_path .;
    server {
        listen 127.0.0.1:%d; listen 127.0.0.1:%d ssl;
        ssl_protocols TLSv1.3; ssl_certificate node.crt; ssl_certificate_key node.key;
        if ($http_authorization != "Bearer %s") { return 401; }
        if ($content_length = 14) { return 200 '{"outcome":"ready"}'; }
        return 200 '{"outcome":"done"}';
    }
}
"""


@contextmanager
def running(*words: str) -> Iterator[int]:
    """Yields the pid. The messages of a program that fails become the benchmark's."""
    with tempfile.TemporaryFile("w+") as messages:
        process = subprocess.Popen(words, stderr=messages)
        try:
            yield process.pid
        finally:
            process.terminate()
            if process.wait() != 0:
                messages.seek(0)
                sys.exit(messages.read())


def configure_route(folder: Path, http: int, https: int) -> str:
    """insic gets all of the system's CAs beside the route's, because loading them takes time."""
    authority = Path(Authority(folder).sign()["ca"])
    system = Path(ssl.get_default_verify_paths().cafile)
    authority.write_bytes(system.read_bytes() + authority.read_bytes())
    os.environ.update(SSL_CERT_FILE=str(authority), INSI_POST_SECRET=SECRET)
    (folder / "nginx.conf").write_text(CONFIGURATION % (http, https, SECRET))
    return str(folder / "nginx.conf")


def cpu_seconds(pid: int) -> float:
    """Includes the commands that the slots have waited for."""
    seconds = 0.0
    for one in processes.tree(pid):
        ticks = Path(f"/proc/{one}/stat").read_text().rpartition(")")[2].split()[13:15]
        seconds += processes.exact_cpu_seconds(one) + sum(map(int, ticks)) / os.sysconf(
            "SC_CLK_TCK"
        )
    return seconds


def local_ports(port: int) -> int:
    rows = map(str.split, Path("/proc/net/tcp").read_text().splitlines())
    return sum(row[2] == f"0100007F:{port:04X}" for row in rows)


def completed(client: Client, queue: str) -> int:
    return int(expect(client.queue_length(queue), 200).json["completed"])


def work_off(client: Client, queue: str, jobs: int) -> None:
    goal = completed(client, queue) + jobs
    push = {"call": "/queue/push", "key": queue, "value": "v" * 64}
    for at in range(0, jobs, 1000):
        expect(client.post("/transaction", {"do": [push] * min(1000, jobs - at)}), 200)
    until(lambda: completed(client, queue) == goal, "the jobs are done", 600, 0.02)


def compare(client: Client, workers: dict[str, int], turns: int, jobs: int) -> None:
    samples: dict[str, list[tuple[float, float]]] = {queue: [] for queue in workers}
    for _ in range(turns):
        for queue, pid in workers.items():
            cpu, begin = cpu_seconds(pid), time.monotonic()
            work_off(client, queue, jobs)
            rate = jobs / (time.monotonic() - begin)
            samples[queue].append(((cpu_seconds(pid) - cpu) * 1000 / jobs, rate))
    print(f"{'':10}{'CPU for a job':>15}{'jobs a second':>15}")
    for queue, pairs in samples.items():
        ms, rate = map(statistics.median, zip(*pairs, strict=True))
        print(f"{queue:10}{ms:12.2f} ms{rate:15.0f}")


def sustain(client: Client, queue: str, pid: int, port: int, jobs: int) -> None:
    print(f"\n{queue + ' jobs':10}{'memory':>15}{'local ports':>15}")
    for step in range(1, 6):
        work_off(client, queue, jobs // 5)
        mib = sum(map(processes.anonymous_mib, processes.tree(pid)))
        print(f"{jobs // 5 * step:10}{mib:11.2f} MiB{local_ports(port):15}", flush=True)


def measure(cluster: Cluster, stack: ExitStack, options: argparse.Namespace) -> None:
    folder, ports = stack.enter_context(tempfile.TemporaryDirectory()), Ports()
    stack.callback(ports.release)
    routes = {"http": ports.take(), "https": ports.take()}
    stack.enter_context(running(NGINX, "-p", folder, "-c", configure_route(Path(folder), **routes)))
    client = stack.enter_context(closing(cluster.tenant("bench")))
    os.environ.update(
        INSI_ENDPOINT=f"http://127.0.0.1:{cluster.nodes[0].http_port}", INSI_API_KEY=client.token
    )
    deliveries = {"/bin/true": ["--", "/bin/true"]}
    deliveries |= {
        scheme: ["--post", f"{scheme}://127.0.0.1:{port}"] for scheme, port in routes.items()
    }
    workers = {}
    for queue, words in deliveries.items():
        expect(client.queue_new(queue), 200)
        workers[queue] = stack.enter_context(
            running(INSIC, "work", queue, f"--jobs={SLOTS}", *words)
        )
        work_off(client, queue, 100)
    compare(client, workers, options.turns, options.jobs)
    sustain(client, "http", workers["http"], routes["http"], options.sustained)
    sustain(client, "https", workers["https"], routes["https"], options.sustained // 10)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--turns", type=int, default=5, help="of each delivery (5)")
    parser.add_argument("--jobs", type=int, default=1000, help="in each turn (1000)")
    parser.add_argument(
        "--sustained",
        type=int,
        default=100_000,
        help="jobs of the long run (100000); HTTPS gets a tenth",
    )
    options = parser.parse_args()
    cluster = Cluster(1).start()
    try:
        with ExitStack() as stack:
            measure(cluster, stack, options)
    finally:
        problems = cluster.finish()
        assert not problems, "\n".join(problems)


if __name__ == "__main__":
    main()
