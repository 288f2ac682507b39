"""The console in a tab of the browser, used as a person does: by typing and clicking."""

import base64
import json

from .wait import Timeout, until

KEY_CODES = {"Tab": 9, "Enter": 13, "Escape": 27}
DESK, PHONE = (1200, 800), (360, 740)


class Console:
    def __init__(self, browser, node):
        self.page = browser.open(f"http://127.0.0.1:{node.http_port}/console")
        self.run = self.page.run
        self.use_screen(DESK)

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

    def click(self, label):
        found = f"{self._visible('a, button')}.find((e) => e.textContent === {json.dumps(label)})"
        self.page.wait(f"((e) => (e?.click(), Boolean(e)))({found})", f"a click on {label}")

    def sign_in(self, token):
        self.submit(token)
        self.wait_text("Sign out")

    def go(self, view):
        self.click(view)
        self.wait_text(view, "h1")

    # ---- what a person sees

    @staticmethod
    def _visible(selector):
        found = f"document.querySelectorAll({json.dumps(selector)})"
        return f"[...{found}].filter((e) => e.checkVisibility())"

    def texts(self, selector):
        return self.run(f"{self._visible(selector)}.map((e) => e.innerText)")

    def rows(self):
        """The rows of all tables, each as {title of the column: text}."""
        cells = "[...row.cells].map((cell) => [cell.dataset.title, cell.textContent])"
        return self.run(f"{self._visible('tbody tr')}.map((row) => Object.fromEntries({cells}))")

    def column(self, title):
        return [row[title] for row in self.rows() if title in row]

    def wait(self, condition, what):
        try:
            return until(condition, what, 30, 0.03)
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
