"""Runs python.py with greenlets for threads: `green.py gevent` or `green.py eventlet`."""

import os
import runpy
import sys
import types
import warnings

if sys.argv[1] == "gevent":
    from gevent import monkey

    monkey.patch_all()
    from gevent.fileobject import FileObjectPosix as Pipe
else:
    with warnings.catch_warnings(action="ignore"):  # it announces its own deprecation
        import eventlet

    eventlet.hubs.use_hub("poll")  # a child would share the default hub's epoll instance
    eventlet.monkey_patch()
    from eventlet.greenio import GreenPipe as Pipe

requests = Pipe(os.dup(0), "rb")
sys.stdin = types.SimpleNamespace(buffer=requests)
# The greenlet that reads the requests also continues in a child. There it gets a silent pipe.
os.register_at_fork(after_in_child=lambda: os.dup2(os.pipe2(os.O_NONBLOCK)[0], requests.fileno()))
runpy.run_path(os.path.join(os.path.dirname(__file__), "python.py"), run_name="__main__")
