"""`ledger_writer.py HOST SECONDS` commits an entry in each interval, and reconnects if that fails.

It prints the number of each acknowledged entry, the milliseconds since its own start, and the
nanoseconds since 1970. It ends when its input is closed. Several hosts, with commas between them,
are tried in turn. Further arguments are a command that replaces `/ledger session`.
"""

import contextlib
import itertools
import os
import random
import select
import socket
import subprocess
import sys
import threading
import time

# A short timeout keeps the measured downtime close to the real one.
CONNECT_TIMEOUT_S = 0.2
CONNECT_PAUSE_S = 0.05

HOSTS = sys.argv[1].split(",")
INTERVAL_S = float(sys.argv[2])
CLIENT = sys.argv[3:]
# A partition hides the end of a TCP session. Any other session that hangs is a fault to be seen.
REPLY_TIMEOUT_S = None if CLIENT else 10
STARTED = time.monotonic()
# The entries of an earlier writer have lower numbers.
NUMBERS = itertools.count(time.time_ns() // 1000)


def query(session: subprocess.Popen[bytes], statement: str) -> int:
    assert session.stdin and session.stdout
    session.stdin.write(f"{statement};\n".encode())
    if not select.select([session.stdout], [], [], REPLY_TIMEOUT_S)[0]:
        raise TimeoutError
    return int(session.stdout.readline())


def write(session: subprocess.Popen[bytes]) -> None:
    accounts = query(session, "SELECT max(id) FROM accounts")
    due = time.monotonic()
    for number in NUMBERS:
        entry = f"{number}, {random.randint(1, accounts)}"
        assert query(session, f"INSERT INTO entries VALUES ({entry}) RETURNING n") == number
        print(number, round((time.monotonic() - STARTED) * 1000), time.time_ns(), flush=True)
        due += INTERVAL_S
        time.sleep(max(0, due - time.monotonic()))


def connect_and_write(host: str) -> None:
    if not CLIENT:
        socket.create_connection((host, int(os.environ["PORT"])), CONNECT_TIMEOUT_S).close()
    client = CLIENT or ["/ledger", "session"]
    pipe = subprocess.PIPE
    with subprocess.Popen([*client, host], 0, stdin=pipe, stdout=pipe) as session:
        try:
            write(session)
        finally:
            session.kill()


def exit_with_input() -> None:
    sys.stdin.read()
    os._exit(0)


threading.Thread(target=exit_with_input, daemon=True).start()
for server in itertools.cycle(HOSTS):
    with contextlib.suppress(OSError, ValueError):
        connect_and_write(server)
    time.sleep(CONNECT_PAUSE_S)
