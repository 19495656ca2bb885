"""Tells whether the running jobs leave room for one more than their shares allow. Many of them only wait for a timeout."""

import os
import time
from collections import deque
from pathlib import Path

WINDOW_SECONDS = 8
# What a cluster of three needs, on average.
CORES_FOR_A_JOB = 0.7


def idle_seconds() -> float:
    """Since the boot, summed over the cores that this process may use."""
    ours = {f"cpu{core}" for core in os.sched_getaffinity(0)}
    rows = [line.split() for line in Path("/proc/stat").read_text().splitlines()]
    return sum(int(row[4]) for row in rows if row[0] in ours) / os.sysconf("SC_CLK_TCK")


class Idleness:
    """Watches the processors since the start of the last job."""

    def __init__(self) -> None:
        self.samples: deque[tuple[float, float]] = deque()
        self.has_room = False

    def look(self) -> None:
        now, idle = time.monotonic(), idle_seconds()
        self.samples.append((now, idle))
        while now - self.samples[0][0] >= WINDOW_SECONDS:
            then, before = self.samples.popleft()
            self.has_room = (idle - before) / (now - then) >= CORES_FOR_A_JOB
