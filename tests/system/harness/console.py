"""The console in a tab of the browser, used as a person does: by typing and clicking."""

import base64
import contextlib
import json
import select
import socket
import socketserver
import threading

from .client import query
from .wait import WAIT_SECONDS, Timeout, until

KEY_CODES = {"Tab": 9, "Enter": 13, "Escape": 27}
DESK, PHONE = (1200, 800), (360, 740)
MARKUP = "<img src=x onerror=alert(1)>&amp; +%2F#?é"
TOO_WIDE = f"""[...document.querySelectorAll('*')].filter((e) =>
    e.getBoundingClientRect().right > {PHONE[0]}).map((e) => e.cloneNode().outerHTML)"""

# Keeps the page's timeouts of ten seconds or more, so that a test need not wait for them.
KEEP_TIMEOUTS = """{
    const [set, clear] = [setTimeout, clearTimeout];
    window.timeouts = new Map();
    window.setTimeout = (action, ms) => {
        const id = set(action, ms);
        if (ms >= 10000) timeouts.set(id, action);
        return id;
    };
    window.clearTimeout = (id) => (timeouts.delete(id), clear(id));
}"""


class Relay(socketserver.ThreadingTCPServer):
    """Stands between the browser and a node. If a request line contains `stall`, its connection
    falls silent for good after the headers of the response. `stalled` has those that are open.
    With a `prefix`, it serves only the paths below that, and the node gets them without it."""

    daemon_threads = True
    request_queue_size = 64  # A connection that finds the queue full loses a second.

    def __init__(self, node):
        super().__init__(("127.0.0.1", 0), None)
        self.node, self.settings, self.http_port = node, node.settings, self.server_address[1]
        self.stall, self.stalled, self.prefix = None, set(), ""
        threading.Thread(target=self.serve_forever, args=[0.02]).start()

    def __exit__(self, *_):
        self.shutdown()
        self.server_close()

    def finish_request(self, request, client_address):
        with socket.create_connection(("127.0.0.1", self.node.http_port)) as node:
            with contextlib.suppress(ConnectionError):
                self._relay(request, node)
        self.stalled.discard(request)

    def _relay(self, browser, node):
        line = ""
        while True:
            source = select.select([browser, node], [], [])[0][0]
            if not (data := source.recv(1 << 16)):
                return
            if source is browser:
                if (first := data.split(b"\r\n")[0]).endswith(b" HTTP/1.1"):
                    line = first.decode()
                    if f" {self.prefix}/" not in line:
                        return
                    data = data.replace(f" {self.prefix}/".encode(), b" /", 1)
                node.sendall(data)
            elif self.stall and self.stall in line:
                if data.startswith(b"HTTP/"):
                    browser.sendall(data[: data.index(b"\r\n\r\n") + 4])
                self.stalled.add(browser)
            elif browser not in self.stalled:
                browser.sendall(data)


class Console:
    def __init__(self, browser, node, path="/console"):
        scheme = "https" if node.settings.values.get("tls") else "http"
        self.page = browser.open(f"{scheme}://127.0.0.1:{node.http_port}{path}")
        self.run = self.page.run
        self.run(KEEP_TIMEOUTS)
        self.run("window.realFetch = fetch")
        self.use_screen(DESK)

    def reset(self):
        """Signs out, and undoes what a test has done to the page."""
        self.run("""window.fetch = realFetch;
            document.querySelectorAll('dialog').forEach((e) => (e.close(), e.remove()));
            document.getElementById('sign-out').click();
            delete performance.now;
            performance.clearResourceTimings()""")
        self.use_screen(DESK)

    def show(self):
        self.page.call("Page.bringToFront")
        self.page.wait("!document.hidden", "the tab is shown")

    def expire_timeouts(self):
        self.run("for (const [id, action] of [...timeouts]) clearTimeout(id), action()")

    def cancel_timeouts(self):
        self.run("for (const id of [...timeouts.keys()]) clearTimeout(id)")

    def use_screen(self, size, scheme="light"):
        screen = {"width": size[0], "height": size[1], "deviceScaleFactor": 1}
        self.page.call("Emulation.setDeviceMetricsOverride", screen | {"mobile": size == PHONE})
        features = [{"name": "prefers-color-scheme", "value": scheme}]
        self.page.call("Emulation.setEmulatedMedia", {"features": features})

    def picture(self):
        """The screen as a PNG file."""
        return base64.b64decode(self.page.call("Page.captureScreenshot")["data"])

    # ---- what a person does

    def press(self, *keys):
        for key in keys:
            event = {"key": key, "windowsVirtualKeyCode": KEY_CODES[key]}
            text = "\r" if key == "Enter" else ""
            self.page.call("Input.dispatchKeyEvent", event | {"type": "keyDown", "text": text})
            self.page.call("Input.dispatchKeyEvent", event | {"type": "keyUp"})

    def type(self, text):
        self.page.call("Input.insertText", {"text": text})

    def submit(self, text):
        """Replaces the text of the visible field, and presses Enter."""
        self.run(f"{self._visible('input')}[0].select()")
        self.type(text)
        self.press("Enter")

    def _use(self, selector, label, script):
        """Waits for the element `e` with this label, within the dialog if one is open. Then it
        gives it the focus, and runs the script."""
        within = "(document.querySelector('dialog') ?? document)"
        labels = "[e.textContent, e.ariaLabel, e.labels?.[0]?.textContent]"
        found = f"""[...{within}.querySelectorAll({json.dumps(selector)})].find((e) =>
            e.checkVisibility() && e.ariaDisabled !== 'true' &&
            {labels}.includes({json.dumps(label)}))"""
        self.wait(lambda: self.run(f"((e) => e && (e.focus(), {script}, true))({found})"), label)

    def click(self, label):
        self._use("a, button, input", label, "e.click()")

    def point_at(self, label):
        """Moves the mouse to a button, and returns its place."""
        place = "window.place = e.getBoundingClientRect().toJSON()"
        self._use("button", label, f"e.scrollIntoView({{block: 'nearest'}}), {place}")
        box = self.run("place")
        point = {"x": box["x"] + box["width"] / 2, "y": box["y"] + box["height"] / 2}
        self.move_mouse(point)
        return point

    def move_mouse(self, point):
        self.page.call("Input.dispatchMouseEvent", point | {"type": "mouseMoved"})

    def click_at(self, point):
        for kind in "mousePressed", "mouseReleased":
            event = {"type": kind, "button": "left", "clickCount": 1}
            self.page.call("Input.dispatchMouseEvent", point | event)

    def click_again(self, label):
        """The second half of a double click, whose first half has put this button there."""
        event = "new MouseEvent('click', {detail: 2, bubbles: true, cancelable: true})"
        self._use("button", label, f"e.dispatchEvent({event})")

    def fill(self, label, text):
        """Replaces the text of a field."""
        self._use("input, textarea", label, "e.select()")
        self.type(text)

    def append(self, label, text):
        self._use("textarea", label, "e.setSelectionRange(e.value.length, e.value.length)")
        self.type(text)

    def choose(self, label, text):
        option = f"[...e.options].find((one) => one.text === {json.dumps(text)})"
        change = "e.dispatchEvent(new Event('change'))"
        self._use("select", label, f"{option}.selected = true, {change}")

    def attach(self, path):
        """Chooses a file in the dialog."""
        chooser = {"expression": "document.querySelector('dialog [type=file]')"}
        found = self.page.call("Runtime.evaluate", chooser)["result"]["objectId"]
        self.page.call("DOM.setFileInputFiles", {"objectId": found, "files": [str(path)]})

    def confirm(self, verb, report=""):
        """Presses the button that starts an action, and waits for its report."""
        self.run("report.replaceChildren()")
        self.click(verb)
        self.wait_text(report, "#report p")

    def visit(self, view, **parameters):
        """Follows a link, and waits for the view that it opens."""
        fragment = query(f"#{view}", **parameters)
        self.run(f"window.left = view.firstChild, location.hash = {json.dumps(fragment)}")
        self.page.wait("!left?.isConnected", fragment)

    def reload(self):
        self.run("window.isOld = true")
        self.page.call("Page.reload")

        def is_loaded():
            with contextlib.suppress(AssertionError):  # The old page can end during the question.
                return self.run("!window.isOld && document.readyState === 'complete'")

        self.wait(is_loaded, "the new page")

    @contextlib.contextmanager
    def hidden(self):
        """Puts another tab in front."""
        self.page.browser.call("Target.activateTarget", {"targetId": self.page.browser.new_tab()})
        self.page.wait("document.hidden", "the tab is hidden")
        yield
        self.show()

    def sign_in(self, token):
        self.submit(token)
        self.wait_text("Sign out")

    def go(self, view):
        self.click(view)
        self.wait(lambda: self.texts("h1") == [view], view)

    # ---- what a person sees

    @staticmethod
    def _visible(selector):
        found = f"document.querySelectorAll({json.dumps(selector)})"
        return f"[...{found}].filter((e) => e.checkVisibility())"

    def texts(self, selector):
        return self.run(f"{self._visible(selector)}.map((e) => e.innerText)")

    def facts(self):
        """The tiles, as {name: text}."""
        return dict(zip(self.texts(".tiles .muted"), self.texts(".tiles strong")))

    def buttons(self):
        return self.texts("#view button")

    def is_dimmed(self):
        return self.run("[...view.children].some((e) => getComputedStyle(e).opacity < 1)")

    def rows(self):
        """The rows of all tables, each as {title of the column: text}."""
        cells = "[...row.cells].map((cell) => [cell.dataset.title, cell.textContent])"
        return self.run(f"{self._visible('tbody tr')}.map((row) => Object.fromEntries({cells}))")

    def column(self, title):
        return [row[title] for row in self.rows() if title in row]

    def wait(self, condition, what):
        try:
            return until(condition, what, 2 * WAIT_SECONDS, 0.03)
        except Timeout as error:
            raise Timeout(f"{error}; the page shows:\n{self.texts('body')[0][:3000]}") from None

    def wait_text(self, text, selector="body"):
        self.wait(lambda: any(text in shown for shown in self.texts(selector)), text)

    def wait_column(self, title, texts):
        self.wait(lambda: self.column(title) == texts, f"{title} is {texts}")

    def wait_row(self, **cells):
        """Returns the first row that has these cells."""

        def find():
            return next((row for row in self.rows() if cells.items() <= row.items()), None)

        return self.wait(find, f"a row with {cells}")
