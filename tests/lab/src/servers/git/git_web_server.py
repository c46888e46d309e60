"""Runs `git http-backend` by CGI, until the standard input ends.

Usage: git_web_server.py ADDRESS HTTPS_PORT HTTP_PORT USER:PASSWORD. The working directory holds
`tls.crt`, `tls.key`, the repositories in `served`, and the file `behaviour`.
"""

import base64
import os
import socketserver
import ssl
import subprocess
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler
from pathlib import Path
from typing import IO
from urllib.parse import unquote

ADDRESS, HTTPS_PORT, HTTP_PORT, LOGIN = sys.argv[1:]
AUTHORIZATION = "Basic " + base64.b64encode(LOGIN.encode()).decode()
MOVED = "/moved.git"


def behaviour() -> str:
    return Path("behaviour").read_text()


class Handler(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"
    disable_nagle_algorithm = True

    def do_GET(self) -> None:
        print("<poll>")
        self.serve(b"")

    def do_POST(self) -> None:
        self.serve(self.rfile.read(int(self.headers["Content-Length"])))

    def serve(self, body: bytes) -> None:
        mode, _, target = behaviour().partition(" ")
        if mode == "Away":
            self.answer(503, "Retry-After", "1")
        elif mode == "LoginPage":
            self.answer(200, "Content-Type", "text/html")
        elif mode == "RefusingLogin" or self.headers["Authorization"] != AUTHORIZATION:
            self.answer(401, "WWW-Authenticate", 'Basic realm="git"')
        elif mode == "Moved" and self.path.startswith(MOVED):
            self.answer(301, "Location", target + self.path.removeprefix(MOVED))
        else:
            self.run_backend(body, mode)

    def answer(self, status: int, header: str, value: str) -> None:
        self.send_response(status)
        self.send_header(header, value)
        self.send_header("Content-Length", "0")
        self.end_headers()

    def run_backend(self, body: bytes, mode: str) -> None:
        path, _, query = self.path.partition("?")
        variables = {
            "PATH": os.environ["PATH"],
            "GIT_CONFIG_NOSYSTEM": "1",
            "GIT_PROJECT_ROOT": os.path.abspath("served"),
            "GIT_HTTP_EXPORT_ALL": "1",
            "GIT_PROTOCOL": "" if mode == "Protocol0" else self.headers.get("Git-Protocol", ""),
            "REMOTE_USER": LOGIN.partition(":")[0],
            "REQUEST_METHOD": self.command,
            "PATH_INFO": unquote(path),
            "QUERY_STRING": query,
            "CONTENT_TYPE": self.headers.get("Content-Type", ""),
        }
        is_fetch = b"want " in body
        if is_fetch:
            print("<fetch>")
        command = ["git", "http-backend"]
        pipe = subprocess.PIPE
        with subprocess.Popen(command, env=variables, stdin=pipe, stdout=pipe) as backend:
            assert backend.stdin and backend.stdout
            backend.stdin.write(body)
            backend.stdin.close()
            self.relay_headers(backend.stdout)
            if is_fetch and mode in ("CutPack", "StalledPack"):
                self.interrupt(backend.stdout.read(), mode)
                return
            while chunk := backend.stdout.read(1 << 16):
                self.send_chunk(chunk)
        if b"command=ls-refs" in body:
            print("<listed>")
        self.send_chunk(b"")

    def relay_headers(self, output: IO[bytes]) -> None:
        headers = {"Status": "200", "Transfer-Encoding": "chunked"}
        while line := output.readline().decode().strip():
            name, _, value = line.partition(": ")
            headers[name] = value
        self.send_response(int(headers.pop("Status").split()[0]))
        for name, value in headers.items():
            self.send_header(name, value)
        self.end_headers()

    def interrupt(self, response: bytes, mode: str) -> None:
        middle = len(response) // 2
        self.send_chunk(response[:middle])
        if mode == "CutPack":
            self.close_connection = True
            return
        while behaviour() == mode:
            time.sleep(0.1)
        self.send_chunk(response[middle:])
        self.send_chunk(b"")

    def send_chunk(self, chunk: bytes) -> None:
        self.wfile.write(b"%x\r\n%b\r\n" % (len(chunk), chunk))


class Server(socketserver.ThreadingTCPServer):
    allow_reuse_address = True
    daemon_threads = True


context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
context.load_cert_chain("tls.crt", "tls.key")
secure = Server((ADDRESS, int(HTTPS_PORT)), Handler)
secure.socket = context.wrap_socket(secure.socket, server_side=True, do_handshake_on_connect=False)
for server in (secure, Server((ADDRESS, int(HTTP_PORT)), Handler)):
    threading.Thread(target=server.serve_forever, daemon=True).start()
print("<ready>")
sys.stdin.read()
