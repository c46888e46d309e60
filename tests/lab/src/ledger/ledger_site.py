"""`ledger_site.py HOST [DIRECTORY]` serves `POST /NUMBER` on port 8000, and commits that entry.

`GET /` only queries the database.

With a directory, every 50th entry has an upload there, which is stored before its row.

Like most applications, it has a pool of connections and sets no timeout. It replaces a connection
only after that has failed, unless the variable `TESTS_CONNECTIONS` makes it test each one first.
"""

import contextlib
import os
import random
import subprocess
import sys
from collections.abc import Callable
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from queue import SimpleQueue

POOL_SIZE = 4
# The smallest ledger has this many.
ACCOUNTS = 1000
UPLOAD_EVERY = 50

Session = subprocess.Popen[bytes]
POOL: SimpleQueue[Session | None] = SimpleQueue()


def connect() -> Session:
    pipe = subprocess.PIPE
    return subprocess.Popen(["/ledger", "session", sys.argv[1]], 0, stdin=pipe, stdout=pipe)


def answers(session: Session, statement: str, expected: int) -> bool:
    assert session.stdin and session.stdout
    with contextlib.suppress(BrokenPipeError):
        session.stdin.write(f"{statement};\n".encode())
    return bool(session.stdout.readline() == f"{expected}\n".encode())


def is_alive(session: Session) -> bool:
    return answers(session, "SELECT 1", 1)


def close(session: Session) -> None:
    with session:
        session.kill()


def take_session() -> Session:
    session = POOL.get()
    if session and "TESTS_CONNECTIONS" in os.environ and not is_alive(session):
        close(session)
        return connect()
    return session or connect()


def insert(session: Session, number: int) -> bool:
    entry = f"{number}, {random.randint(1, ACCOUNTS)}"
    return answers(session, f"INSERT INTO entries VALUES ({entry}) RETURNING n", number)


def upload(path: Path) -> None:
    with path.open("w") as file:
        file.write(path.name)
        file.flush()
        os.fsync(file.fileno())


def commit(number: int) -> bool:
    if sys.argv[2:] and number % UPLOAD_EVERY == 0:
        upload(Path(sys.argv[2], str(number)))
    return with_session(lambda session: insert(session, number))


def with_session(work: Callable[[Session], bool]) -> bool:
    session = take_session()
    if work(session):
        POOL.put(session)
        return True
    close(session)
    POOL.put(None)
    return False


class Site(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_GET(self) -> None:
        self.respond(with_session(is_alive))

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.respond(commit(int(self.path[1:])))

    def respond(self, has_succeeded: bool) -> None:
        self.send_response_only(200 if has_succeeded else 500)
        self.send_header("Content-Length", "0")
        self.end_headers()


class Server(ThreadingHTTPServer):
    # The requests of a request hold arrive at once.
    request_queue_size = 1024


for _ in range(POOL_SIZE):
    POOL.put(None)
Server(("", 8000), Site).serve_forever()
