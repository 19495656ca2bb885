"""Runs the test suite of psycopg 3 or asyncpg, and compares two runs (DriverSuiteTests).

suites.py run ROOM DRIVER RESULT: with the server in libpq's environment. ROOM is that of scripts/fetch/driver-suites.
suites.py compare DIRECT OTHER [MODE [SWITCHOVERS]]: the two results must be the same. With switchovers under
MODE, which is that of `proxy_sessions`, they may differ as docs/internals/testing.md says. SWITCHOVERS is the
number of switchovers during the run, by default 1.
"""

import asyncio
import contextlib
import gc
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
# A switchover terminates the sessions of the running test. With `close` it also terminates the connection
# that several tests share, which fails a second test. With `keep` most sessions move instead.
ENDED_PER_SWITCHOVER = {"close": 2, "keep": 1}
# However many switchovers there were, at most this share of the tests may fail with 57P01.
ENDED_SHARE = 0.1
# These tests of asyncpg give a statement or a login less time than a switchover takes.
WAITED = re.compile(r"\ATimeoutError|\AAssertionError: running block took")
IMPATIENT = {
    "test_cancellation.py": ["test_cancellation_01"],
    "test_introspection.py": ["test_introspection_on_large_db"],
    "test_pool.py": [
        "test_pool_04",
        "test_pool_09",
        "test_pool_handles_inactive_connection_errors",
        "test_pool_remote_close",
    ],
    "test_timeout.py": [
        "test_command_timeout_01",
        "test_timeout_01",
        "test_timeout_02",
        "test_timeout_03",
        "test_timeout_04",
        "test_timeout_06",
    ],
}
# After a move, the driver still reports the process ID of the login. These tests compare that ID with the
# sender of a notification.
OTHER_SENDER = re.compile(
    r"\AAssertionError: (assert \d\d+ == \d\d+\n|Tuples differ: .*\s+First differing element 1:\n\d+\n\d+\n)"
)
COMPARE_SENDER = {
    "test_listeners.py": ["test_listen_01", "test_listen_02", "test_listen_notletters"],
    "test_notify.py": ["test_notify_handlers"],
    "test_pgconn.py": ["test_notify"],
}
# These tests of psycopg pass that ID to pg_terminate_backend(), and fail because the session survives.
SURVIVED = re.compile(
    r"\A(Failed: DID NOT RAISE|assert 0 == 1\n|assert \d+ (not in \{|!= \d+\n))"
)
TERMINATE_BY_ID = {
    "test_connection.py": [
        "test_broken",
        "test_context_inerror_rollback_no_clobber",
        "test_right_exception_on_server_disconnect",
    ],
    "test_pool.py": [
        "test_connect_check",
        "test_connect_no_check",
        "test_getconn_check",
        "test_stats_check",
    ],
    "test_pool_common.py": ["test_check_connection"],
    "test_transaction.py": ["test_context_inerror_rollback_no_clobber"],
}
# For each mode, the tests that may fail in a switchover, and the failure that they may show.
EXCUSES = {
    "close": [(IMPATIENT, WAITED)],
    "keep": [
        (IMPATIENT, WAITED),
        (COMPARE_SENDER, OTHER_SENDER),
        (TERMINATE_BY_ID, SURVIVED),
    ],
}


def remove_leftovers(test):
    """Removes the tables, types and tasks of a test of asyncpg whose session was terminated.

    Such a test can't drop what it has created, and does not await its tasks. Both would fail later tests.
    """
    while True:
        # The next switchover may terminate this session too.
        with contextlib.suppress(psycopg.errors.AdminShutdown), psycopg.connect() as db:
            db.execute("DROP SCHEMA public CASCADE; CREATE SCHEMA public")
            db.execute("GRANT USAGE ON SCHEMA public TO PUBLIC")
            db.commit()
            break
    loop = getattr(test.cls, "loop", None)
    # asyncio reports an error that nobody has read when it collects the task, in whatever test runs then.
    for task in gc.get_objects():
        if issubclass(type(task), asyncio.Future) and task.get_loop() is loop:
            if not task.done() and not loop.is_closed():
                task.cancel()
            if task.done() and not task.cancelled():
                task.exception()


class Watch:
    """Notes each test's outcome, and whether its driver has got a 57P01. asyncpg shows that to nobody."""

    def __init__(self, driver):
        self.outcomes, self.is_told, self.group_told = {}, False, None
        self.driver, self.last_test = driver, None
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
        if self.is_told and self.driver == "asyncpg":
            remove_leftovers(self.last_test)
        self.is_told, self.last_test = False, item
        # All tests of psycopg share this connection.
        for shared in item._fixtureinfo.name2fixturedefs.get("svcconn", ()):
            if shared.cached_result and getattr(
                shared.cached_result[0], "closed", True
            ):
                shared.cached_result = None
        # pytest would raise a shared fixture's error again in every later test that uses the fixture.
        for definitions in item._fixtureinfo.name2fixturedefs.values():
            for fixture in definitions:
                if fixture.cached_result and fixture.cached_result[2]:
                    fixture.cached_result = None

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
        self.outcomes[report.nodeid] = (outcome, text, is_told)


def run(room, driver, result):
    words = ["-q", "--timeout=60", "--tb=short", "-o", f"cache_dir={result}.cache"]
    # A test that has failed leaves its connection open, and the warning would fail a later one.
    words += ["-W", "ignore::pytest.PytestUnraisableExceptionWarning"]
    watch = Watch(driver)
    # The suites leave files behind.
    tempfile.tempdir = os.environ["TMPDIR"] = str(Path(result).parent)
    os.chdir(Path(room, driver))
    sys.path.insert(0, os.getcwd())
    with open(os.devnull, "w") as nowhere, contextlib.redirect_stdout(nowhere):
        pytest.main([*words, *WORDS[driver]], plugins=[watch])
    Path(result).write_text(json.dumps(watch.outcomes))


def is_excused(name, text, mode):
    """A list's entry covers all parameters of a test, and the test's twin in psycopg's `_async` file."""
    path, *_, test = name.partition("[")[0].split("::")
    file = Path(path).name.replace("_async.py", ".py")
    return any(
        test in tests.get(file, ()) and failure.search(text)
        for tests, failure in EXCUSES[mode]
    )


def compare(direct, other, mode=None, switchovers=1):
    expected, found = (json.loads(Path(path).read_text()) for path in (direct, other))
    passed = sum(outcome == "passed" for outcome, *_ in expected.values())
    assert passed > 200, f"only {passed} tests pass directly"
    ended, noticed, wrong = [], [], []
    for name, (outcome, *_) in expected.items():
        result, text, is_told, *_ = found.get(name, ("missing", "", False))
        if result in (outcome, "passed"):
            continue
        if mode and (is_told or ENDED.search(text)):
            ended.append(name)
        elif mode and is_excused(name, text, mode):
            noticed.append(name)
            print(f"{name} has noticed a switchover")
        else:
            wrong.append(f"{name}: {result}: {text[:600]}")
    print(f"{passed} pass directly; {len(ended)} have ended with 57P01")
    if mode:
        most = min(
            ENDED_PER_SWITCHOVER[mode] * int(switchovers), int(ENDED_SHARE * passed)
        )
        if len(ended) > most:
            wrong.append(
                f"at most {most} tests may end with 57P01, but these did: {ended}"
            )
        # A switchover pauses only the test that is running.
        if len(noticed) > int(switchovers):
            wrong.append(
                f"{len(noticed)} tests noticed {switchovers} switchovers: {noticed}"
            )
    sys.exit("\n".join(wrong) or None)


if sys.argv[1] == "run":
    run(*sys.argv[2:])
else:
    compare(*sys.argv[2:])
