"""`serve` answers with the number of notes, and `prune` deletes those older than a year."""

import signal
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from sqlalchemy import URL, create_engine, text

VERSION = 1

password = Path("/run/secrets/db_password").read_text()
engine = create_engine(URL.create("postgresql+pg8000", "postgres", password, "db"), pool_pre_ping=True)


class Count(BaseHTTPRequestHandler):
    def do_GET(self):
        with engine.connect() as connection:
            count = connection.scalar(text("SELECT count(*) FROM notes"))
        body = f"version {VERSION}: {count} notes\n".encode()
        self.send_response(200)
        self.send_header("Content-Length", len(body))
        self.end_headers()
        self.wfile.write(body)


def serve():
    signal.signal(signal.SIGTERM, lambda *_: sys.exit())
    ThreadingHTTPServer(("", 8000), Count).serve_forever()


def prune():
    with engine.begin() as connection:
        deleted = connection.execute(text("DELETE FROM notes WHERE written < current_date - 365"))
    print(f"deleted {deleted.rowcount} notes")


if __name__ == "__main__":
    {"serve": serve, "prune": prune}[sys.argv[1]]()
