"""The same programs give the same results with Laravel's Redis driver, and with INSI's."""

import json
import random
import shlex
import shutil
from collections.abc import Callable

import pytest

from .shops import HERE, Laravel, wait_listening

# "a2" is the second try of the job a, and "a:Domain" its failed() with a DomainException.
TRACES = {
    "context": "a1 console base default failed=0",
    "tries": "a1 b1 c1 a2 a:Domain b2 c2 b3 b:Domain c3 c:Domain failed=3",
    "retries go to the end": "a1 b1 a2 a3 failed=0",
    "too late": "a:MaxAttemptsExceeded failed=1",
    "delay and backoff": "a1 a2 failed=0",
    "one id": "a1 same a2 same a3 same failed=0",
    "a crashed job goes to the end": "a1 b1 c1 a2 failed=0",
    "crashes use tries": "a1 a2 a:MaxAttemptsExceeded failed=1",
    "timeout": "a1 a2 a:MaxAttemptsExceeded failed=1",
    "fail on timeout": "a1 a:MaxAttemptsExceeded failed=1",
    "longer than retry_after": "a1 a:MaxAttemptsExceeded failed=1",
    "a crash after delete": "a1 failed=0",
    "a crash in failed": "fatal1 fatal:Domain failed=0",
    "two queues": "b1 b2 high a1 default failed=0",
    "chain": "a1 a2 b1 catch b:Domain failed=1",
    "batch": "a1 b1 b:Domain c1 a2 failures=1 failed=1",
    "closure": "closure failed=0",
    "overlap": "a2 failed=0",
    "after commit": "size=0 size=0 commit1 failed=0",
    "queue:retry": "a1 a2 a:Domain a1 a2 a:Domain failed=1",
    "queue:clear": "size=2 size=0 failed=0",
    "queue:restart and SIGTERM": "a1 size=1 b1 a1 size=1 b1 failed=0",
    "maintenance": "size=1 a1 failed=0",
}

Compare = Callable[[str], dict[str, str]]


@pytest.fixture
def framework() -> type[Laravel]:
    return Laravel


@pytest.fixture
def compare(shop: Laravel) -> Compare:
    """Returns a function that runs a program of programs.php, and returns each driver's trace."""
    shutil.copy(HERE / "Traced.php", shop.folder / "app/Jobs")
    shutil.copy(HERE / "programs.php", shop.folder)
    port = shop.cluster.ports.take()
    shop.start(f"exec redis-server --bind 127.0.0.1 --port {port} --save '' --loglevel warning")
    wait_listening(port)
    shop.edit(
        "config/app.php", "App\\Insi", "Illuminate\\Redis\\RedisServiceProvider::class, App\\Insi"
    )
    shop.edit("config/queue.php", "'default' => 'insi'", "'default' => env('QUEUE_CONNECTION')")
    shop.edit("config/queue.php", "=> 90", "=> 1")
    redis = "'redis' => ['driver' => 'redis', 'retry_after' => 1, 'after_commit' => true,"
    shop.edit("config/queue.php", "'sync' =>", redis + " 'queue' => 'default'], 'sync' =>")
    shop.add_database(f"'redis' => ['default' => ['host' => '127.0.0.1', 'port' => {port}]]")

    def run(driver: str, program: str) -> str:
        shop.env["QUEUE_CONNECTION"] = driver
        shop.run("rm -rf trace storage && mkdir -p storage/framework")
        shop.sql("DELETE FROM failed_jobs")
        assert shop.start(f"exec php programs.php {shlex.quote(program)}").wait(80) == 0
        return (shop.folder / "trace").read_text().strip()

    return lambda program: {driver: run(driver, program) for driver in ("redis", "insi")}


@pytest.mark.parametrize("program", TRACES)
def test_a_program(shop: Laravel, compare: Compare, program: str) -> None:
    trace = TRACES[program]
    if "timeout" in program and shop.has_class("TimeoutExceededException"):
        trace = trace.replace("MaxAttempts", "Timeout")
    assert compare(program) == {"redis": trace, "insi": trace}


def test_jobs_are_listed(shop: Laravel, compare: Compare) -> None:
    if not shop.has_class(r"Jobs\InspectedJob"):
        pytest.skip("only Laravel 13 lists jobs")
    shop.edit("config/queue.php", "'retry_after' => 1,\n", "'retry_after' => 600,\n")
    trace = "a1 default:0 default:0 1/3 default:1 default:1 1/3 - high:1 1/3"
    assert compare("inspection") == {"redis": trace, "insi": trace}


def draw_job(name: str) -> dict[str, object]:
    def draw_step() -> str:
        ends = random.sample(["release", "delete", "fail", "throw"], random.choice([0, 1, 1, 2]))
        return "+".join([random.choice(["ok", "dispatch"]), *ends])

    return {
        "name": name,
        "steps": [*(draw_step() for _ in range(3)), "ok"],
        "tries": random.randint(0, 4),
        "maxExceptions": random.choice([None, 1, 2]),
    }


def test_drawn_jobs(shop: Laravel, compare: Compare) -> None:
    chains = [
        (random.choice(["high", "default"]), [draw_job(f"{n}{part}") for part in "ab"])
        for n in range(60)
    ]
    (shop.folder / "drawn.json").write_text(json.dumps(chains))
    traces = compare("drawn")
    assert traces["insi"].split() == traces["redis"].split()
    assert all(f"{n}a1" in traces["insi"].split() for n in range(60))
