"""The sample application. Each request to `web` stores an order, and `worker` takes them.

Usage: orders.py web|worker. Both wait for the database, because Swarm ignores `depends_on`.
"""

import os
import signal
import sys
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from queue import SimpleQueue

from pg8000.native import Connection, Error  # type: ignore[import-not-found]

POOL: SimpleQueue[Connection] = SimpleQueue()
POOL_SIZE = 4


def connect() -> Connection:
    password = Path("/run/secrets/db_password").read_text()
    while True:
        try:
            return Connection("postgres", host="db", password=password, timeout=5)
        except (Error, OSError):
            time.sleep(0.1)


class Orders(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        connection = POOL.get()
        try:
            [[order]] = connection.run("INSERT INTO orders DEFAULT VALUES RETURNING id")
        finally:
            POOL.put(connection)
        body = f"VERSION={os.environ['PROBE_VERSION']}\norder {order}\n".encode()
        self.send_response_only(200)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)


class Server(ThreadingHTTPServer):
    request_queue_size = 128


def serve() -> None:
    for _ in range(POOL_SIZE):
        POOL.put(connect())
    Server(("", 8000), Orders).serve_forever()


def work() -> None:
    connection = connect()
    while True:
        connection.run("DELETE FROM orders")
        time.sleep(0.1)


signal.signal(signal.SIGTERM, lambda *_: sys.exit())
{"web": serve, "worker": work}[sys.argv[1]]()
