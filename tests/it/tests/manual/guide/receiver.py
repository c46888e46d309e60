"""A stand-in for ntfy, webhooks and a registry. It accepts all requests and prints the messages.

Usage: receiver.py ADDRESS. The working directory holds `tls.crt` and `tls.key`.
"""

import ssl
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer


class Receiver(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["content-length"])).decode()
        title = self.headers.get("x-title", "")
        print(f"POST {self.headers['host']}{self.path}\n{title}\n{body}\n", flush=True)
        self.do_GET()


def main() -> None:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain("tls.crt", "tls.key")
    secure = ThreadingHTTPServer((sys.argv[1], 443), Receiver)
    secure.socket = tls.wrap_socket(secure.socket, server_side=True)
    threading.Thread(target=secure.serve_forever).start()
    ThreadingHTTPServer((sys.argv[1], 80), Receiver).serve_forever()


main()
