"""A webhook on loopback, which appends each body to a file as one line.

Usage: webhook.py PORT FILE.
"""

import sys
from http.server import BaseHTTPRequestHandler, HTTPServer
from pathlib import Path


class Webhook(BaseHTTPRequestHandler):
    """Accepts every post."""

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["content-length"]))
        with Path(sys.argv[2]).open("ab") as inbox:
            inbox.write(body.replace(b"\n", b" ") + b"\n")
        self.send_response(204)
        self.end_headers()


HTTPServer(("127.0.0.1", int(sys.argv[1])), Webhook).serve_forever()
