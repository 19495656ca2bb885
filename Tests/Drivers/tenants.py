"""Gives sessions a tenant in many ways, and looks at them after a switchover (SessionTenantTests).

tenants.py DIRECTORY PLACE: twice it writes `ready N` there and waits for `done N`. First the proxy is replaced, and
then the primary. No code in the database names `own.tenant`, so the proxy must learn that from the session.
"""

import sys
import time
from pathlib import Path

import psycopg

DIRECTORY, PLACE = sys.argv[1:]
SCHEMA = """
create table orders as select unnest('{a,b}'::text[]) as tenant;
create view mine as select * from orders where tenant = coalesce(current_setting('app.tenant', true), tenant);
create table stamped (tenant text default current_setting('stamp.tenant', true));
create function is_mine(tenant text, own text default current_setting('policy.tenant', true)) returns bool
    return tenant = coalesce(own, tenant);
create table guarded as table orders;
alter table guarded enable row level security;
create policy own on guarded using (is_mine(tenant));
create function put(k text, v text) returns text language sql as 'select set_config(k, v, false)';
create function forgotten(k text) returns text return set_config(k, 'a', false);
create function put_local(k text) returns text return set_config(k, 'a', true);
create function fixed() returns void language plpgsql as $$ begin set /* ü€ */ fixed.tenant = 'a'; end $$;
create function nested() returns text language plpgsql as $$ begin return put('own.tenant', 'a'); end $$;
create function defaulted(x text default nested()) returns text return x;
create function renamed(text, text, bool) returns text language internal as 'set_config_by_name';
create function seeded(float8) returns void language internal as 'setseed';
create language other handler plpgsql_call_handler;
create function alien() returns void language other as 'begin end';
create procedure enter(k text) language plpgsql as $$ begin execute format('set own.%I = a', k); end $$;
create procedure run(code text) language plpgsql as $$ begin execute code; end $$;
create function fire() returns trigger language plpgsql as $$ begin perform nested(); return new; end $$;
create table accounts (id int primary key);
create table logins (id int references accounts on update cascade) partition by list (id);
create table all_logins partition of logins default;
insert into accounts values (1);
insert into logins values (1);
create trigger fire before insert or update on all_logins for each row execute function fire();
create view entering as select nested();
create view outermost as table entering;
create table filled (x text default nested());
create domain checked as text check (set_config(value, 'a', false) is not null);
create table typed (x checked);
create table policed as select 1 as x;
alter table policed enable row level security;
create policy own on policed using (nested() = 'a');
create function counted(who text) returns void language plpgsql as $$
    declare code text := 'select count(*) from orders';
    begin code := code || ' where tenant = ' || quote_literal(who); execute code; end $$;
grant all on all tables in schema public to app;
"""
# Each of these functions puts together a statement that sets `part.tenant`.
PIECES = {
    "by_if": """declare s text := 'set part.'; begin
        if false then s := s || 'user_id'; else s := s || 'tenant'; end if; execute s || ' = a'; end""",
    "by_case": """declare s text := 'set part.'; begin
        case 1 when 2 then s := s || 'user_id'; else s := s || 'tenant'; end case;
        execute s || ' = a'; end""",
    "by_loop": """declare s text := 'set part.te'; begin
        for i in 1..2 loop s := s || 'n'; exit when i = 2; s := s || 'a'; end loop;
        execute s || 't = a'; end""",
    "by_handler": """declare s text := 'set part.tenant'; begin perform 1 / 0; s := s || '_id';
        exception when others then execute s || ' = a'; end""",
    "by_label": """<<top>> declare s text := 'set part.ten'; begin
        top.s := s || 'ant'; execute s || ' = a'; end""",
    "by_array": """declare p text[] := array['; set part', '.tenant = a']; begin
        execute 'select from orders' || array_to_string(p, ''); end""",
    "by_second": """declare s text := 'select from orders'; t text := '; set part'; begin
        t := t || '.tenant = a'; execute s || t; end""",
}
SCHEMA += "".join(
    f"create function {name}() returns void language plpgsql as $$ {body} $$;"
    for name, body in PIECES.items()
)
STATE = """with stamp as (insert into stamped default values returning tenant)
    select (select count(*) from mine), (select count(*) from guarded), (table stamp),
        current_setting(lower('ROLE.tenant'), true),
        current_setting(lower('OWN.tenant'), true), current_setting(lower('FIXED.tenant'), true)"""
PAIRS = "select set_config(key, value, %s) from json_each_text(%s)"
MOVING = [
    "select 'set_config(k, v, false)', 'put' /* nested() */; update orders set tenant = tenant",
    "set /* request 7 */ app.tenant='a'",
    "set -- request 7\n own /* /* a */ b */ . tenant='a'",
    "select set_config(cast('app.tenant' as text), 'a', false)",
    "select set_config(('own' || '.tenant')::varchar, 'a', false)",
    ("select set_config('own.' || %s::text, 'a', %s)", ("tenant", False)),
    "do $$ begin execute format('set own.tenant = %L', 'a'); end $$",
    "select fixed()",
    "set client_encoding = latin1; select fixed(), counted('a')",
    "select put_local('other.tenant')",
    (PAIRS, (True, '{"other.tenant": "a"}')),
    *(f"select forgotten('{prefix}.tenant')" for prefix in ("app", "stamp", "policy")),
    *(f"set matriarch.keep_session = '{word}'" for word in ("ON", "t", "ye", "1")),
    "set matriarch.keep_session = off; reset matriarch.keep_session",
]
ENDING = {
    "name is computed": [
        (
            "select set_config(key, value, false) from json_each_text(%s)",
            ('{"app.tenant": "a"}',),
        ),
        (PAIRS, (False, '{"own.tenant": "a"}')),
        "select put('app.tenant', 'a')",
        'select public."nested"()',
        "select defaulted()",
        *(f"select {name}()" for name in PIECES),
        "select renamed('own.tenant', 'a', false)",
        "call enter('tenant')",
        "call run('set ' || 'own' || '.tenant = a')",
        "do $$ begin perform nested(); end $$",
        "do $$ begin execute format('table %I', 'outermost'); end $$",
        "insert into logins values (1)",
        "update accounts set id = 2",
        "table outermost",
        "table policed",
        "insert into filled default values",
        "insert into typed values ('own.tenant')",
    ],
    "random seed": [
        "select setseed(0.5)",
        "set seed = 0.5",
        "select seeded(0.5)",
        "select alien()",
    ],
    "keep_session": [
        f"set matriarch.keep_session = '{word}'"
        for word in ("f", "N", "of", "fal", "maybe")
    ],
}


def let_happen(step: int) -> None:
    Path(DIRECTORY, f"ready {step}").touch()
    while not Path(DIRECTORY, f"done {step}").exists():
        time.sleep(0.05)


def administer(text: str, database: str = "postgres") -> None:
    with psycopg.connect(
        PLACE, dbname=database, client_encoding="utf8", autocommit=True
    ) as session:
        session.execute(text)


def begin(setup: "str | tuple", database: str = "postgres") -> psycopg.Connection:
    session = psycopg.connect(
        PLACE, dbname=database, user="app", password="secret", autocommit=True
    )
    session.execute(*((setup,) if isinstance(setup, str) else setup))
    return session


def state(session: psycopg.Connection) -> str:
    words = []
    session.add_notice_handler(lambda notice: words.append(notice.message_primary))
    try:
        return str(session.execute(STATE).fetchall())
    except psycopg.Error as error:
        return f"ended: {words} {error}"


def main() -> None:
    databases = ("postgres", "no_policies")
    administer("create database no_policies")
    administer(SCHEMA)
    administer(
        SCHEMA + "drop policy own on guarded; drop policy own on policed", "no_policies"
    )
    moving = [
        ((name, setup), begin(setup, name)) for name in databases for setup in MOVING
    ]
    cases = [
        (setup, begin(setup), reason)
        for reason, setups in ENDING.items()
        for setup in setups
    ]
    # Now only the view, the default and the policy's function tell of what it has set.
    for name in databases:
        administer("drop function forgotten", name)
    administer("create role lodger login password 'secret' in role app")
    administer("alter role lodger set role.tenant = 'a'")
    moving.append(
        (
            "lodger",
            psycopg.connect(PLACE, user="lodger", password="secret", autocommit=True),
        )
    )
    administer("alter role lodger set role.tenant = 'b'")
    prepared = begin("select")
    prepared.pgconn.prepare(b"early", b"select set_config('own.' || $1, 'a', $2)")
    let_happen(0)
    assert prepared.pgconn.exec_prepared(b"early", [b"tenant", b"f"]).ntuples == 1
    cases += [
        (setup, session, state(session))
        for setup, session in [*moving, ("prepared", prepared)]
    ]
    let_happen(1)
    outcomes = [(setup, state(session), expected) for setup, session, expected in cases]
    wrong = [
        f"{setup}: {found}, not {wanted}"
        for setup, found, wanted in outcomes
        if wanted not in found
    ]
    assert not wrong, "\n".join(wrong)


main()
