"""Runs the test suite of psycopg 3 or asyncpg, and compares two runs (DriverSuiteTests).

suites.py run ROOM DRIVER RESULT: with the server in libpq's environment. ROOM is that of scripts/driver-suites.
suites.py compare DIRECT OTHER [MODE]: the two results must be the same. With switchovers under MODE, which is that of
`proxy_sessions`, they may differ as the manual says.
"""

import contextlib
import inspect
import json
import os
import re
import sys
import tempfile
from pathlib import Path

import asyncpg.connect_utils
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
# A session that has moved keeps the process ID of its login, which then names no process of its own.
ASKS_FOR_PROCESS = re.compile(r"\.backend_pid|\.get_server_pid")
UNEXPECTED = re.compile(r"\A(assert |AssertionError|Failed: DID NOT RAISE)")
# After a cancel the server's 57P01 waits for replication as any reply does, and a drain confirms none.
LOST = re.compile(
    r"\A.*(closed in the middle of operation|connection is closed|closed .*unexpectedly|EOF detected"
    r"|TransactionStatus\.UNKNOWN)"
)
# asyncio reports the error of a task when it collects the task, which may be in a later test.
LOST_TASK = re.compile(
    r"Task exception was never retrieved:\n.* coro=<(\w+)\.(\w+)\.<locals>"
)


class Watch:
    """Notes each test's outcome, and whether its driver has got a 57P01. asyncpg shows that to nobody.

    An outcome's traits say whether a `cancel` may have hit the test's connections, and whether it uses a `process` ID.
    """

    def __init__(self):
        self.outcomes, self.is_told, self.group_told = {}, False, None
        self.traits, self.is_shared_exposed = [], False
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
        self.note_cancels(asyncpg.connect_utils, "_cancel")
        self.note_cancels(psycopg.BaseConnection, "_should_cancel")

    def note_cancels(self, owner, name):
        cancel = getattr(owner, name)

        def noted(*words, **named):
            self.is_shared_exposed = True
            if "cancel" not in self.traits:
                self.traits.append("cancel")
            return cancel(*words, **named)

        setattr(owner, name, noted)

    @pytest.hookimpl(tryfirst=True)
    def pytest_runtest_setup(self, item):
        self.is_told = False
        source = inspect.getsource(item.function)
        self.traits = ["process"] if ASKS_FOR_PROCESS.search(source) else []
        # A cancel inside TLS may be for any session, so the proxies have held this one's replies too.
        if "svcconn" in item.fixturenames and self.is_shared_exposed:
            self.traits.append("cancel")
            self.is_shared_exposed = False
        # All tests of psycopg share this connection.
        for shared in item._fixtureinfo.name2fixturedefs.get("svcconn", ()):
            if shared.cached_result and getattr(
                shared.cached_result[0], "closed", True
            ):
                shared.cached_result = None

    def pytest_runtest_logreport(self, report):
        outcome, text, *_ = self.outcomes.get(report.nodeid, ("passed", ""))
        if outcome == "passed" and not report.passed:
            crash = getattr(report.longrepr, "reprcrash", None)
            outcome = report.outcome
            text = f"{crash.message if crash else ''}\n{report.longreprtext}"
        # The tests of a class of asyncpg may share a connection.
        group = report.nodeid.rpartition("::")[0]
        if self.is_told:
            self.group_told = group
        was_told = group == self.group_told and CLOSED in text
        is_told = self.is_told or was_told
        self.outcomes[report.nodeid] = (outcome, text, is_told, self.traits)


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


def compare(direct, other, mode=None):
    expected, found = (json.loads(Path(path).read_text()) for path in (direct, other))
    passed = sum(outcome == "passed" for outcome, *_ in expected.values())
    assert passed > 200, f"only {passed} tests pass directly"
    ended, wrong = 0, []
    for name, (outcome, *_) in expected.items():
        result, text, is_told, traits = found.get(name, ("missing", "", False, []))
        if result in (outcome, "passed"):
            continue
        is_told = is_told or has_task_of_ended_test(name, text, found)
        has_moved = mode == "keep" and "process" in traits and UNEXPECTED.search(text)
        is_cut = mode == "close" and "cancel" in traits and LOST.search(text)
        if mode and (is_told or ENDED.search(text)):
            ended += 1
        elif mode and (WAITED.search(text) or has_moved or is_cut):
            print(f"{name} has noticed a switchover")
        else:
            wrong.append(f"{name}: {result}: {text[:600]}")
    print(f"{passed} pass directly; {ended} have ended with 57P01")
    sys.exit("\n".join(wrong) or None)


if sys.argv[1] == "run":
    run(*sys.argv[2:])
else:
    compare(*sys.argv[2:])
