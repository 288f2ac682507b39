"""The harness needs two calls that conda-forge's Python lacks. glibc has them since 2.36."""

import ctypes
import os
import signal

_LIBC = ctypes.CDLL(None, use_errno=True)


def _checked(result):
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


def install():
    if not hasattr(os, "pidfd_open"):
        os.pidfd_open = lambda pid: _checked(_LIBC.pidfd_open(pid, 0))
        signal.pidfd_send_signal = lambda fd, n: _checked(_LIBC.pidfd_send_signal(fd, n, None, 0))
