"""The two programs of a bad night.

`web` keeps each page in memory if `PAGE_CACHE` is set, and never drops one. `exporter` tries to
write an endless export for as long as the file `/due` exists.
"""

import itertools
import os
import signal
import sys
import time
import traceback
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import BinaryIO

PAGE_BYTES = 300_000
ROWS = b"1001,2 pencils,3.80\n" * 200
DUE = Path("/due")

cache: list[bytes] = []


class Shop(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        if os.environ.get("PAGE_CACHE"):
            cache.append(os.urandom(PAGE_BYTES))
        self.send_response(200)
        self.send_header("Content-Length", "0")
        self.end_headers()


def write_until_full(file: BinaryIO) -> None:
    """Then complains for ten seconds, which tears a record of the container's log."""
    complaints = 0
    while complaints < 50:
        try:
            for _ in range(1_000):
                file.write(ROWS)
        except OSError:
            complaints += 1
            traceback.print_exc()
        time.sleep(0.2)


def export() -> None:
    while not DUE.exists():
        time.sleep(1)
    with Path("/orders.csv").open("wb", buffering=0) as file:
        while DUE.exists():
            file.truncate(file.seek(max(0, file.tell() - 1_000_000)))
            print("the export begins", flush=True)
            write_until_full(file)
        file.truncate(file.tell() // 2)
    print("the export has failed; its first half stays", flush=True)
    for minutes in itertools.count():
        print(f"idle for {minutes} min", flush=True)
        time.sleep(60)


signal.signal(signal.SIGTERM, lambda *_: sys.exit())
if sys.argv[1] == "web":
    ThreadingHTTPServer(("", 8080), Shop).serve_forever()
else:
    export()
