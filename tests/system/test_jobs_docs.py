"""docs/guide/jobs.md: its scripts run as they are printed, and workers are killed meanwhile."""

import hashlib
import os
import shutil
import time

from harness.shell import Shell, scripts
from harness.wait import until

FILES = 12


def lengths(client, key):
    answer = client.queue_length(key).json
    return answer["length"], answer["leased"], answer["delayed"]


def prepared(cluster, node, folder, script):
    """The API key that the first script of the page creates."""
    shutil.copy(cluster.config_path, folder / "cluster.yaml")
    with Shell(folder, node, "") as shell:
        token = shell.run(script + 'echo "$INSI_API_KEY"').strip()
    cluster.secrets.append(token)
    return token


def reader_of(pipe):
    """An end to write to, as soon as somebody reads from the named pipe."""
    try:
        return os.open(pipe, os.O_WRONLY | os.O_NONBLOCK)
    except OSError:
        return None


def check_pool(shell, client, folder, work, push):
    """All workers are killed while one is at work on the first file."""
    for number in range(1, FILES):
        (folder / f"{number}.txt").write_text(f"text {number}\n" * 1000)
    os.mkfifo(folder / "0.txt")
    shell.run(push)
    assert lengths(client, "sums") == (FILES, 0, 0)
    client.push("sums", "missing.txt")
    client.queue_new("sums", lease=3)  # the test does not wait for a minute
    pool = shell.start(work)
    pipe = until(lambda: reader_of(folder / "0.txt"), "a worker is at work", 30)
    shell.kill(pool)
    os.close(pipe)
    (folder / "0.txt").unlink()
    (folder / "0.txt").write_text("text 0\n")
    shell.start(work)
    until(lambda: lengths(client, "sums") == (0, 0, 0), "the pool has done its jobs", 60, 0.05)
    for number in range(FILES):
        text = (folder / f"{number}.txt").read_bytes()
        sum_of_it = (folder / f"{number}.txt.sha256").read_text()
        assert sum_of_it.startswith(hashlib.sha256(text).hexdigest())
    assert client.pop("sums.dead").json["value"] == "missing.txt"


def check_cleaning(shell, client, folder, new, clean):
    uploads = folder / "uploads"
    uploads.mkdir()
    shell.run(new)
    shell.start(clean)
    shell.start(clean)
    for name in ("first", "second"):
        (uploads / "new").write_text("new")
        (uploads / name).write_text("old")
        os.utime(uploads / name, (time.time() - 7200,) * 2)
        until(lambda name=name: not (uploads / name).exists(), f"{name} is cleaned up", 60, 0.05)
    assert (uploads / "new").exists()
    assert sum(lengths(client, "clean")) == 1


def test_the_scripts_do_what_the_page_says(cluster, node, tmp_path):
    prepare = scripts("guide/values.md")[0]
    new, work, push, clean_new, clean, at = scripts("guide/jobs.md")
    token = prepared(cluster, node, tmp_path, prepare)
    client = node.client(token)
    with Shell(tmp_path, node, token) as shell:
        shell.run(new)
        check_pool(shell, client, tmp_path, work, push)
        check_cleaning(shell, client, tmp_path, clean_new, clean)
        shell.run(at)
        assert lengths(client, "sums") == (0, 0, 1)
    client.close()
