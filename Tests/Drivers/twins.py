"""Runs random sessions through a cluster's proxies, each beside a twin on a plain Postgres (SessionTwinTests).

twins.py SEED END TWIN NODE...: the last are connection strings. It runs until the file END exists. A session must
answer as its twin does. It may end, with 57P01, only while it has something that can't move.
"""

import os
import random
import select
import sys
import time
from concurrent.futures import ThreadPoolExecutor

from psycopg import OperationalError, pq

SEED, END, TWIN, *NODES = sys.argv[1:]
STATE = """select current_user, current_setting('work_mem'), current_setting('timezone'),
    current_setting('app' || '.a', true), current_setting('app' || '.b', true), (select count(*) from {table}),
    (select array_agg(name order by name) from pg_prepared_statements),
    (select array_agg(channel order by channel) from pg_listening_channels() channel)"""
PINS = """select exists (select from pg_class where relnamespace = pg_my_temp_schema())
    or exists (select from pg_locks where locktype = 'advisory' and pid = pg_backend_pid())"""
STATEMENTS = (
    "set work_mem = '{n}MB'",
    "reset work_mem",
    "set time zone {n}",
    "set app.{name} = 'v{n}'",
    "reset app.{name}",
    "begin; set local app.{name} = 'local'; commit",
    "begin; set work_mem = '3MB'; insert into {table} values ({n}); rollback",
    "set role twin",
    "reset role",
    "prepare {name} (int) as select $1 + {n}",
    "execute {name} (1)",
    "deallocate {name}",
    "listen {name}",
    "unlisten {name}",
    "insert into {table} values ({n})",
    "select 1 / 0",
    "select repeat('x', {n} * 20000)",
    "copy {table} from stdin",
    "",
    "discard all",
)
PINNING = ("create temp table own ()", "select pg_advisory_lock_shared(1)")


class Ended(Exception):
    """The session has ended; the text is the server's or the proxy's last word."""


class Session:
    def __init__(self, place: str) -> None:
        self.line = pq.PGconn.connect(place.encode())
        assert self.line.status == pq.ConnStatus.OK, self.line.error_message
        self.last_word = ""
        self.line.notice_handler = self.note

    def note(self, result: pq.abc.PGresult) -> None:
        self.last_word += result.error_message.decode()

    def next_result(self) -> "pq.abc.PGresult | None":
        while self.line.is_busy():
            assert select.select([self.line.socket], [], [], 90)[0], "no answer"
            self.line.consume_input()
        return self.line.get_result()

    def answers(self, data: bytes = b"") -> list[object]:
        """Everything up to the end of a statement, without what may differ between two servers."""
        found: list[object] = []
        while (result := self.next_result()) is not None:
            if result.status == pq.ExecStatus.COPY_IN:
                self.line.put_copy_data(data)
                self.line.put_copy_end()
                continue
            state = result.error_field(pq.DiagnosticField.SQLSTATE)
            if state == b"57P01":
                raise Ended(result.error_message.decode())
            columns, rows = range(result.nfields), range(result.ntuples)
            values = [result.get_value(row, at) for row in rows for at in columns]
            found.append((result.status, state, result.command_status, values))
            if result.status == pq.ExecStatus.PIPELINE_SYNC:
                break
        return found

    def do(self, way: str, text: str, value: str) -> list[object]:
        line, sql, values = self.line, text.encode(), [value.encode()]
        try:
            if way == "simple":
                line.send_query(sql)
            elif way == "extended":
                line.send_query_params(sql, None)
            elif way == "parse":
                line.send_prepare(values[0], sql)
            elif way == "bind":
                line.send_query_prepared(sql, values)
            else:
                return self.pipeline(sql)
            return self.answers(values[0] + b"\n")
        except OperationalError as error:
            raise Ended(self.last_word + str(error)) from error

    def pipeline(self, sql: bytes) -> list[object]:
        self.line.enter_pipeline_mode()
        for _ in range(3):
            self.line.send_query_params(sql, None)
            self.line.pipeline_sync()
        found = [self.answers() for _ in range(6)]
        self.line.exit_pipeline_mode()
        return list(found)


def steps(luck: random.Random, table: str) -> list[tuple[str, str, str]]:
    name = luck.choice("ab")
    text = luck.choice(STATEMENTS).format(n=luck.randint(1, 9), name=name, table=table)
    statement = luck.choice(("", "p", "q"))
    if luck.random() < 0.01:
        return [("simple", luck.choice(PINNING), "")]
    return luck.choice(
        (
            [("simple", text, luck.choice(("1", "wrong")))],
            [("extended", text, "1")],
            [("simple", "begin", ""), ("simple", text, "1"), ("simple", "commit", "")],
            [("pipeline", f"insert into {table} values (1)", "")],
            [
                ("parse", "select set_config($1, 'bound', false)", statement),
                ("bind", statement, f"app.{name}"),
            ],
            [("bind", statement or "p", f"app.{name}")],
            [("simple", STATE.format(table=table), "")],
        )
    )


def live(number: int, table: str, luck: random.Random) -> tuple[int, bool]:
    """Returns how often the session was seen to have moved, and whether it has ended."""
    mode = luck.choice(("require", "disable"))
    ours = Session(f"{NODES[number % len(NODES)]} sslmode={mode}")
    twin = Session(TWIN)
    create = f"create table {table} (value int); grant all on {table} to twin"
    plan = [("simple", create, "")]
    processes = set()
    try:
        while not os.path.exists(END):
            for step in plan:
                answer, expected = ours.do(*step), twin.do(*step)
                assert answer == expected, f"{step}: {answer} != {expected}"[:2000]
                time.sleep(luck.choice((0, 0, 0.005, 0.08)))
            if luck.random() < 0.2:
                processes.add(str(ours.do("simple", "select pg_backend_pid()", "")))
            plan = steps(luck, table)
    except Ended as ending:
        twin.do("simple", "rollback", "")
        is_pinned = "b't'" in str(twin.do("simple", PINS, ""))
        assert is_pinned and "can't move" in str(ending), f"{plan}: {ending}"
        return max(0, len(processes) - 1), True
    return max(0, len(processes) - 1), False


def work(number: int) -> tuple[int, int]:
    luck, moved, ended = random.Random(f"{SEED} {number}"), 0, 0
    while not os.path.exists(END):
        moves, has_ended = live(number, f"twin_{number}_{ended}", luck)
        moved, ended = moved + moves, ended + has_ended
    return moved, ended


def main() -> None:
    for place in (TWIN, NODES[0]):
        Session(place).do("simple", "create role twin", "")
    with ThreadPoolExecutor(12) as pool:
        counts = list(pool.map(work, range(12)))
    print("moved", sum(c[0] for c in counts), "ended", sum(c[1] for c in counts))


main()
