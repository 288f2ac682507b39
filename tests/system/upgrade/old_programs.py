"""The programs of a user of 1.3.0: that release's shop, and an office made of its guide's examples.

A producer writes in rounds, and prints the name of each round that has wholly succeeded. It ends at
the first error, and at SIGTERM after its round. So the names say exactly what must be stored.
"""

import os
import re
import shutil
import signal
import subprocess
import sys
from pathlib import Path

from harness import processes
from harness.wait import until

PATIENCE = 120  # a lease of 30 s may have to end

OFFICE_PYTHON = """
import insi
db = insi.connect()

def price_of(order):
    print("priced", flush=True)
    return 10

def pay_back(amount, key):
    db.counter(key).add(amount)

def count_report(job):
    report(job)
    job.tx.add(f"ended {job.text}", 1)

def join(job):
    if job.fan_in() == []:
        job.tx.add(f"ended {job.text}", 1)

def tick():
    db.counter(f"tick {db.get('ticks').text}").add(1)

db.every("ticks", 1, tick)
"""
WORKER_PYTHON = """
db.queue("checks", max_attempts=3, dead="checks.dead").worker(check_address)
db.queue("reports").worker(count_report)
db.queue("pages").worker(lambda job: job.tx.add("pages", 1))
db.queue("books").worker(join)
"""
PRODUCER_PYTHON = """
import itertools, os, signal, threading
from tasks import add

stopping = threading.Event()
signal.signal(signal.SIGTERM, lambda *_: stopping.set())
checks = db.queue("checks", max_attempts=3, dead="checks.dead")
for number in itertools.count():
    name = f"{os.getpid()}-{number}"
    db.queue("refunds", max_attempts=5, dead="refunds.dead").push(name)
    batch = db.batch(f"import {name}")
    batch.begin(then="reports")
    batch.push_many(checks, ["ada@example.org", "bob"])
    batch.seal()
    db.tx().fan_out("pages", ["1", "2"], then="books", value=f"book {name}").commit()
    with db.lock("report", ttl=10, wait=60) as lock:
        before = db.get("report")
        db.tx().holds(lock).set("report", str(int(before.text if before else 0) + 1)).commit()
    db.counter("visits").add(1)
    db.tx().add("gauge", -1).add("gauged", 1).commit()
    assert db.create_token(60, prefix="refund/")
    db.publish("orders/new", {"id": name})
    assert add.delay(number, 3).get(timeout=60) == number + 3
    print("round", name, flush=True)
    if stopping.wait(0.2):
        break
db.close()
"""
OFFICE_JS = """
import * as insi from "insi";
const db = insi.connect();
process.once("SIGTERM", () => db.close());
const priceOf = () => (console.log("priced"), 10);
const payBack = (amount: number, key: string) => db.counter(key).add(amount);
"""
# The writes of a round are concurrent, so that the library merges them.
OFFICE_GO = """
package main

import ("context"; "fmt"; "log"; "os"; "os/signal"; "sync"; "syscall"; "time"; "insi.internal/insi")

var db = must(insi.Connect())

func must[T any](value T, err error) T { check(err); return value }
func check(err error) { if err != nil { log.Fatal(err) } }
func priceOf(string) int64 { fmt.Println("priced"); return 10 }
func payBack(amount int64, key string) error {
    _, err := db.Counter(key).Add(context.Background(), amount)
    return err
}

func produce(ctx context.Context, stopping context.Context) {
    for number := 0; stopping.Err() == nil; number++ {
        var writes sync.WaitGroup
        for range 16 {
            writes.Go(func() {
                must(db.Publish(ctx, "orders.new", map[string]int{"quantity": 2}))
                must(db.Counter("clicks").Add(ctx, 1))
            })
        }
        writes.Wait()
        fmt.Println("round", number)
        time.Sleep(200 * time.Millisecond)
    }
}

func main() {
    ctx, _ := signal.NotifyContext(context.Background(), syscall.SIGTERM)
    defer db.Close()
    if os.Args[1] == "produce" {
        produce(context.Background(), ctx)
        return
    }
"""
SHOPS = {"python": [sys.executable, "shop.py"], "js": ["node", "shop.js"], "go": ["./shop"]}
CELERY = [sys.executable, "-m", "celery", "-A", "tasks", "worker", "--concurrency=1"]
# name: language, tenant, command
PROGRAMS = {
    **{f"shop-{name}": (name, "shop", [*shop, "serve"]) for name, shop in SHOPS.items()},
    "group-python": ("python", "office", [sys.executable, "group.py"]),
    "reader-python": ("python", "office", [sys.executable, "reader.py"]),
    "celery-python": ("python", "office", CELERY),
    "worker-python": ("python", "office", [sys.executable, "worker.py"]),
    "worker-js": ("js", "office", ["node", "worker.ts"]),
    "worker-go": ("go", "office", ["./office/office", "work"]),
    "producer-python": ("python", "office", [sys.executable, "producer.py"]),
    "producer-go": ("go", "office", ["./office/office", "produce"]),
}


def write_sources(folder, release):
    def examples(page, language="python"):
        text = (release / f"docs/guide/{page}.md").read_text()
        return re.findall(rf"(?ms)^```{language}\n(.*?)^```$", text)

    connect = "import insi\ndb = insi.connect()\n"
    batch_handlers = examples("fan-out")[0].partition("checks = ")[0]
    shutil.copytree(release / "examples/shop", folder)
    (folder / "go/office").mkdir()
    for name, parts in {
        "python/group.py": [connect, examples("consumer-groups")[0]],
        "python/reader.py": [connect, examples("events")[1]],
        "python/tasks.py": [examples("celery")[0]],
        "python/worker.py": [OFFICE_PYTHON, batch_handlers, WORKER_PYTHON, examples("steps")[0]],
        "python/producer.py": [OFFICE_PYTHON, PRODUCER_PYTHON],
        "js/worker.ts": [OFFICE_JS, examples("steps", "ts")[0]],
        "go/office/main.go": [OFFICE_GO, examples("steps", "go")[0], "}"],
    }.items():
        (folder / name).write_text("\n".join(parts))


class Programs:
    """Use it as a context manager: leaving ends them. release: the sources of 1.3.0. enter: what
    runs a command in the cluster's network. variables: those of each tenant."""

    def __init__(self, folder, release, enter, variables):
        self.folder, self.enter, self.variables = folder, enter, variables
        self.running, self.deployed, self.deploys = {}, {}, 0
        write_sources(folder / "sources", release)

    def __enter__(self):
        return self

    def __exit__(self, *_):
        for process in self.running.values():
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)  # Celery has children
                process.wait()

    def edit(self, name, old, new):
        file = self.folder / "sources" / name
        assert old in file.read_text(), (name, old)
        file.write_text(file.read_text().replace(old, new))

    def build(self, language, release):
        """The present sources, with the library of that release."""
        self.deploys += 1
        folder, library = self.folder / f"deploy-{self.deploys}", Path(release, "clients", language)
        shutil.copytree(self.folder / "sources" / language, folder)
        if language == "python":
            (folder / "insi").symlink_to(library / "src/insi")
        elif language == "js":
            (folder / "node_modules").mkdir()
            (folder / "node_modules/insi").symlink_to(library)
        else:
            script = """go mod edit -replace "insi.internal/insi=$0" \
                -replace "insi.internal/insi/otelinsi=$0/otelinsi"
                go mod tidy; go build -o shop .; go build -o office/office ./office"""
            subprocess.run(["sh", "-ec", script, library], cwd=folder, check=True)
        self.deployed[language] = folder

    def deploy(self, language, release):
        """Builds the programs of the language, and restarts them one by one."""
        self.build(language, release)
        for name in (name for name, (own, *_) in PROGRAMS.items() if own == language):
            if name in self.running:
                self.stop(name)
            self.start(name)

    def _how(self, language, tenant):
        variables = os.environ | self.variables[tenant] | {"C_FORCE_ROOT": "1"}
        return {"cwd": self.deployed[language], "env": variables, "stdin": subprocess.DEVNULL}

    def start(self, name):
        language, tenant, command = PROGRAMS[name]
        with open(self.folder / f"{name}.log", "a") as log:
            how = self._how(language, tenant) | {"stdout": log, "stderr": log, "process_group": 0}
            self.running[name] = subprocess.Popen([*self.enter, *command], **how)

    def stop(self, name):
        process, handles = self.running[name], name != "reader-python"

        def can_stop():
            self.check_alive()
            return not handles or processes.catches(process.pid, signal.SIGTERM)

        until(can_stop, f"{name} handles SIGTERM", PATIENCE, 0.05)
        process.terminate()
        assert process.wait(PATIENCE) == (0 if handles else -signal.SIGTERM), self.log(name)
        del self.running[name]

    def shop(self, language, *arguments):
        how = self._how(language, "shop") | {"capture_output": True, "text": True}
        run = subprocess.run([*self.enter, *SHOPS[language], *arguments], check=False, **how)
        assert run.returncode == 0, f"shop-{language} {arguments}: {run.stdout}{run.stderr}"

    def log(self, name):
        return (self.folder / f"{name}.log").read_text()

    def rounds(self, name):
        return re.findall(r"(?m)^round (\S+)$", self.log(name))

    def check_alive(self):
        for name, process in self.running.items():
            assert process.poll() is None, f"{name} has ended: {self.log(name)[-2000:]}"

    def progress(self):
        """How much each producer, and each worker of refunds, has done."""
        names = [name for name in PROGRAMS if name.startswith(("producer", "worker"))]
        return {name: len(re.findall("(?m)^round|priced", self.log(name))) for name in names}
