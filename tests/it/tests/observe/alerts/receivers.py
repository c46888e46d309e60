"""Receivers of alerts: three SMTP servers, and a webhook and a monitor with and without TLS.

Usage: receivers.py ADDRESS DIRECTORY. The directory holds `tls.crt` and `tls.key`. Each message
that is accepted becomes a line of JSON in `inbox.jsonl`, and each heartbeat a line with its
sender in `heartbeats`.
"""

import email
import email.policy
import json
import ssl
import sys
import threading
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from aiosmtpd.controller import Controller
from aiosmtpd.smtp import SMTP, AuthResult, Envelope, LoginPassword, Session

ADDRESS, DIRECTORY = sys.argv[1], Path(sys.argv[2])
LOCK = threading.Lock()


def record(message: dict[str, object]) -> None:
    with LOCK, (DIRECTORY / "inbox.jsonl").open("a") as inbox:
        inbox.write(json.dumps(message) + "\n")


class Mailboxes:
    """Accepts mail for everybody but `gone@example.com`."""

    async def handle_RCPT(
        self, server: SMTP, session: Session, envelope: Envelope, address: str, options: list[str]
    ) -> str:
        if address == "gone@example.com":
            return "550 no such mailbox"
        envelope.rcpt_tos.append(address)
        return "250 OK"

    async def handle_DATA(self, server: SMTP, session: Session, envelope: Envelope) -> str:
        mail = email.message_from_bytes(
            envelope.original_content or b"", policy=email.policy.default
        )
        headers = {name.lower(): str(value) for name, value in mail.items()}
        record({"to": envelope.rcpt_tos, "headers": headers, "body": mail.get_content()})
        return "250 OK"


def authenticate(
    server: SMTP, session: Session, envelope: Envelope, mechanism: str, login: object
) -> AuthResult:
    return AuthResult(success=login == LoginPassword(b"jaco", b"hush-password"), handled=False)


class Webhook(BaseHTTPRequestHandler):
    """Accepts `/hush-good`. Other paths get a redirect to it or an error that quotes them."""

    def do_GET(self) -> None:
        """Answers as Uptime Kuma does, which has one push monitor."""
        if self.path == "/api/push/hush-good?status=up&msg=OK&ping=":
            with LOCK, (DIRECTORY / "heartbeats").open("a") as heartbeats:
                heartbeats.write(self.client_address[0] + "\n")
            self.send_response(200)
            self.end_headers()
            self.wfile.write(b'{"ok":true}')
        else:
            self.send_error(404, explain=f"Cannot GET {self.path}")

    def do_POST(self) -> None:
        body = self.rfile.read(int(self.headers["content-length"])).decode()
        if self.path == "/hush-good":
            headers = {name.lower(): value for name, value in self.headers.items()}
            record({"headers": headers, "body": body})
            self.send_response(204)
            self.end_headers()
        elif self.path == "/hush-moved":
            self.send_response(307)
            self.send_header("location", "/hush-good")
            self.end_headers()
        else:
            self.send_error(404, explain=f"Cannot POST {self.path}")


def main() -> None:
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.load_cert_chain(DIRECTORY / "tls.crt", DIRECTORY / "tls.key")
    Controller(Mailboxes(), ADDRESS, 25, server_hostname="mail").start()
    Controller(Mailboxes(), ADDRESS, 465, server_hostname="mail", ssl_context=tls).start()
    Controller(
        Mailboxes(),
        ADDRESS,
        587,
        server_hostname="mail",
        tls_context=tls,
        require_starttls=True,
        auth_required=True,
        authenticator=authenticate,
    ).start()
    secure = ThreadingHTTPServer((ADDRESS, 8443), Webhook)
    secure.socket = tls.wrap_socket(secure.socket, server_side=True)
    threading.Thread(target=secure.serve_forever, daemon=True).start()
    # The test waits for this port, so it opens last.
    ThreadingHTTPServer((ADDRESS, 8080), Webhook).serve_forever()


main()
