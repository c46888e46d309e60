"""`ledger_site.py HOST [DIRECTORY]` serves `POST /NUMBER` on port 8000, and commits that entry.

With a directory, every 50th entry has an upload there, which is stored before its row.

Like most applications, it has a pool of connections and sets no timeout. It replaces a connection
only after that has failed.
"""

import contextlib
import os
import random
import subprocess
import sys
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


def insert(session: Session, number: int) -> bool:
    assert session.stdin and session.stdout
    entry = f"{number}, {random.randint(1, ACCOUNTS)}"
    with contextlib.suppress(BrokenPipeError):
        session.stdin.write(f"INSERT INTO entries VALUES ({entry}) RETURNING n;\n".encode())
    return bool(session.stdout.readline() == f"{number}\n".encode())


def upload(path: Path) -> None:
    with path.open("w") as file:
        file.write(path.name)
        file.flush()
        os.fsync(file.fileno())


def commit(number: int) -> bool:
    if sys.argv[2:] and number % UPLOAD_EVERY == 0:
        upload(Path(sys.argv[2], str(number)))
    session = POOL.get() or connect()
    if insert(session, number):
        POOL.put(session)
        return True
    with session:
        session.kill()
    POOL.put(None)
    return False


class Site(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        self.send_response_only(200 if commit(int(self.path[1:])) else 500)
        self.send_header("Content-Length", "0")
        self.end_headers()


for _ in range(POOL_SIZE):
    POOL.put(None)
ThreadingHTTPServer(("", 8000), Site).serve_forever()
