"""Runs the test suite of psycopg 3 or asyncpg, and compares two runs (DriverSuiteTests).

suites.py run ROOM DRIVER RESULT: with the server in libpq's environment. ROOM is that of scripts/driver-suites.
suites.py compare DIRECT OTHER [moving]: the two results must be the same, or with `moving` differ by a clean 57P01.
"""

import contextlib
import json
import os
import re
import sys
import tempfile
from pathlib import Path

import asyncpg.protocol
import psycopg.errors
import pytest

# Left out is what needs no server, a server of its own, or a quiet machine.
WORDS = {
    "psycopg": [
        "--test-dsn=",
        "-m",
        "not (slow or timing or flakey or subprocess or mypy or proxy)",
    ],
    "asyncpg": ["--ignore=tests/test__sourcecode.py", "-k", "not ConnectionAttributes"],
}
ENDED = re.compile(r"57P01|terminating connection due to administrator command")
CLOSED = "InterfaceError: connection is closed"
# These tests give a statement less time than a switchover takes.
WAITED = re.compile(r"\ATimeoutError|\AAssertionError: running block took")
# These compare the sender of a notification with the process ID that they got at the login.
ASKS_FOR_PROCESS = ("test_listen_01", "test_listen_02", "test_listen_notletters")
OTHER_PROCESS = re.compile(r"First differing element 1:\n\d+\n\d+\n")
# asyncio reports the error of a task when it collects the task, which may be in a later test.
LOST_TASK = re.compile(
    r"Task exception was never retrieved:\n.* coro=<(\w+)\.(\w+)\.<locals>"
)


class Watch:
    """Notes each test's outcome, and whether its driver has got a 57P01. asyncpg shows that to nobody."""

    def __init__(self):
        self.outcomes, self.is_told, self.group_told = {}, False, None
        receive = asyncpg.protocol.Protocol.data_received
        make = psycopg.errors.AdminShutdown.__init__

        def received(protocol, data):
            self.is_told |= b"\0C57P01\0" in data
            receive(protocol, data)

        def made(error, *words, **named):
            self.is_told = True
            make(error, *words, **named)

        asyncpg.protocol.Protocol.data_received = received
        psycopg.errors.AdminShutdown.__init__ = made

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self, item):
        self.is_told = False
        # All tests of psycopg share this connection.
        for shared in item._fixtureinfo.name2fixturedefs.get("svcconn", ()):
            if shared.cached_result and getattr(
                shared.cached_result[0], "closed", True
            ):
                shared.cached_result = None

    def pytest_runtest_logreport(self, report):
        outcome, text, _ = self.outcomes.get(report.nodeid, ("passed", "", False))
        if outcome == "passed" and not report.passed:
            crash = getattr(report.longrepr, "reprcrash", None)
            outcome = report.outcome
            text = f"{crash.message if crash else ''}\n{report.longreprtext}"
        # The tests of a class of asyncpg may share a connection.
        group = report.nodeid.rpartition("::")[0]
        if self.is_told:
            self.group_told = group
        was_told = group == self.group_told and CLOSED in text
        self.outcomes[report.nodeid] = (outcome, text, self.is_told or was_told)


def run(room, driver, result):
    words = ["-q", "--timeout=60", "--tb=short", "-o", f"cache_dir={result}.cache"]
    # A test that has failed leaves its connection open, and the warning would fail a later one.
    words += ["-W", "ignore::pytest.PytestUnraisableExceptionWarning"]
    watch = Watch()
    # The suites leave files behind.
    tempfile.tempdir = os.environ["TMPDIR"] = str(Path(result).parent)
    os.chdir(Path(room, driver))
    sys.path.insert(0, os.getcwd())
    with open(os.devnull, "w") as nowhere, contextlib.redirect_stdout(nowhere):
        pytest.main([*words, *WORDS[driver]], plugins=[watch])
    Path(result).write_text(json.dumps(watch.outcomes))


def has_task_of_ended_test(name, text, found):
    file = name.partition("::")[0]
    owners = [f"{file}::{group}::{test}" for group, test in LOST_TASK.findall(text)]
    return bool(owners) and all(owner in found and found[owner][2] for owner in owners)


def compare(direct, other, is_moving):
    expected, found = (json.loads(Path(path).read_text()) for path in (direct, other))
    passed = sum(outcome == "passed" for outcome, _, _ in expected.values())
    assert passed > 200, f"only {passed} tests pass directly"
    ended, wrong = 0, []
    for name, (outcome, _, _) in expected.items():
        result, text, is_told = found.get(name, ("missing", "", False))
        if result in (outcome, "passed"):
            continue
        is_told = is_told or has_task_of_ended_test(name, text, found)
        has_moved = name.endswith(ASKS_FOR_PROCESS) and OTHER_PROCESS.search(text)
        if is_moving and (is_told or ENDED.search(text)):
            ended += 1
        elif is_moving and (WAITED.search(text) or has_moved):
            print(f"{name} has noticed a switchover")
        else:
            wrong.append(f"{name}: {result}: {text[:600]}")
    print(f"{passed} pass directly; {ended} have ended with 57P01")
    sys.exit("\n".join(wrong) or None)


if sys.argv[1] == "run":
    run(*sys.argv[2:])
else:
    compare(sys.argv[2], sys.argv[3], is_moving=len(sys.argv) > 4)
