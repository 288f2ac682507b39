"""Tasks for test_tasks.py."""

import os

import insi
from django.tasks import task


@task
def count():
    with insi.connect() as db:
        return db.counter("runs").add()


@task
def wait_for_lock():
    with insi.connect() as db, db.lock("gate"):
        return db.counter("runs").add()


@task
async def delegate():
    return (await count.using(queue_name="queue_1").aenqueue()).id


@task
def crash():
    os._exit(7)


@task
def repeat(text, times):
    return text * times
