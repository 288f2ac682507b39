"""The suite's end of the driver protocol, which ../README.md describes."""

import base64
import itertools
import json
import os
import queue
import re
import subprocess
import tempfile
import threading

import pytest

from harness import binaries, timing
from harness.wait import Timeout

PROGRAMS = os.environ.get("INSI_TEST_CLIENTS") or os.path.join(binaries.SOURCE, "build/clients/bin")
NAMES = os.environ.get("INSI_TEST_DRIVERS", "python asyncio js go").split()
GREEN = ["gevent", "eventlet"] if "python" in NAMES else []  # that driver, with greenlets
FORKING = ["python", *GREEN] if GREEN else []
INSIC = "insic"  # it takes part only in tests with the mark `also_insic`
PATIENCE = 40  # seconds for whatever must come; only a test that fails waits this long
REFUSED = ("ValueError", "TypeError", "RangeError", "BadRequest")  # by the library itself

# How the runtimes report races, leaks and errors that nobody has handled.
ALARMS = re.compile(r"DATA RACE|Exception in thread|never retrieved|was destroyed|\w+Warning:")

also_green = pytest.mark.parametrize("name", [*NAMES, *GREEN, INSIC])


def command(kind, name, *arguments, folder=PROGRAMS):
    """Of a driver, shop or bench program. It ends with the thread that starts it."""
    path = os.path.join(folder, f"{kind}-{name}")
    assert os.access(path, os.X_OK), f"{path} is missing: make programs-clients"
    hears_ctrl_c = ["env", "--default-signal=INT"]  # a shell ignores it for background commands
    return ["setpriv", "--pdeathsig", "KILL", *hears_ctrl_c, path, *map(str, arguments)]


def environment(**variables):
    """That of the tests, without what would lead a library to another cluster."""
    unwanted = re.compile(r"INSI_(ENDPOINT|API_KEY)|(https?|all)_proxy", re.IGNORECASE)
    kept = {name: value for name, value in os.environ.items() if not unwanted.fullmatch(name)}
    return kept | variables


def encode(thing):
    return thing.id if isinstance(thing, Call) else {"base64": base64.b64encode(thing).decode()}


def decode(members):
    return base64.b64decode(members["base64"]) if list(members) == ["base64"] else members


class Failed(AssertionError):
    """A call has ended with an error of the library."""

    def __init__(self, call, error):
        super().__init__(f"{call}: {error}")
        self.type, self.message = error["type"], error["message"]
        self.reason, self.call = error.get("reason"), error.get("call")
        self.job_error = error.get("error")
        self.kinds = [self._plain(kind) for kind in error["kinds"]]

    def is_a(self, *types):
        """types: as the HTTP API or a library writes them."""
        return self._plain(self.type) in map(self._plain, types)

    @staticmethod
    def _plain(name):
        return re.sub(r"^Err|Error$|_", "", name).lower()


class Ask:
    """The library has called the user's function, which waits for answer()."""

    def __init__(self, driver, number, arguments):
        self.driver, self.number = driver, number
        self.value, self.attempt = arguments.get("value"), arguments.get("attempt")
        self.event, self.headers = arguments.get("event"), arguments.get("headers") or {}
        self.span, self.tenant = arguments.get("span"), arguments.get("tenant")
        self.run, self.step = arguments.get("run"), arguments.get("step")
        self.results, self.error = arguments.get("results"), arguments.get("error")
        self.lost, self.stopping = threading.Event(), threading.Event()

    def answer(self, **members):
        if self.driver.asks.pop(self.number, None):
            self.driver.send({"answer": self.number, **members})


class Call:
    """A request to a driver, and then the object that it has returned. db("get", key="a") calls
    that object and returns the result; db.open() returns the finished Call, db.start() at once."""

    def __init__(self, driver, number, op, handler):
        self.driver, self.id, self.op = driver, number, op
        self.arrivals = queue.SimpleQueue()  # items and asks; None follows the last
        self.handler = handler or self.arrivals.put
        self.ended = threading.Event()
        self.reply = None

    def __repr__(self):
        return f"{self.op} of {self.driver.name}"

    def start(self, op, /, handler=None, **arguments):
        return self.driver.start(op, self, handler, **arguments)

    def open(self, op, /, **arguments):
        call = self.start(op, **arguments)
        call.result()
        return call

    def __call__(self, op, /, **arguments):
        return self.start(op, **arguments).result()

    def fails(self, op, /, *types, **arguments):
        return self.start(op, **arguments).error(*types)

    def end(self, reply):
        self.reply = reply
        self.ended.set()
        self.arrivals.put(None)

    def result(self, timeout=PATIENCE):
        if not self.ended.wait(timeout):
            raise Timeout(f"{self} has not ended within {timeout} s")
        assert self.reply, f"the driver has ended during {self}:\n{self.driver.log()[-3000:]}"
        if "error" in self.reply:
            raise Failed(self, self.reply["error"])
        return self.reply.get("result")

    def error(self, *types):
        """The error with which the call ends. It must have one of these types, if any are given."""
        try:
            result = self.result()
        except Failed as error:
            assert not types or error.is_a(*types), f"expected {' or '.join(types)}; {error}"
            return error
        raise AssertionError(f"{self} returned {result!r} instead of an error {types}")

    def next(self):
        """The next item or ask."""
        try:
            arrival = self.arrivals.get(timeout=PATIENCE)
        except queue.Empty:
            raise Timeout(f"{self} is silent for {PATIENCE} s") from None
        assert arrival is not None, f"{self} has ended with {self.result()!r}"
        return arrival

    def take(self, count):
        return [self.next() for _ in range(count)]

    def rest(self):
        """What has arrived, and next() has not returned yet."""
        arrivals = [self.arrivals.get() for _ in range(self.arrivals.qsize())]
        return [arrival for arrival in arrivals if arrival is not None]

    def stop(self):
        self.start("stop")
        self.result()


class Driver:
    """A process. A call's handler runs in the thread that reads the process's output."""

    def __init__(self, name, **variables):
        self.name = name
        self.numbers = itertools.count(1)
        self.calls, self.asks = {}, {}  # those that are open
        self.clients = []  # since the last tidy()
        self.errors = []  # their texts
        self.tokens = set()
        self.sending = threading.Lock()
        self.stderr = tempfile.TemporaryFile("a+b")  # noqa: SIM115 - close() closes it
        self.process = subprocess.Popen(
            command("driver", name),
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            stderr=self.stderr,
            env=environment(**variables),
        )
        self.reader = threading.Thread(target=self._read, daemon=True)
        self.reader.start()

    def _read(self):
        for line in self.process.stdout:
            if line.endswith(b"\n"):  # a kill may have cut it
                self._receive(json.loads(line, object_hook=decode))
        self.process.wait()
        for number in list(self.calls):
            self.calls.pop(number).end(None)

    def _receive(self, message):
        if signals := message.keys() & {"lost", "stopping"}:
            (signal,) = signals
            if ask := self.asks.get(message[signal]):
                getattr(ask, signal).set()
        elif "ask" in message:
            ask = self.asks[message["ask"]] = Ask(self, message["ask"], message.get("with") or {})
            self.calls[message["id"]].handler(ask)
        elif "item" in message:
            self.calls[message["id"]].handler(message["item"])
        else:
            if "error" in message:
                self.errors.append(message["error"]["message"])
            self.calls.pop(message["id"]).end(message)

    def send(self, *messages):
        line = b"".join(json.dumps(one, default=encode).encode() + b"\n" for one in messages)
        timing.note_fields(line)
        try:
            with self.sending:
                while line:
                    line = line[os.write(self.process.stdin.fileno(), line) :]
        except BrokenPipeError:
            pass  # _read ends the calls

    def start(self, op, on=None, handler=None, /, **arguments):
        call = Call(self, next(self.numbers), op, handler)
        self.calls[call.id] = call
        if op == "close":
            self.clients.remove(on)
        self.send({"id": call.id, "op": op, "args": arguments} | ({"on": on} if on else {}))
        return call

    def start_burst(self, requests):
        """Starts calls that reach the driver at once. Each request is (on, op, arguments)."""
        calls = [Call(self, next(self.numbers), op, None) for _, op, _ in requests]
        self.calls.update({call.id: call for call in calls})
        pairs = zip(calls, requests, strict=True)
        self.send(*({"id": c.id, "on": on, "op": op, "args": args} for c, (on, op, args) in pairs))
        return calls

    def connect(self, **arguments):
        if token := arguments.get("token"):
            self.tokens.add(token)
        client = self.start("connect", **arguments)
        client.result()
        self.clients.append(client)
        return client

    def log(self):
        """Its stderr since the last tidy()."""
        size = os.fstat(self.stderr.fileno()).st_size
        return os.pread(self.stderr.fileno(), size, 0).decode(errors="replace")

    def tidy(self):
        """Ends what a test has left open, and checks what holds after every test."""
        lasting = ("subscribe", "watch", "every", "queue.schedule", "queue.work")
        calls = [call for call in list(self.calls.values()) if call.op in lasting]
        for call in calls:
            call.handler = lambda arrival: isinstance(arrival, Ask) and arrival.answer()
            call.start("stop")
        for ask in list(self.asks.values()):
            ask.answer()
        for call in calls:
            call.result()
        for call in [client.start("close") for client in self.clients[:]]:
            call.result()

        log = self.log()
        assert not ALARMS.search(log), log
        text = "\n".join([log, *self.errors])
        assert not any(token in text for token in self.tokens), "an error shows the token"
        self.errors.clear()
        self.stderr.truncate(0)

    def kill(self):
        self.process.kill()
        self.reader.join()

    def close(self):
        self.kill()
        for file in (self.process.stdin, self.process.stdout, self.stderr):
            file.close()
