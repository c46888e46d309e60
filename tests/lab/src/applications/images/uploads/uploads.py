"""`uploads.py VERB` is a site that writes to its volumes as Nextcloud and Immich do.

- `serve` answers on port 8080. It keeps an upload as a file in /data and a row in PostgreSQL, and
  queues a job in Redis. If DATABASE is the address of a MongoDB, an upload is only a document.
- `work` makes the previews, and appends 50 lines a second to a log of at least LOG_MEGABYTES.
- `install` creates the table, and FILES files that never change.
- `check` compares those files and the log with what was written.
"""

import hashlib
import json
import os
import signal
import socket
import sys
import threading
import time
from collections.abc import Iterator
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any

import psycopg2
import pymongo

DATABASE = os.environ["DATABASE"]
FILES = int(os.environ.get("FILES", "0"))
LOG_MEGABYTES = int(os.environ.get("LOG_MEGABYTES", "0"))

DATA = Path("/data")
LOG = DATA / "site.log"
LINE_BYTES = 200
LINES_PER_SECOND = 50
FOLDERS = ["Documents", "Photos", "Projects", "Shared"]


def sql(statement: str, *values: object) -> list[Any]:
    with closing(psycopg2.connect(DATABASE, connect_timeout=5)) as connection:
        connection.autocommit = True
        cursor = connection.cursor()
        cursor.execute(statement, values)
        return list(cursor) if cursor.description else []


def redis(command: str) -> list[bytes]:
    """Returns the lines of the answer."""
    with socket.create_connection(("redis", 6379), timeout=30) as connection:
        connection.sendall(f"{command}\r\nQUIT\r\n".encode())
        return connection.makefile("rb").read().splitlines()[:-1]


def path_of(kind: str, number: int) -> Path:
    return DATA / kind / f"{number % 256:02x}" / f"{number}.png"


def store(path: Path, content: bytes) -> None:
    path.parent.mkdir(parents=True, exist_ok=True)
    partial = path.with_suffix(".part")
    partial.write_bytes(content)
    partial.rename(path)


class Files:
    """Uploads as files. Each is complete before its row is committed."""

    def ping(self) -> None:
        sql("SELECT 1")
        redis("PING")

    def put(self, number: int, content: bytes) -> None:
        store(path_of("uploads", number), content)
        sql("INSERT INTO uploads VALUES (%s, false)", number)
        redis(f"LPUSH jobs {number}")

    def get(self, kind: str, number: int) -> bytes:
        return path_of(kind, number).read_bytes()

    def rows(self) -> list[Any]:
        return sql("SELECT number, has_preview FROM uploads")


class Documents:
    """Uploads as documents of MongoDB."""

    def __init__(self) -> None:
        # By default, the server acknowledges a write up to 100 ms before its journal has it.
        options = {"journal": True, "serverSelectionTimeoutMS": 2000, "socketTimeoutMS": 30_000}
        self.database = pymongo.MongoClient(DATABASE, **options).site

    def ping(self) -> None:
        self.database.command("ping")

    def put(self, number: int, content: bytes) -> None:
        self.database.uploads.insert_one({"_id": number, "time": time.time(), "content": content})

    def get(self, kind: str, number: int) -> bytes:
        return bytes(self.database[kind].find_one(number)["content"])

    def rows(self) -> list[Any]:
        return [(document["_id"], False) for document in self.database.uploads.find({}, ["_id"])]


def serve() -> None:
    uploads = Documents() if DATABASE.startswith("mongodb:") else Files()

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self) -> None:
            try:
                content = self.answer()
            except (OSError, psycopg2.Error, pymongo.errors.PyMongoError) as error:
                self.send_error(500, type(error).__name__, str(error))
                return
            self.send_response(200)
            self.end_headers()
            self.wfile.write(content)

        do_PUT = do_GET

        def answer(self) -> bytes:
            kind, _, number = self.path[1:].partition("/")
            if kind == "ping":
                uploads.ping()
                return b""
            if self.command == "PUT":
                uploads.put(int(number), self.rfile.read(int(self.headers["Content-Length"])))
                return b""
            if number:
                return uploads.get(kind, int(number))
            return json.dumps(uploads.rows()).encode()

    ThreadingHTTPServer(("", 8080), Handler).serve_forever()


def make_previews() -> None:
    while True:
        try:
            job = redis("RPOP jobs")[-1]
            if not job.isdigit():
                time.sleep(0.5)
                continue
            number = int(job)
            store(path_of("previews", number), path_of("uploads", number).read_bytes()[-4000:])
            sql("UPDATE uploads SET has_preview = true WHERE number = %s", number)
        except (OSError, IndexError, psycopg2.Error) as error:
            print(error, file=sys.stderr)
            time.sleep(1)


def noise(number: int, length: int) -> bytes:
    return hashlib.shake_128(str(number).encode()).digest(length)


def log_line(number: int) -> bytes:
    return f"{number:010} {noise(number, LINE_BYTES // 2 - 6).hex()}\n".encode()


def append_to_log() -> None:
    with LOG.open("ab") as log:
        count = log.tell() // LINE_BYTES
        # A crash may have cut the last line short.
        log.truncate(count * LINE_BYTES)
        while True:
            log.write(log_line(count))
            count += 1
            if count * LINE_BYTES >= LOG_MEGABYTES * 1_000_000:
                log.flush()
                time.sleep(1 / LINES_PER_SECOND)


def old_files() -> Iterator[tuple[Path, bytes]]:
    """Yields files of 0.1 to 4 kB. Each user has 200 folders, with 1 to 39 files in each."""
    folder = left = 0
    for number in range(FILES):
        if left == 0:
            folder += 1
            left = 1 + folder * 7 % 39
            user = DATA / f"user-{folder // 200}" / "files"
            directory = user / FOLDERS[folder % 4] / str(2015 + folder // 4 % 10) / f"set {folder}"
        left -= 1
        yield directory / f"IMG_{number:06}.jpg", noise(number, 100 + number * 997 % 3900)


def install() -> None:
    sql("CREATE TABLE uploads (number bigint PRIMARY KEY, has_preview boolean NOT NULL)")
    for path, content in old_files():
        if not path.parent.exists():
            path.parent.mkdir(parents=True)
        path.write_bytes(content)


def check() -> None:
    for path, content in old_files():
        if path.read_bytes() != content:
            sys.exit(f"{path} has other content")
    count = LOG.stat().st_size // LINE_BYTES
    with LOG.open("rb") as log:
        for number in range(count):
            if log.read(LINE_BYTES) != log_line(number):
                sys.exit(f"line {number} of {LOG} has other content")


def work() -> None:
    threading.Thread(target=make_previews, daemon=True).start()
    append_to_log()


# The first process of a container ignores a signal for which it has no handler.
signal.signal(signal.SIGTERM, lambda *_: sys.exit())
{"serve": serve, "work": work, "install": install, "check": check}[sys.argv[1]]()
