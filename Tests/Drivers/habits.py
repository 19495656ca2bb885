"""Prepares statements as applications do, and uses them after two switchovers (SessionHabitTests).

habits.py DIRECTORY PLACE: three times it writes `ready N` there and waits for `done N`. The primary changes, the proxy
is replaced, and the primary changes again.
"""

import select
import sys
import time
from pathlib import Path

from psycopg import OperationalError, pq

DIRECTORY, PLACE = sys.argv[1:]
SCHEMA = """
create schema tenant; create table tenant.own as select 7 as n;
create role api; grant usage on schema tenant to api; grant select on tenant.own to api;
create role gateway login noinherit password 'secret' in role api;
create table growing as select 1 as a; create table doomed (a int); create table log (a int)"""
MEANWHILE = "alter table growing add b int; drop table doomed"
EPOCH = "select extract(epoch from '2020-01-01'::timestamptz)::int"
UTC, TOKYO = "set time zone 'UTC'", "set time zone 'Asia/Tokyo'"
LOCAL = "set local search_path = tenant"
ROLE = "select set_config('role', 'api', true)"

# A text is a Query. A pair is a Parse with its name, a name alone in a tuple a Bind, and a list a pipeline.
# After the moves each step has its answer: the first value, the command tag or the SQLSTATE.
CASES = [
    (
        [UTC, f"prepare s as {EPOCH}", ("p", EPOCH), TOKYO, ("q", EPOCH)],
        [
            ("execute s", "1577836800"),
            (("p",), "1577836800"),
            (("q",), "1577804400"),
            ("show timezone", "Asia/Tokyo"),
        ],
    ),
    (
        [UTC, "begin; set local time zone 9", ("p", EPOCH), "commit"],
        [
            ("begin", "BEGIN"),
            (("p",), "1577804400"),
            (EPOCH, "1577836800"),
            ("commit", "COMMIT"),
        ],
    ),
    (
        ["set datestyle = 'iso, dmy'", ("p", "select '1/2/2020'::date"), "reset all"],
        [(["select 1", ("p",)], "1 2020-02-01")],
    ),
    (
        [
            f"begin; {LOCAL}",
            ("p", "table own"),
            ("p",),
            "prepare s as table own; prepare t (int) as select n + $1 from own; commit",
        ],
        [
            (("p",), "42P01"),
            ([LOCAL, ("p",)], "SET 7"),
            (f"begin; {LOCAL}; execute s; commit", "BEGIN SET 7 COMMIT"),
            ("begin", "BEGIN"),
            (f"{LOCAL}; execute t (1)", "SET 8"),
        ],
    ),
    (
        ["user=gateway", "begin", ROLE, ("p", "table tenant.own"), ("p",), "commit"],
        [([ROLE, ("p",)], "api 7")],
    ),
    (
        [("p", "table growing"), ("p",), "prepare s as table growing", "execute s"],
        [
            ("select 1", "1"),
            (("p",), "0A000"),
            ("begin; insert into log values (1)", "BEGIN INSERT 0 1"),
            ("execute s", "0A000"),
            ("select 1", "25P02"),
            ("rollback; deallocate p", "ROLLBACK DEALLOCATE"),
            (("p", "select count(*) from log"), ""),
            (("p",), "0"),
        ],
    ),
    (
        [("p", "insert into log values (2)"), ("q", "table doomed")],
        [
            ([("p",), ("q",), ("p",)], "INSERT 0 1 42P01 skipped"),
            (["select 1 / 0", ("q",)], "22012 skipped"),
            ("select count(*) from log", "0"),
        ],
    ),
    (
        [
            ("a", "select 1"),
            ("b", "select 2"),
            "prepare c as select 3",
            ("d", "execute c"),
        ],
        [
            ("select count(*) from pg_prepared_statements", "4"),
            ("begin; discard all", "BEGIN 25001"),
            ("deallocate a", "25P02"),
            ("rollback", "ROLLBACK"),
            (("a", "select 5"), "42P05"),
            (("a",), "1"),
            ("do $$ begin execute 'deallocate b'; end $$", "DO"),
            (("b", "select 6"), ""),
            (("b",), "6"),
            (("d",), "3"),
        ],
    ),
    (
        [
            ("b", "begin"),
            ("i", "set transaction isolation level serializable"),
            ("r", "rollback"),
        ],
        [
            ([("b",), ("i",), "select 1 / 0"], "BEGIN SET 22012"),
            (("r",), "ROLLBACK"),
        ],
    ),
    ([("", "select 9")], [(("",), "9"), (("",), "9")]),
    (["prepare s as select 1"], [("do $$ begin execute 'execute s'; end $$", "57P01")]),
]


class Session:
    def __init__(self, more: str = "") -> None:
        if more:
            more += " password=secret"
        self.line = pq.PGconn.connect(f"{PLACE} {more}".encode())
        assert self.line.status == pq.ConnStatus.OK, self.line.error_message

    def send(self, step: "str | tuple[str, ...]") -> None:
        if isinstance(step, str) and self.line.pipeline_status:
            self.line.send_query_params(step.encode(), None)
        elif isinstance(step, str):
            self.line.send_query(step.encode())
        elif len(step) == 2:
            self.line.send_prepare(step[0].encode(), step[1].encode())
        else:
            self.line.send_query_prepared(step[0].encode(), None)

    def answers(self) -> list[str]:
        found: list[str] = []
        while "57P01" not in found:
            while self.line.is_busy():
                assert select.select([self.line.socket], [], [], 90)[0], "no answer"
                self.line.consume_input()
            if (result := self.line.get_result()) is None:
                break
            state = result.error_field(pq.DiagnosticField.SQLSTATE)
            value = result.get_value(0, 0) if result.ntuples else None
            if result.status == pq.ExecStatus.PIPELINE_ABORTED:
                value = b"skipped"
            found.append((state or value or result.command_status or b"").decode())
        return found

    def do(self, step: "str | tuple[str, ...] | list") -> str:
        if not isinstance(step, list):
            self.send(step)
            return " ".join(self.answers())
        self.line.enter_pipeline_mode()
        for part in step:
            self.send(part)
        self.line.pipeline_sync()
        found = [answer for _ in step for answer in self.answers()]
        self.answers()
        self.line.exit_pipeline_mode()
        return " ".join(found)


def let_happen(step: int) -> None:
    Path(DIRECTORY, f"ready {step}").touch()
    while not Path(DIRECTORY, f"done {step}").exists():
        time.sleep(0.05)


def prepared(steps: list) -> Session:
    is_login = isinstance(steps[0], str) and steps[0].startswith("user=")
    session = Session(steps[0] if is_login else "")
    for step in steps[is_login:]:
        session.do(step)
    return session


def slow_reader(megabytes: int, mode: str) -> Session:
    session = Session()
    session.line = pq.PGconn.connect(f"{PLACE} sslmode={mode}".encode())
    session.send(f"select repeat('x', 10000) from generate_series(1, {megabytes}00)")
    return session


def main() -> None:
    Session().do(SCHEMA)
    sessions = [prepared(steps) for steps, _ in CASES]
    readers = [
        (slow_reader(megabytes, mode), megabytes)
        for megabytes in (8, 80)
        for mode in ("require", "disable")
    ]
    Session().do(MEANWHILE)
    let_happen(0)
    wrong = []
    for session, megabytes in readers:
        try:
            answer = session.answers()[0][:5]
            answer += session.do("select 1") if megabytes == 8 else ""
        except OperationalError as error:
            answer = str(error)
        if answer != ("xxxxx1" if megabytes == 8 else "57P01"):
            wrong.append(f"{megabytes} MB unread: {answer}")
    let_happen(1)
    let_happen(2)
    for session, (_, steps) in zip(sessions, CASES):
        for step, expected in steps:
            try:
                answer = session.do(step)
            except OperationalError as error:
                answer = str(error)
            if answer != expected:
                wrong.append(f"{step}: {answer} != {expected}")
                break
    sys.exit("\n".join(wrong) or None)


main()
