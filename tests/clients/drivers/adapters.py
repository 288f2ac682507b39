"""Python's adapters as programs of `make test-faults`: `adapters.py django|channels|celery`.

Each reads numbers from stdin, passes them through its adapter, and prints what comes back.
"""

import asyncio
import os
import sys
import time


def django():
    from django.conf import settings
    from django.core.cache import cache

    settings.configure(CACHES={"default": {"BACKEND": "insi.django.Cache"}})
    cache.set("sum", 0)

    def step(_):
        cache.set("page", [cache.incr("sum")])
        return cache.get("page")[0]

    return step


def channels():
    from insi.channels import ChannelLayer

    layer, run = ChannelLayer(), asyncio.Runner().run
    channel = run(layer.new_channel())
    run(layer.group_add("chat", channel))

    def step(number):
        run(layer.group_send("chat", {"type": "number", "number": number}))
        return run(layer.receive(channel))["number"]

    return step


def celery():
    import insi.celery  # noqa: F401
    from celery import Celery

    def note(text):
        time.sleep(0.2)  # the task's work
        with open(os.environ["EFFECTS"], "a") as file:
            file.write(f"{text} ")

    app = Celery(broker="insi://")
    app.conf.update(task_soft_time_limit=8, task_time_limit=10)  # shorter than the stall
    early, late = app.task(note, name="early"), app.task(note, name="late", acks_late=True)
    if "worker" in sys.argv:
        sys.exit(app.worker_main(["--quiet", *sys.argv[2:], "--concurrency=1", "--without-mingle"]))

    def step(number):
        for task in (early, late, early):
            task.delay(f"{task.name}{number}")
        return number

    return step


step = {"django": django, "channels": channels, "celery": celery}[sys.argv[1]]()
for line in sys.stdin:
    print(step(int(line)), flush=True)
