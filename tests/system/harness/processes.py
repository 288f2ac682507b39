"""Processes as /proc shows them, held by pidfd so that a pid used again is never mistaken."""

import ctypes
import glob
import os
import select
import signal
import time

from .wait import until

GLIBC = ctypes.CDLL(None, use_errno=True)


def libc(name, *arguments):
    """Calls a function of glibc. Portable builds of Python lack some, such as pidfd_open."""
    result = getattr(GLIBC, name)(*arguments)
    if result < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return result


class Process:
    def __init__(self, pid):
        self.pid = pid
        self.fd = libc("pidfd_open", pid, 0)

    def __del__(self):
        self.close()

    def close(self):
        if getattr(self, "fd", -1) >= 0:
            os.close(self.fd)
            self.fd = -1

    def signal(self, number):
        """After SIGSTOP, waits for the stop: all threads run on until one has taken the signal."""
        try:
            libc("pidfd_send_signal", self.fd, number, None, 0)
        except ProcessLookupError:
            return
        if number == signal.SIGSTOP:
            until(lambda: self.is_gone() or not _is_awake(self.pid), f"{self} stops", pause=0.001)

    def is_gone(self):
        return self.wait_gone(0)

    def wait_gone(self, timeout):
        """Whether it has ended within so many seconds (a zombie counts as ended)."""
        poll = select.poll()
        poll.register(self.fd, select.POLLIN)
        return bool(poll.poll(timeout * 1000))

    def __repr__(self):
        return f"process {self.pid}"


def _stat(pid):
    """Name, state and the numbers after it; None when there is no such process."""
    try:
        with open(f"/proc/{pid}/stat", "rb") as file:
            text = file.read()
    except (FileNotFoundError, ProcessLookupError):
        return None
    left, right = text.index(b"("), text.rindex(b")")
    fields = text[right + 2 :].split()
    return text[left + 1 : right].decode(), fields[0].decode(), fields[1:]


def _is_awake(pid):
    """Whether a thread runs, or sleeps and could be woken."""
    stats = map(_stat, glob.glob(f"{pid}/task/*", root_dir="/proc"))
    return any(stat and stat[1] in "RS" for stat in stats)


def _children_by_parent():
    found = {}
    for pid in sorted(int(entry) for entry in os.listdir("/proc") if entry.isdigit()):
        stat = _stat(pid)
        if stat and stat[1] not in "ZX":
            found.setdefault(int(stat[2][0]), []).append((pid, stat[0]))
    return found


def children(pid):
    """[(pid, name)] of the living children, in order of their pids."""
    return _children_by_parent().get(pid, [])


def name(pid):
    stat = _stat(pid)
    return stat[0] if stat else "?"


def tree(pid):
    """The pid and all below it."""
    below = _children_by_parent()
    pids = [pid]
    for one in pids:
        pids.extend(child for child, _ in below.get(one, []))
    return pids


def cpu_seconds(pid):
    stat = _stat(pid)
    if not stat:
        return 0.0
    return (int(stat[2][10]) + int(stat[2][11])) / os.sysconf("SC_CLK_TCK")


def exact_cpu_seconds(pid):
    """The same in ns, also of threads that have ended: from the CPU clock of the process, whose
    number the kernel makes of the pid (clock_getcpuclockid(3))."""
    return time.clock_gettime(~pid << 3 | 2)


def written_bytes(pid):
    """A page of a file on a disk counts each time that the process makes it dirty."""
    with open(f"/proc/{pid}/io", encoding="ascii") as file:
        return int(dict(line.split(": ") for line in file)["write_bytes"])


def private_kib(pid):
    """Memory that only this process has (needs root for processes that refuse core dumps)."""
    total = 0
    with open(f"/proc/{pid}/smaps_rollup", encoding="ascii") as file:
        for line in file:
            if line.startswith("Private_"):
                total += int(line.split()[1])
    return total


def anonymous_mib(pid):
    """Resident memory without files and shared mappings; 0 for a zombie."""
    with open(f"/proc/{pid}/status", encoding="utf-8") as file:
        return sum(int(line.split()[1]) for line in file if line.startswith("RssAnon:")) / 1024


def catches(pid, number):
    """Whether the process has a handler for this signal."""
    with open(f"/proc/{pid}/status", encoding="utf-8") as file:
        (mask,) = (line.split()[1] for line in file if line.startswith("SigCgt:"))
    return bool(int(mask, 16) & 1 << (number - 1))


def thread_switches(pid):
    """{thread: its context switches because it waited}"""
    found = {}
    for thread in os.listdir(f"/proc/{pid}/task"):
        try:
            with open(f"/proc/{pid}/task/{thread}/status", encoding="ascii") as file:
                for line in file:
                    if line.startswith("voluntary_ctxt_switches"):
                        found[thread] = int(line.split()[1])
        except (FileNotFoundError, ProcessLookupError):
            pass  # it has just ended
    return found


def voluntary_switches(pid):
    """Context switches of all threads because they waited."""
    return sum(thread_switches(pid).values())


def open_files(pid):
    return len(os.listdir(f"/proc/{pid}/fd"))
