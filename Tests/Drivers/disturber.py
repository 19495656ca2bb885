"""Disturbs a port at a steady rate, for `make bench PART=neighbours`.

disturber.py KIND RATE ADDRESS PORT FILE: KIND is `cancels` or `handshakes`, and RATE is their number
per second. The program creates FILE when it has begun. When FILE is removed, the program prints the rate
that it has achieved and exits.
"""

import socket
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from cancels import Session, connect, query, shake_hands

# The clients take turns, so one slow answer does not lower the rate.
CLIENTS = 10


def open_line(address: str, port: int) -> socket.socket:
    line = connect(address, True, port)
    line.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
    return line


def canceller(address: str, port: int) -> Callable[[], None]:
    """Starts a statement, and returns a function that cancels the statement and starts the next one."""
    session, statement = Session(address, True, port), query("select pg_sleep(10)")
    session.line.sendall(statement)

    def cancel() -> None:
        with open_line(address, port) as line:
            session.cancel(line, True)
        outcome = session.outcome()
        assert outcome == "57014", f"the outcome of a cancelled statement is {outcome}"
        session.line.sendall(statement)

    return cancel


def greeter(address: str, port: int) -> Callable[[], None]:
    """Returns a function that completes a TLS handshake and then closes the socket."""
    return lambda: shake_hands(open_line(address, port), True).close()


def main(kind: str, rate: str, address: str, port: str, file: str) -> None:
    make = {"cancels": canceller, "handshakes": greeter}[kind]
    clients = [make(address, int(port)) for _ in range(CLIENTS)]
    interval, running = 1 / int(rate), Path(file)
    # The delay gives the last client's first statement time to start.
    time.sleep(0.1)
    start = time.monotonic()

    def repeat(place: int) -> list[float]:
        """Takes one client's turns, and returns the time at which each turn ended."""
        ends: list[float] = []
        while True:
            due = start + (len(ends) * CLIENTS + place) * interval
            time.sleep(max(0, due - time.monotonic()))
            if not running.exists():
                return ends
            clients[place]()
            ends.append(time.monotonic())

    running.touch()
    with ThreadPoolExecutor(CLIENTS) as pool:
        ends = [end for own in pool.map(repeat, range(CLIENTS)) for end in own]
    print(len(ends) / (max(ends) - start + interval))


if __name__ == "__main__":
    main(*sys.argv[1:])
