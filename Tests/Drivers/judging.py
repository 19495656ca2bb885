"""Tests the judge of the drivers' suites, `suites.py compare`, with made-up results."""

import contextlib
import io
import json
import runpy
import sys
import tempfile
import unittest
from pathlib import Path
from unittest import mock

SUITES = str(Path(__file__).with_name("suites.py"))
# Only `suites.py run` calls these modules, and `make check` does not install them.
DRIVERS = ("asyncpg", "asyncpg.protocol", "psycopg", "psycopg.errors", "pytest")
PLAIN = [f"tests/test_plain.py::test_{number}" for number in range(300)]
IMPATIENT = "tests/test_timeout.py::TestTimeout::test_timeout_01"
LISTENER = "tests/test_listeners.py::TestListeners::test_listen_02"
NOTIFIED = "tests/test_notify_async.py::test_notify_handlers[asyncio]"
TERMINATOR = "tests/pool/test_pool.py::test_connect_check[True]"

Outcome = tuple[str, str, bool]


def failed(text: str, has_57p01: bool = False) -> Outcome:
    return ("failed", text + "\nthe traceback", has_57p01)


ENDED = failed("AdminShutdown", has_57p01=True)
TIMED_OUT = failed("TimeoutError")
STALE_ID = {
    LISTENER: failed(
        "AssertionError: Tuples differ: (…) != (…)\n\nFirst differing element 1:\n7310\n7288\n"
    ),
    NOTIFIED: failed("AssertionError: assert 7193 == 7150"),
    TERMINATOR: failed("assert 7100 not in {7099, 7100}"),
}


def accepts(changes: dict[str, Outcome | None], *arguments: str) -> bool:
    """Judges a run in which all other tests pass. A test whose outcome is None is missing from the run."""
    direct = dict.fromkeys([*PLAIN, IMPATIENT, *STALE_ID], ("passed", "", False))
    other = {name: outcome for name, outcome in (direct | changes).items() if outcome}
    with tempfile.TemporaryDirectory() as directory:
        paths = [f"{directory}/direct", f"{directory}/other"]
        for path, outcomes in zip(paths, (direct, other), strict=True):
            Path(path).write_text(json.dumps(outcomes))
        with (
            mock.patch.dict(sys.modules, dict.fromkeys(DRIVERS, mock.Mock())),
            mock.patch.object(sys, "argv", [SUITES, "compare", *paths, *arguments]),
            contextlib.redirect_stdout(io.StringIO()),
        ):
            try:
                runpy.run_path(SUITES)
            except SystemExit as verdict:
                return verdict.code is None
    raise AssertionError("the judge gave no verdict")


class Judging(unittest.TestCase):
    def test_equal_results_are_accepted(self) -> None:
        for arguments in ([], ["close"], ["keep", "10"]):
            self.assertTrue(accepts({}, *arguments))

    def test_nothing_is_excused_without_switchovers(self) -> None:
        for name, outcome in {
            PLAIN[0]: ENDED,
            IMPATIENT: TIMED_OUT,
            **STALE_ID,
        }.items():
            self.assertFalse(accepts({name: outcome}), name)

    def test_terminated_sessions_are_bounded(self) -> None:
        for mode, switchovers, most in (
            ("close", "5", 10),
            ("keep", "5", 5),
            ("keep", "0", 0),
            ("close", "1000", 30),
            ("keep", "1000", 30),
        ):
            for count in (most, most + 1):
                verdict = accepts(
                    dict.fromkeys(PLAIN[:count], ENDED), mode, switchovers
                )
                self.assertEqual(verdict, count == most, (mode, switchovers, count))

    def test_an_unlisted_test_has_no_other_excuse(self) -> None:
        closed = failed("InterfaceError: connection is closed")
        lost = failed("OperationalError: server closed the connection unexpectedly")
        skipped = ("skipped", "", False)
        for outcome in (TIMED_OUT, closed, lost, skipped, None, *STALE_ID.values()):
            for mode in ("close", "keep"):
                self.assertFalse(accepts({PLAIN[0]: outcome}, mode, "10"), outcome)

    def test_an_impatient_test_may_time_out(self) -> None:
        for mode in ("close", "keep"):
            self.assertTrue(accepts({IMPATIENT: TIMED_OUT}, mode))

    def test_a_stale_process_id_is_excused_only_with_keep(self) -> None:
        for name, outcome in STALE_ID.items():
            self.assertTrue(accepts({name: outcome}, "keep"), name)
            self.assertFalse(accepts({name: outcome}, "close"), name)

    def test_a_listed_test_may_not_fail_in_another_way(self) -> None:
        for text in ("assert [1] == [1, 2]", "Failed: Timeout >60.0s", "EOF detected"):
            for name in (IMPATIENT, *STALE_ID):
                self.assertFalse(accepts({name: failed(text)}, "keep"), (name, text))

    def test_each_switchover_excuses_one_listed_test(self) -> None:
        self.assertTrue(accepts({**STALE_ID}, "keep", "3"))
        self.assertFalse(accepts({**STALE_ID}, "keep", "2"))


if __name__ == "__main__":
    unittest.main()
