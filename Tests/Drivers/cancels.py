"""Cancels and abandons statements that the proxies hold (SessionCancelTests).

cancels.py DIRECTORY SCENE ADDRESS...: it writes `open` there when its sessions are open, waits for `held`, and
writes `sent` when every cancel is on its way. It speaks the protocol itself, since libpq cancels inside TLS only
from version 17 on. In the scene `drain` a statement may reach the old primary, so its session may end.
"""

import base64
import hashlib
import hmac
import itertools
import socket
import ssl
import struct
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

CONTEXT = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
CONTEXT.check_hostname, CONTEXT.verify_mode = False, ssl.CERT_NONE


def connect(address: str, tls: bool, port: int = 5432) -> socket.socket:
    line = socket.create_connection((address, port), timeout=120)
    if tls:
        line.sendall(struct.pack("!II", 8, 80877103))
    return line


def shake_hands(line: socket.socket, tls: bool) -> socket.socket:
    if not tls:
        return line
    assert line.recv(1) == b"S"
    return CONTEXT.wrap_socket(line)


def frame(kind: bytes, body: bytes = b"") -> bytes:
    return kind + struct.pack("!I", len(body) + 4) + body


def query(text: str) -> bytes:
    return frame(b"Q", text.encode() + b"\0")


class Session:
    def __init__(self, address: str, tls: bool, port: int = 5432) -> None:
        self.line, self.key = shake_hands(connect(address, tls, port), tls), b""
        self.input = self.line.makefile("rb")
        self.line.sendall(frame(b"", b"\0\3\0\0user\0app\0database\0postgres\0\0"))
        self.read()
        self.line.sendall(frame(b"p", b"SCRAM-SHA-256\0\0\0\0\x09n,,n=,r=x"))
        challenge = self.read()[1][4:]
        nonce, salt, rounds = (part[2:] for part in challenge.split(b","))
        salted = hashlib.pbkdf2_hmac(
            "sha256", b"secret", base64.b64decode(salt), int(rounds)
        )
        key, final = hmac.digest(salted, b"Client Key", "sha256"), b"c=biws,r=" + nonce
        mask = hmac.digest(
            hashlib.sha256(key).digest(),
            b",".join((b"n=,r=x", challenge, final)),
            "sha256",
        )
        proof = bytes(one ^ other for one, other in zip(key, mask, strict=True))
        self.line.sendall(frame(b"p", final + b",p=" + base64.b64encode(proof)))
        assert self.outcome() == "done"

    def read(self) -> tuple[bytes, bytes]:
        head = self.input.read(5)
        return head[:1], head and self.input.read(int.from_bytes(head[1:], "big") - 4)

    def outcome(self) -> str:
        state = "done"
        while True:
            kind, body = self.read()
            if kind == b"K":
                self.key = body
            elif kind == b"E":
                state = body.split(b"\0C")[1][:5].decode()
            elif kind in (b"Z", b""):
                return state if kind else "ended"

    def cancel(self, line: socket.socket, tls: bool) -> None:
        line = shake_hands(line, tls)
        line.sendall(frame(b"", struct.pack("!I", 80877102) + self.key))
        assert line.recv(1) == b""


def statement(name: str, form: str) -> bytes:
    text = f"insert into notes (text) select '{name}' from pg_sleep({15 if SCENE == 'drain' else 0})"
    batch = (
        frame(b"P", b"\0" + text.encode() + bytes(3))
        + frame(b"B", bytes(8))
        + frame(b"E", bytes(5))
    )
    return {
        "simple": query(text),
        "extended": batch + frame(b"S"),
        "flushed": batch + frame(b"H"),
        "pipeline": (batch + frame(b"S")) * 2,
        "terminated": query(text) + frame(b"X"),
        "long": query(text + " " * 1_200_000),
    }[form]


def main() -> None:
    home, is_drain = ADDRESSES[0], SCENE == "drain"
    forms = ["simple"] if is_drain else ["simple", "extended", "flushed", "pipeline"]
    ways = itertools.product(forms, ("plain", "cancel in clear", "tls"), ADDRESSES)
    cancelled = {way: Session(home, way[1] != "plain") for way in ways}
    closes = itertools.product(
        [] if is_drain else ["simple", "terminated", "long"], (False, True)
    )
    closed = {way: Session(home, way[1]) for way in closes}
    patient = Session(home, True)
    Path(DIRECTORY, "open").touch()
    while not Path(DIRECTORY, "held").exists():
        time.sleep(0.01)
    patient.line.sendall(query("insert into notes (text) values ('wanted')"))
    for (form, tls), session in closed.items():
        session.line.sendall(statement(f"closed {form} {tls}", form))
        session.input.close()
        session.line.close()
    with ThreadPoolExecutor(len(cancelled)) as pool:
        waiting = []
        for way, session in cancelled.items():
            session.line.sendall(statement(" ".join(way), way[0]))
            if way[1] == "tls":
                waiting.append(pool.submit(session.cancel, connect(way[2], True), True))
            else:
                session.cancel(connect(way[2], False), False)
        Path(DIRECTORY, "sent").touch()
        for cancel in waiting:
            cancel.result()
    for way, session in cancelled.items():
        if way[0] == "flushed":
            session.line.sendall(statement("behind the cancel", "extended"))
        outcome = session.outcome()
        if outcome == "ended" and (is_drain or way[0] == "pipeline"):
            continue
        assert outcome == "57014", f"{way}: {outcome}"
        session.line.sendall(query("select"))
        assert session.outcome() == "done", way
    assert patient.outcome() == "done"


if __name__ == "__main__":
    DIRECTORY, SCENE, *ADDRESSES = sys.argv[1:]
    main()
