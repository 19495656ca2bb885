"""Inserts rows through the driver that is named, and prints the number of each that was acknowledged (DriverTests).

Each driver is a generator that connects, and then commits one row for each number that it is sent.
"""

import asyncio
import itertools
import os
import sys
import time

URL = os.environ["DATABASE_URL"]
NAME = sys.argv[1]
INSERT = "insert into notes values (%s, %s)"


def with_dbapi(connection):
    while True:
        connection.cursor().execute(INSERT, (NAME, (yield)))
        connection.commit()


def with_psycopg2():
    import psycopg2

    return with_dbapi(psycopg2.connect(URL))


def with_psycopg3():
    import psycopg

    return with_dbapi(psycopg.connect(URL))


def with_psycopg2_pool():
    import psycopg2.pool

    pool = psycopg2.pool.SimpleConnectionPool(2, 2, URL)
    while True:
        number = yield
        with pool.getconn() as connection:
            connection.cursor().execute(INSERT, (NAME, number))
        pool.putconn(connection)


def with_psycopg3_pool():
    import psycopg_pool

    with psycopg_pool.ConnectionPool(URL, min_size=2) as pool:
        while True:
            number = yield
            with pool.connection() as connection:
                connection.execute(INSERT, (NAME, number))


def with_sqlalchemy():
    import sqlalchemy

    engine = sqlalchemy.create_engine(URL)
    insert = sqlalchemy.text("insert into notes values (:name, :number)")
    while True:
        number = yield
        with engine.begin() as connection:
            connection.execute(insert, {"name": NAME, "number": number})


def with_django():
    import dj_database_url
    from django.conf import settings
    from django.db import connection

    if not settings.configured:
        settings.configure(DATABASES={"default": dj_database_url.config()})
    connection.close()
    while True:
        number = yield
        with connection.cursor() as cursor:
            cursor.execute(INSERT, (NAME, number))


def with_asyncpg():
    import asyncpg

    run = asyncio.new_event_loop().run_until_complete

    async def connect():
        return await asyncpg.create_pool(URL, min_size=2, max_size=2)

    if "FOLLOWS_ADVICE" in os.environ:
        pool = run(asyncpg.connect(URL, command_timeout=15))
    else:
        pool = run(connect())
    while True:
        run(pool.execute("insert into notes values ($1, $2)", NAME, (yield)))


def main():
    session = None
    for number in itertools.count(1):
        try:
            if session is None:
                session = globals()[f"with_{NAME}"]()
                next(session)
            session.send(number)
            print(number, flush=True)
        except Exception as error:  # noqa: BLE001  # each driver has its own classes
            print(repr(error), file=sys.stderr, flush=True)
            session = None
        time.sleep(0.05)


main()
