"""Serves `/srv/www` over HTTPS, with `/srv/tls.crt` and `/srv/tls.key`.

Usage: release_server.py ADDRESS
"""

import ssl
import sys
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer


def main() -> None:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain("/srv/tls.crt", "/srv/tls.key")
    handler = partial(SimpleHTTPRequestHandler, directory="/srv/www")
    server = ThreadingHTTPServer((sys.argv[1], 443), handler)
    server.socket = tls.wrap_socket(server.socket, server_side=True)
    server.serve_forever()


main()
