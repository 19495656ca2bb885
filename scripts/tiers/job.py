"""One process of a stage: how it is started, and what it reports."""

import json
import os
import re
import signal
import subprocess
import tempfile
import time
from dataclasses import dataclass, field
from pathlib import Path

from stage import COMPUTES, Stage

ROOT = Path(__file__).resolve().parents[2]
LOGS = Path(os.environ.get("TEST_LOGS") or ROOT / ".build/test-logs")
BUNDLE = [
    str(ROOT / ".build/debug/matriarchPackageTests.xctest"),
    "--testing-library",
    "swift-testing",
]
IS_ROOT = os.geteuid() == 0
TAIL_LINES = 60


def without_place(test: str) -> str:
    """Swift Testing adds file, line and column to some names."""
    return re.sub(r"/[^/]+\.swift:\d+:\d+$", "", test)


def test_names() -> list[str]:
    """Every test of the built bundle."""
    listed = subprocess.run(
        [*BUNDLE, "--list-tests"], check=True, capture_output=True, text=True
    )
    return sorted(map(without_place, listed.stdout.splitlines()))


def give_way() -> None:
    """Lets every other process go first. Linux weighs sessions before their processes, where it has autogroups."""
    os.sched_setscheduler(0, os.SCHED_IDLE, os.sched_param(0))
    autogroup = Path("/proc/self/autogroup")
    # An ordinary user may write there only ten times a second.
    for _ in range(20 if autogroup.exists() else 0):
        try:
            autogroup.write_text("19")
        except BlockingIOError:
            time.sleep(0.1)
        else:
            return


@dataclass
class Job:
    """The command of a stage, or some of its tests."""

    stage: Stage
    name: str
    tests: list[str] = field(default_factory=list)
    filters: list[str] = field(default_factory=list)
    major: int = 0
    is_repetition: bool = False
    began: float = 0.0
    ended: float = 0.0
    seconds_by_test: dict[str, float] = field(default_factory=dict)
    # By test or stage: what it needs, and how to get that.
    skipped: dict[str, str] = field(default_factory=dict)
    failures: list[str] = field(default_factory=list)
    failed_tests: set[str] = field(default_factory=set)
    process: subprocess.Popen[bytes] | None = None

    def __post_init__(self) -> None:
        self.log = LOGS / (re.sub(r"[^\w.]+", "-", self.name).strip("-.") + ".log")

    @property
    def subject(self) -> str:
        """What takes about the same time on each version of PostgreSQL."""
        return re.sub(r" on \d+", "", self.name)

    def start(self) -> None:
        # An open file without a name: the job has another /tmp, and perhaps another user.
        self.events = tempfile.TemporaryFile()  # noqa: SIM115
        os.fchmod(self.events.fileno(), 0o666)
        self.began = time.monotonic()
        with self.log.open("ab") as log:
            self.process = subprocess.Popen(
                self._words(),
                cwd=ROOT,
                env=os.environ
                | self.stage.variables
                | ({"PG_MAJOR": str(self.major)} if self.major else {}),
                stdin=subprocess.DEVNULL,
                stdout=log,
                stderr=subprocess.STDOUT,
                pass_fds=[self.events.fileno()],
                start_new_session=True,
                preexec_fn=give_way if self.stage.share == COMPUTES else None,  # noqa: PLW1509
            )

    def _words(self) -> list[str]:
        words = ["sh", "-ec", self.stage.command]
        if self.tests:
            events = f"/proc/self/fd/{self.events.fileno()}"
            words = [
                *BUNDLE,
                "--event-stream-version",
                "0",
                "--event-stream-output-path",
                events,
            ]
            # One after the other: tests that share a process's threads would report each other's time.
            words += ["--no-parallel"]
            words += [
                word for pattern in self.filters for word in ("--filter", pattern)
            ]
        if IS_ROOT and self.stage.unprivileged:
            words = [
                "setpriv",
                "--reuid=postgres",
                "--regid=postgres",
                "--clear-groups",
                *words,
            ]
        if IS_ROOT and (self.tests or self.stage.isolated):
            words = [str(Path(__file__).with_name("isolate")), *words]
        return words

    def has_ended(self) -> bool:
        """Ends a job that hangs, and collects the results of one that has ended."""
        assert self.process is not None
        if self.process.poll() is None:
            if time.monotonic() - self.began < self.stage.timeout * 60:
                return False
            self.failures.append(f"it still ran after {self.stage.timeout} minutes")
            stop([self])
        self.ended = time.monotonic()
        self._read_events()
        if self.process.returncode != 0:
            self._note_exit(self.process.returncode)
        return True

    def _note_exit(self, code: int) -> None:
        lines = self.log.read_text(errors="replace").splitlines()
        if self.stage.optional:
            self.skipped[self.name] = f"`{self.stage.command}` failed: " + " | ".join(
                lines[-3:]
            )
            return
        # What the event stream does not tell.
        marks = ("left behind:", "in its own process:")
        self.failures[:0] = [line for line in lines if line.startswith(marks)]
        if not self.failures:
            self.failures.append(
                "\n".join([f"exit code {code}; its last lines:", *lines[-TAIL_LINES:]])
            )

    def _read_events(self) -> None:
        """Reads Swift Testing's event stream. A test that neither ended nor was skipped is a failure."""
        with self.events:
            self.events.seek(0)
            records = [json.loads(line) for line in self.events if line.endswith(b"\n")]
        began: dict[str, float] = {}
        for event in (
            record["payload"] for record in records if record["kind"] == "event"
        ):
            test = without_place(event.get("testID", ""))
            words = "\n".join(message["text"] for message in event["messages"])
            if event["kind"] == "testStarted":
                began[test] = event["instant"]["absolute"]
            elif event["kind"] == "testEnded" and test in self.tests:
                self.seconds_by_test[test] = event["instant"]["absolute"] - began[test]
            elif event["kind"] == "testSkipped" and test in self.tests:
                self.skipped[test] = words.rpartition("skipped: ")[2].strip('"')
            elif event["kind"] == "issueRecorded" and not event["issue"]["isKnown"]:
                self.failed_tests.add(test)
                place = event["issue"].get("sourceLocation", {})
                self.failures.append(
                    f"{test} at {place.get('fileID')}:{place.get('line')}\n{words}"
                )
        missing = [
            test
            for test in self.tests
            if test not in self.seconds_by_test | self.skipped
        ]
        self.failed_tests.update(missing)
        if missing:
            lines = self.log.read_text(errors="replace").splitlines()[-TAIL_LINES:]
            self.failures.append(
                "\n".join(
                    [f"no result of {len(missing)} tests, first {missing[0]}", *lines]
                )
            )


def stop(jobs: list[Job]) -> None:
    """SIGTERM lets a laboratory clear up; SIGKILL follows after a minute."""
    running = [
        job.process for job in jobs if job.process and job.process.poll() is None
    ]
    for number in (signal.SIGTERM, signal.SIGKILL):
        for process in running:
            os.killpg(process.pid, number)
        end = time.monotonic() + 60
        while running and time.monotonic() < end:
            time.sleep(0.1)
            running = [process for process in running if process.poll() is None]
