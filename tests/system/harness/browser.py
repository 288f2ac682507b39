"""Debian's Chromium without a window, driven over the DevTools protocol: one JSON message after the
other, each ended by a NUL, on two pipes."""

import fcntl
import json
import os
import select
import shutil
import subprocess
import tempfile
import time

from .wait import WAIT_SECONDS, Timeout, until

PROGRAM = "chromium"
START_SECONDS = 3 * WAIT_SECONDS  # of Chromium, or of the process of a tab
FIRST_FREE = 10  # descriptors below are Chromium's own, 3 and 4 the pipes it expects
# No test uses these, and each starts a process: for the address bar, and for a tab that may come.
UNUSED_FEATURES = (
    "InitialWebUI,PreloadTopChromeWebUI,WebUIOmniboxPopup,WebUIOmniboxAimPopup,"
    "SpareRendererForSitePerProcess"
)


def is_there():
    return shutil.which(PROGRAM) is not None


class Browser:
    def __init__(self, log_path):
        """log_path: the file for what Chromium prints."""
        self.profile = tempfile.mkdtemp(prefix="insi-browser-")
        self.next_id = 1
        self.received = b""
        self.tabs = []
        self.faults = []  # exceptions that no script caught, and what security policies blocked
        commands, self.commands = os.pipe()
        self.answers, answers = os.pipe()

        def hand_over():
            high = [fcntl.fcntl(end, fcntl.F_DUPFD, FIRST_FREE) for end in (commands, answers)]
            os.dup2(high[0], 3)
            os.dup2(high[1], 4)

        with open(log_path, "ab") as log:
            self.process = subprocess.Popen(
                [
                    "setpriv",
                    "--pdeathsig",
                    "KILL",
                    PROGRAM,
                    "--headless=new",
                    *(["--no-sandbox"] if os.geteuid() == 0 else []),  # root has none
                    "--disable-gpu",
                    "--disable-dev-shm-usage",
                    "--no-first-run",
                    "--disable-background-networking",
                    "--disable-component-update",
                    f"--disable-features={UNUSED_FEATURES}",
                    "--disable-quic",
                    "--disable-sync",
                    "--remote-debugging-pipe",
                    f"--user-data-dir={self.profile}",
                    "about:blank",
                ],
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=log,
                pass_fds=(3, 4),
                preexec_fn=hand_over,
                start_new_session=True,
            )
        os.close(commands)
        os.close(answers)

    def new_tab(self):
        self.tabs.append(self.call("Target.createTarget", {"url": "about:blank"})["targetId"])
        return self.tabs[-1]

    def open(self, url):
        """A new tab with this page, loaded."""
        target = self.new_tab()
        session = self.call("Target.attachToTarget", {"targetId": target, "flatten": True})
        page = Page(self, session["sessionId"])
        page.call("Runtime.enable")
        page.call("Log.enable")
        if url.startswith("https:"):  # The browser does not know the test's own authority.
            page.call("Security.setIgnoreCertificateErrors", {"ignore": True})
        page.call("Page.navigate", {"url": url})
        is_loaded = "document.readyState === 'complete' && location.href !== 'about:blank'"
        page.wait(is_loaded, url, START_SECONDS)
        return page

    def keep_last_tab(self):
        """Excludes the tab from close_tabs, so that it ends with the browser."""
        self.tabs.pop()

    def close_tabs(self):
        while self.tabs:
            self.call("Target.closeTarget", {"targetId": self.tabs.pop()})
        self.faults.clear()

    def call(self, method, parameters=None, session=None, timeout=START_SECONDS):
        """The result of one command."""
        number, self.next_id = self.next_id, self.next_id + 1
        message = {"id": number, "method": method, "params": parameters or {}}
        if session:
            message["sessionId"] = session
        os.write(self.commands, json.dumps(message).encode() + b"\0")
        deadline = time.monotonic() + timeout
        while True:
            answer = self._read(deadline, method)
            if answer.get("id") == number:
                assert "error" not in answer, f"{method}: {answer['error']}"
                return answer["result"]
            is_blocked = answer.get("params", {}).get("entry", {}).get("source") == "security"
            if is_blocked or answer.get("method") == "Runtime.exceptionThrown":
                self.faults.append(answer["params"])

    def _read(self, deadline, what):
        while b"\0" not in self.received:
            left = deadline - time.monotonic()
            if left <= 0 or not select.select([self.answers], [], [], left)[0]:
                raise Timeout(f"the browser does not answer {what}")
            part = os.read(self.answers, 1 << 20)
            assert part, f"the browser has ended: {self.process.poll()}"
            self.received += part
        message, self.received = self.received.split(b"\0", 1)
        return json.loads(message)

    def close(self):
        """Closing the pipe ends it; its helpers end with it."""
        os.close(self.commands)
        os.close(self.answers)
        try:
            self.process.wait(10)
        except subprocess.TimeoutExpired:
            self.process.kill()
            self.process.wait()
        shutil.rmtree(self.profile, ignore_errors=True)


class Page:
    def __init__(self, browser, session):
        self.browser, self.session = browser, session

    def call(self, method, parameters=None):
        return self.browser.call(method, parameters, self.session)

    def run(self, script):
        """The value of a JavaScript expression, as JSON."""
        result = self.call("Runtime.evaluate", {"expression": script, "returnByValue": True})
        assert "exceptionDetails" not in result, f"{script}: {result['exceptionDetails']}"
        return result["result"].get("value")

    def wait(self, script, what, timeout=WAIT_SECONDS):
        """Until the expression is true; returns it."""

        def check():
            try:
                return self.run(script)
            except AssertionError as error:  # a page that redirects can leave during the script
                if "target navigated" not in str(error):
                    raise
                return None

        return until(check, what, timeout, 0.02)
