"""Runs the test suite of psycopg 3 or asyncpg, and compares two runs (DriverSuiteTests).

suites.py run ROOM DRIVER RESULT: with the server in libpq's environment. ROOM is that of scripts/driver-suites.
suites.py compare DIRECT OTHER [moving]: the two results must be the same, or with `moving` differ by a clean 57P01.
"""

import json
import re
import subprocess
import sys
from pathlib import Path
from xml.etree import ElementTree

# Left out is what needs no server, a server of its own, or a quiet machine.
WORDS = {
    "psycopg": [
        "--test-dsn=",
        "-m",
        "not (slow or timing or flakey or subprocess or mypy or proxy)",
    ],
    "asyncpg": ["--ignore=tests/test__sourcecode.py", "-k", "not ConnectionAttributes"],
}
ENDED = re.compile(r"AdminShutdown|57P01|terminating connection")
# A switchover makes clients wait, and changes the ID of their server process.
WAITED = re.compile(r"\ATimeoutError|\AAssertionError: running block took")
ASKS_FOR_PROCESS = ("test_listen_02",)


def run(room: str, driver: str, result: str) -> None:
    report = result + ".xml"
    words = [sys.executable, "-B", "-m", "pytest", "-q", "--timeout=60", "--tb=short"]
    words += ["-o", f"cache_dir={result}.cache", f"--junitxml={report}", *WORDS[driver]]
    subprocess.run(
        words, cwd=Path(room, driver), check=False, stdout=subprocess.DEVNULL
    )
    outcomes = {}
    for case in ElementTree.parse(report).iter("testcase"):
        marks = [part for part in case if part.tag in ("failure", "error", "skipped")]
        text = "\n".join(f"{mark.get('message')}\n{mark.text}" for mark in marks)
        name = f"{case.get('classname')}.{case.get('name')}"
        outcomes[name] = (marks[0].tag if marks else "passed", text)
    Path(result).write_text(json.dumps(outcomes))


def compare(direct: str, other: str, is_moving: bool) -> None:
    expected, found = (json.loads(Path(path).read_text()) for path in (direct, other))
    passed = sum(outcome == "passed" for outcome, _ in expected.values())
    assert passed > 200, f"only {passed} tests pass directly"
    ended, wrong = 0, []
    for name, (outcome, _) in expected.items():
        result, text = found.get(name, ("missing", ""))
        if result == outcome or result == "passed":
            continue
        if is_moving and ENDED.search(text):
            ended += 1
        elif is_moving and (WAITED.search(text) or name.endswith(ASKS_FOR_PROCESS)):
            print(f"{name} has noticed a switchover")
        else:
            wrong.append(f"{name}: {result}: {text[:600]}")
    print(f"{passed} pass directly; {ended} have ended with 57P01")
    sys.exit("\n".join(wrong) or None)


if sys.argv[1] == "run":
    run(*sys.argv[2:])
else:
    compare(sys.argv[2], sys.argv[3], is_moving=len(sys.argv) > 4)
