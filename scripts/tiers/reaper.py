"""Sees to it that a run leaves no process, however it ends."""

import contextlib
import ctypes
import os
import signal
import sys
import time
from pathlib import Path

PR_SET_PDEATHSIG, PR_SET_CHILD_SUBREAPER = 1, 36
ENDING = (signal.SIGINT, signal.SIGTERM, signal.SIGHUP)
FREEZER = Path("/sys/fs/cgroup/freezer")


def prctl(option: int, value: int) -> None:
    if ctypes.CDLL(None, use_errno=True).prctl(option, value, 0, 0, 0) != 0:
        raise OSError(ctypes.get_errno(), "prctl")


def outlive(child: int) -> int:
    """Passes signals on, reaps orphans, and returns the child's exit code."""
    for number in ENDING:
        signal.signal(number, lambda *_: os.kill(child, signal.SIGTERM))
    while (ended := os.wait())[0] != child:
        pass
    for number in ENDING:
        signal.signal(number, signal.SIG_IGN)
    code = os.waitstatus_to_exitcode(ended[1])
    return code if code >= 0 else 128 - code


def children() -> list[int]:
    found = []
    for status in Path("/proc").glob("[0-9]*/status"):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            if f"\nPPid:\t{os.getpid()}\n" in status.read_text(errors="replace"):
                found.append(int(status.parent.name))
    return found


def kill_descendants() -> None:
    """Each orphan becomes a child. One that a test has frozen dies only when it is thawed."""
    thawed: set[Path] = set()
    end = time.monotonic() + 60
    while (left := children()) and time.monotonic() < end:
        for pid in left:
            os.kill(pid, signal.SIGKILL)
            for group in FREEZER.glob("matriarch-test-*"):
                if str(pid) in (group / "cgroup.procs").read_text().split():
                    (group / "freezer.state").write_text("THAWED")
                    thawed.add(group)
            os.waitpid(pid, os.WNOHANG)
        time.sleep(0.05)
    if left:
        sys.exit(f"these processes can't be killed: {left}")
    for group in thawed:
        group.rmdir()


def go_on_under_a_reaper() -> None:
    """Returns in a grandchild. The child has its own session, so it also outlives a SIGKILL to make's group."""
    if reaper := os.fork():
        sys.exit(outlive(reaper))
    os.setsid()
    prctl(PR_SET_PDEATHSIG, signal.SIGTERM)
    prctl(PR_SET_CHILD_SUBREAPER, 1)
    if runner := os.fork():
        code = outlive(runner)
        kill_descendants()
        sys.exit(code)
    for number in ENDING:
        signal.signal(number, interrupt_once)


def interrupt_once(*_: object) -> None:
    """A second signal must not cut short the jobs' clearing up."""
    for number in ENDING:
        signal.signal(number, signal.SIG_IGN)
    raise KeyboardInterrupt
