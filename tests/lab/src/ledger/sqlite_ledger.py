"""The ledger in SQLite, behind a server for lines of SQL. `ledger.rs` describes the verbs."""

import os
import signal
import socket
import socketserver
import sqlite3
import sys
from pathlib import Path

FILE = Path("/data/db/ledger.db")
PORT = int(os.environ["PORT"])
SCHEMA = """
PRAGMA journal_mode = wal;
CREATE TABLE IF NOT EXISTS accounts (id INTEGER PRIMARY KEY, balance INTEGER, filler BLOB);
CREATE TABLE IF NOT EXISTS entries (n INTEGER PRIMARY KEY, account INTEGER);
CREATE TRIGGER IF NOT EXISTS book AFTER INSERT ON entries BEGIN
    UPDATE accounts SET balance = balance + 1 WHERE id = NEW.account;
END;
"""


class Session(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        database = sqlite3.connect(FILE, isolation_level=None)
        for statement in self.rfile:
            # The statement has committed once its last row is fetched.
            rows = database.execute(statement.decode()).fetchall()
            self.wfile.write("".join(f"{row[0]}\n" for row in rows).encode() + b"\n")


def serve() -> None:
    # No connection is closed, so the last commits are only in the file `-wal`.
    signal.signal(signal.SIGTERM, lambda *_: os._exit(0))
    FILE.parent.mkdir(exist_ok=True)
    sqlite3.connect(FILE).executescript(SCHEMA)
    socketserver.ThreadingTCPServer.allow_reuse_address = True
    socketserver.ThreadingTCPServer(("", PORT), Session).serve_forever()


def session(host: str) -> None:
    server = socket.create_connection((host, PORT)).makefile("rw")
    for statement in sys.stdin:
        server.write(statement)
        server.flush()
        while (row := server.readline()) != "\n":
            if not row:
                sys.exit("the server has closed the connection")
            print(row, end="", flush=True)


def fill(accounts: int) -> None:
    database = sqlite3.connect(FILE)
    rows = ((account + 1, os.urandom(256) + b" " * 720) for account in range(accounts))
    database.executemany("INSERT INTO accounts VALUES (?, 0, ?)", rows)
    database.commit()
    database.execute("PRAGMA wal_checkpoint(TRUNCATE)")


def check() -> None:
    problems = sqlite3.connect(FILE).execute("PRAGMA integrity_check").fetchall()
    assert problems == [("ok",)], problems


match sys.argv[1:]:
    case ["serve", _]:
        serve()
    case ["session", host]:
        session(host)
    case ["fill", accounts]:
        fill(int(accounts))
    case ["check"]:
        check()
    case unknown:
        sys.exit(f"no such verb: {unknown}")
