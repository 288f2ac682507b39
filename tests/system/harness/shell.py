"""Runs the scripts of a page of the docs in a folder, with what the page asks for."""

import os
import re
import signal
import subprocess

from harness import binaries


def read(page: str) -> str:
    with open(os.path.join(binaries.SOURCE, "docs", page), encoding="utf-8") as file:
        return file.read()


def sections(page: str) -> dict[str, str]:
    """The text from each heading of docs/<page> to the next one, by heading."""
    _, *parts = re.split(r"^##+ (.*)\n", read(page), flags=re.M)
    return dict(zip(parts[::2], parts[1::2]))


def scripts(page, language="sh", section=None):
    """Those of docs/<page>, or of the section with this heading, in order."""
    text = sections(page)[section] if section else read(page)
    return re.findall(rf"^```{language}\n(.*?)^```$", text, re.M | re.S)


def examples(page):
    """(command, what it prints) for the console blocks of docs/<page>, in order."""
    found = []
    for line in "".join(scripts(page, "console")).splitlines(keepends=True):
        if line.startswith("$ "):
            found.append([line[2:].strip(), ""])
        elif line.startswith("> "):  # the command continues
            found[-1][0] += "\n" + line[2:].rstrip()
        else:
            found[-1][1] += line
    return found


class Shell:
    def __init__(self, folder, node, token):
        self.how = {
            "cwd": folder,
            "env": {
                "PATH": f"{binaries.BUILD}:{os.environ['PATH']}",
                "INSI_API_KEY": token,
                "INSI_ENDPOINT": f"http://127.0.0.1:{node.http_port}",
            },
            "stdin": subprocess.DEVNULL,
        }
        self.running = []

    def run(self, script):
        """Returns what it prints."""
        return subprocess.run(
            ["bash", "-ec", script], check=True, timeout=60, stdout=subprocess.PIPE, text=True, **self.how
        ).stdout

    def start(self, script):
        """In the background. Returns the process."""
        command = ["env", "--default-signal", "bash", "-c", script]  # also under nohup
        process = subprocess.Popen(command, start_new_session=True, **self.how)
        self.running.append(process)
        return process

    def kill(self, process):
        """With all that it has started."""
        self.running.remove(process)
        try:
            os.killpg(process.pid, signal.SIGKILL)
        except ProcessLookupError:
            pass
        process.wait()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        while self.running:
            self.kill(self.running[0])
