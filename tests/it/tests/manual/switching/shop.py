"""The application of the pages on moving. It acknowledges a number once it is stored.

Usage: shop.py web|media. `PUT /…/N` stores a number, as a row or as a file. `GET` lists them all,
except that `GET /settings` returns the mounted config.
"""

import signal
import sys
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from pg8000.native import Connection  # type: ignore[import-not-found]

HAS_ROWS = sys.argv[1] == "web"
UPLOADS = Path("/uploads")


def query(statement: str) -> list[list[int]]:
    password = Path("/run/secrets/db_password").read_text()
    with Connection("postgres", host="db", password=password, timeout=5) as connection:
        return connection.run(statement) or []


class Numbers(BaseHTTPRequestHandler):
    def do_PUT(self) -> None:
        number = int(self.path.rpartition("/")[2])
        if HAS_ROWS:
            query(f"CREATE TABLE IF NOT EXISTS orders (n int); INSERT INTO orders SELECT {number}")
        else:
            (UPLOADS / str(number)).write_text(f"{number}\n")
        self.respond("")

    def do_GET(self) -> None:
        if self.path == "/settings":
            self.respond(Path("/etc/shop.conf").read_text())
        elif HAS_ROWS:
            self.respond("".join(f"{number}\n" for [number] in query("TABLE orders")))
        else:
            self.respond("".join(file.read_text() for file in UPLOADS.iterdir()))

    def respond(self, body: str) -> None:
        self.send_response(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body.encode())


signal.signal(signal.SIGTERM, lambda *_: sys.exit())
ThreadingHTTPServer(("", 8000), Numbers).serve_forever()
