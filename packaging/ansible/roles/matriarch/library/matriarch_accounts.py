"""An Ansible module that creates and updates the users and databases of a Matriarch cluster."""

from __future__ import annotations

import base64
import hashlib
import hmac
import json
import os
import re
import secrets
import stringprep
import subprocess
import unicodedata
from collections.abc import Callable, Iterator
from typing import Any

from ansible.module_utils.basic import AnsibleModule

DOCUMENTATION = """
module: matriarch_accounts
short_description: Create and update the users and databases of a Matriarch cluster
description:
  - The module runs as root on any data node, and never drops anything.
  - The task must have no_log, because the arguments contain passwords and the result contains their hashes.
options:
  users:
    description: The checked value of matriarch_users.
    type: list
    required: true
  databases:
    description: The checked value of matriarch_databases.
    type: list
    required: true
"""

RETURN = """
changes:
  description: One line for each change. The lines contain no passwords.
  type: list
  returned: always
userlist:
  description: The content of PgBouncer's auth_file for the given users.
  type: str
  returned: success
"""

# These settings override those of the role that psql logs in as. A change must survive a failover, and
# PgBouncer needs SCRAM hashes.
SESSION = (
    "set search_path = pg_catalog; set synchronous_commit = on; set lock_timeout = '10s'; "
    "set statement_timeout = 0; set password_encryption = 'scram-sha-256'"
)

# An entry of matriarch_users or matriarch_databases, or a row of pg_authid.
Record = dict[str, Any]
# A description, a function that makes the change, and the arguments of that function.
Change = tuple[str, Callable[..., str], tuple[object, ...]]


class CommandError(Exception):
    """A `matriarch` command failed."""


def matriarch(arguments: list[str], stdin: str = "") -> str:
    """Runs `matriarch` and returns its output. A password may be in `stdin`, but never in `arguments`."""
    environment = {
        key: value for key, value in os.environ.items() if not key.startswith("PG")
    }
    # Matriarch's own commands also send names without an encoding conversion.
    environment["PGCLIENTENCODING"] = "SQL_ASCII"
    done = subprocess.run(
        [word.encode() for word in ["matriarch", *arguments]],
        input=stdin.encode(),
        capture_output=True,
        env=environment,
        cwd="/",
        # Without a terminal, psql reads a new password from its standard input.
        start_new_session=True,
        check=False,
    )
    if done.returncode != 0:
        raise CommandError(
            (done.stderr or done.stdout).decode(errors="replace").strip()
        )
    return done.stdout.decode(errors="replace")


def psql(command: str, stdin: str = "") -> str:
    """Runs one psql command on the primary, for the work that Matriarch has no command for."""
    options = ["-XqAtw", "-v", "ON_ERROR_STOP=1", "-c", SESSION, "-c", command]
    return matriarch(["connect", "--", *options], stdin)


def quoted(name: str) -> str:
    """Quotes a name for SQL, for psql's backslash commands and for PgBouncer's auth_file."""
    return '"' + name.replace('"', '""') + '"'


def read_roles() -> dict[str, Record]:
    """Returns the rows of pg_authid by role name. `matriarch user list` does not show password hashes."""
    rows = psql(
        "select json_agg(r) from (select rolname, rolsuper, rolpassword from pg_authid) r"
    )
    return {row["rolname"]: row for row in json.loads(rows)}


def has_password(role: Record, password: str) -> bool:
    """Returns whether the role's stored password is a SCRAM hash of `password` (RFC 5802)."""
    match = re.fullmatch(
        r"SCRAM-SHA-256\$(\d+):([^$]+)\$([^:]+):.+", role["rolpassword"] or ""
    )
    if not match:
        return False
    iterations, salt, stored_key = (
        int(match[1]),
        base64.b64decode(match[2]),
        base64.b64decode(match[3]),
    )
    # PostgreSQL hashes the normalized password (SASLprep), or the original if it cannot be normalized.
    spaced = (" " if stringprep.in_table_c12(c) else c for c in password)
    normalized = unicodedata.normalize(
        "NFKC", "".join(c for c in spaced if not stringprep.in_table_b1(c))
    )
    for candidate in {password, normalized}:
        salted = hashlib.pbkdf2_hmac("sha256", candidate.encode(), salt, iterations)
        if (
            hashlib.sha256(hmac.digest(salted, b"Client Key", "sha256")).digest()
            == stored_key
        ):
            return True
    return False


def set_password(name: str, password: str) -> str:
    """Sets exactly this password. psql sends only its hash, so it cannot appear in the server's log."""
    return psql(f"\\password {quoted(name)}", (password + "\n") * 2)


def create_user(name: str, password: str, is_superuser: bool) -> str:
    """Creates the user with a random password first, because --password-file ignores surrounding spaces."""
    flags = ["--json", "--password-file", "-"]
    if is_superuser:
        flags.append("--superuser")
    matriarch(["user", "create", *flags, "--", name], secrets.token_hex() + "\n")
    return set_password(name, password)


def user_changes(user: Record, role: Record | None) -> Iterator[Change]:
    """Yields the changes that make `role` match `user`. `role` is None if the user does not exist."""
    name, password, is_superuser = (
        user["name"],
        user["password"],
        user.get("superuser", False),
    )
    if role is None:
        yield f"create the user {name}", create_user, (name, password, is_superuser)
        return
    if not has_password(role, password):
        yield f"change the password of {name}", set_password, (name, password)
    if role["rolsuper"] != is_superuser:
        attribute = "superuser" if is_superuser else "nosuperuser"
        yield (
            f"set {attribute} for {name}",
            psql,
            (f"alter role {quoted(name)} {attribute}",),
        )


def database_changes(database: Record, owners: dict[str, str]) -> Iterator[Change]:
    """Yields the changes for one database, like `user_changes`. `owners` has the present owner by name."""
    name, owner = database["name"], database.get("owner")
    if name not in owners:
        flags = ["--json"] + ([f"--owner={owner}"] if owner else [])
        yield (
            f"create the database {name}",
            matriarch,
            (["database", "create", *flags, "--", name],),
        )
    elif owner and owners[name] != owner:
        statement = f"alter database {quoted(name)} owner to {quoted(owner)}"
        yield f"change the owner of the database {name} to {owner}", psql, (statement,)


def userlist(users: list[Record], roles: dict[str, Record]) -> str:
    """Returns PgBouncer's auth_file. PgBouncer can log in to Postgres only with the server's own hash."""
    lines = []
    for user in sorted(users, key=lambda user: user["name"]):
        role = roles.get(user["name"])
        # In check mode a new password has no hash yet. The empty value makes the file count as changed.
        secret = (
            role["rolpassword"] if role and has_password(role, user["password"]) else ""
        )
        # PgBouncer ignores the rest of a line. The remark changes the file together with the attribute, so
        # that the role renews the pooled connections on every node, even on one that missed an earlier run.
        remark = " superuser" if user.get("superuser", False) else ""
        lines.append(f"{quoted(user['name'])} {quoted(secret)}{remark}\n")
    return "".join(lines)


def main() -> None:
    entries = {"type": "list", "required": True}
    module = AnsibleModule(
        {"users": entries, "databases": entries}, supports_check_mode=True
    )
    users, databases = module.params["users"], module.params["databases"]
    changes: list[str] = []
    step = "read the users and databases"
    try:
        roles = read_roles()
        owners = {
            row["name"]: row["owner"]
            for row in json.loads(matriarch(["database", "list", "--json"]))
        }
        plan = [
            change
            for user in users
            for change in user_changes(user, roles.get(user["name"]))
        ]
        plan += [
            change
            for database in databases
            for change in database_changes(database, owners)
        ]
        for step, function, arguments in plan:
            if not module.check_mode:
                function(*arguments)
            changes.append(step)
        if changes and not module.check_mode:
            step = "read the users again"
            roles = read_roles()
    except CommandError as error:
        module.fail_json(
            msg=f"Could not {step}: {error}", changed=bool(changes), changes=changes
        )
    module.exit_json(
        changed=bool(changes), changes=changes, userlist=userlist(users, roles)
    )


if __name__ == "__main__":
    main()
