"""Both ends of connections that must outlast a daemon, for a lab and for the guest with systemd.

`serve` is the replica. `clients SECONDS` opens each kind of connection through $SERVER, uses it
every SECONDS, and never reconnects or retries. It answers each line of its input with one line:

    check        `ok …` once every client has gone on, or `failed …`
    deny DOMAIN  like `check`, after adding a client that must get 403 from its first 403 on
    end          like `check`, then commits the transaction and exits
"""

import itertools
import os
import socket
import struct
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from typing import BinaryIO

HOST = os.environ.get("SERVER", "127.0.0.1")
HTTP_PORT, GRPC_PORT, UDP_PORT = 9080, 9081, 9082
TIMEOUT = 90

# Each client must complete this many exchanges during a check.
EXCHANGES = 3

# The example of RFC 6455, 1.3.
KEY, ACCEPT = "dGhlIHNhbXBsZSBub25jZQ==", "s3pPLMBiTxaQ9kYGzzhZRbK+xOo="
UPGRADE = "Connection: Upgrade\r\nUpgrade: websocket\r\n"

# RFC 9113.
PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
DATA, HEADERS, RST_STREAM, SETTINGS, PING, WINDOW_UPDATE = 0, 1, 3, 4, 6, 8
ACK, END_STREAM, END_HEADERS = 1, 1, 4

Exchanges = Iterator[None]


def expect(got: object, wanted: object) -> None:
    if got != wanted:
        raise ValueError(f"got {got!r:.200} instead of {wanted!r:.200}")


def numbers() -> Iterator[bytes]:
    return (b"%08d" % number for number in itertools.count())


def in_thread(work: Callable[..., None], *arguments: object) -> None:
    threading.Thread(target=work, args=arguments, daemon=True).start()


class Connection:
    def __init__(self, tcp: socket.socket) -> None:
        tcp.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.send = tcp.sendall
        self.input: BinaryIO = tcp.makefile("rb")

    def read(self, count: int) -> bytes:
        data = self.input.read(count)
        if len(data) < count:
            raise ConnectionError("the connection was closed")
        return data

    def read_head(self) -> str:
        """Returns the second word of the first line: a path or a status."""
        first = line = self.input.readline()
        while line != b"\r\n":
            if not line:
                raise ConnectionError("the connection was closed")
            line = self.input.readline()
        return first.decode().split()[1]

    def send_frame(self, kind: int, flags: int, stream: int, payload: bytes) -> None:
        self.send(len(payload).to_bytes(3) + struct.pack(">BBI", kind, flags, stream) + payload)

    def send_headers(self, stream: int, fields: dict[str, str]) -> None:
        """Uses the literals of RFC 7541, 6.2.2."""
        pairs = (f"\0{len(name):c}{name}{len(value):c}{value}" for name, value in fields.items())
        fields_of_grpc = "".join(pairs) + "\0\x0ccontent-type\x10application/grpc"
        self.send_frame(HEADERS, END_HEADERS, stream, fields_of_grpc.encode())

    def next_frame(self) -> tuple[int, int, bytes]:
        """Returns the kind, stream and payload of the next HEADERS or DATA, also after GOAWAY."""
        while True:
            length = int.from_bytes(self.read(3))
            kind, flags, stream = struct.unpack(">BBI", self.read(6))
            payload = self.read(length)
            if kind in (SETTINGS, PING) and not flags & ACK:
                self.send_frame(kind, ACK, 0, payload if kind == PING else b"")
            if kind == RST_STREAM or (kind in (DATA, HEADERS) and flags & END_STREAM):
                raise ConnectionError(f"the stream has ended with {payload!r}")
            if kind == DATA and length:
                for window in (0, stream):
                    self.send_frame(WINDOW_UPDATE, 0, window, length.to_bytes(4))
            if kind in (DATA, HEADERS):
                return kind, stream, payload


def serve() -> None:
    in_thread(accept, HTTP_PORT, serve_http)
    in_thread(accept, GRPC_PORT, serve_grpc)
    udp = socket.socket(type=socket.SOCK_DGRAM)
    udp.bind(("", UDP_PORT))
    while True:
        number, peer = udp.recvfrom(100)
        udp.sendto(number + f" from {peer}".encode(), peer)


def accept(port: int, handle: Callable[[Connection], None]) -> None:
    def until_closed(tcp: socket.socket) -> None:
        try:
            handle(Connection(tcp))
        except ConnectionError:
            tcp.close()

    listener = socket.create_server(("", port))
    while True:
        in_thread(until_closed, listener.accept()[0])


def serve_http(client: Connection) -> None:
    while (target := client.read_head()) == "/":
        client.send(b"HTTP/1.1 200 OK\r\nContent-Length: 2\r\n\r\nok")
    path, _, seconds = target.partition("?")
    if path == "/websocket":
        head = f"HTTP/1.1 101 Switching Protocols\r\n{UPGRADE}Sec-WebSocket-Accept: {ACCEPT}"
        client.send(f"{head}\r\n\r\n".encode())
        while True:
            client.send(b"\x81\x08" + client.read(14)[6:])
    events = "Content-Type: text/event-stream\r\nTransfer-Encoding: chunked"
    fields = events if path == "/events" else f"Content-Length: {1 << 40}"
    client.send(f"HTTP/1.1 200 OK\r\n{fields}\r\n\r\n".encode())
    for number in numbers():
        client.send(b"10\r\ndata: %b\n\n\r\n" % number if path == "/events" else number * 1000)
        time.sleep(float(seconds))


def serve_grpc(client: Connection) -> None:
    expect(client.read(len(PREFACE)), PREFACE)
    client.send_frame(SETTINGS, 0, 0, b"")
    while True:
        kind, stream, payload = client.next_frame()
        if kind == HEADERS:
            client.send_headers(stream, {":status": "200"})
        else:
            client.send_frame(DATA, 0, stream, payload)


def connect(port: int) -> Connection:
    return Connection(socket.create_connection((HOST, port), TIMEOUT))


def get(path: str, fields: str = "") -> Connection:
    server = connect(80)
    server.send(f"GET {path} HTTP/1.1\r\nHost: streams.test\r\n{fields}\r\n".encode())
    return server


def status_of(domain: str, port: int = 80) -> str:
    server = connect(port)
    server.send(f"GET / HTTP/1.1\r\nHost: {domain}\r\n\r\n".encode())
    status = server.read_head()
    if status == "200":
        expect(server.read(2), b"ok")
    return status


def requests(domain: str, port: int, status: str) -> Exchanges:
    while True:
        expect(status_of(domain, port), status)
        yield


def websocket() -> Exchanges:
    server = get(
        "/websocket", f"{UPGRADE}Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: {KEY}\r\n"
    )
    expect(server.read_head(), "101")
    for number in numbers():
        # The mask is zero.
        server.send(b"\x81\x88\0\0\0\0" + number)
        expect(server.read(10), b"\x81\x08" + number)
        yield


def event_stream(seconds: float) -> Exchanges:
    server = get(f"/events?{seconds}")
    expect(server.read_head(), "200")
    body = b""
    for number in numbers():
        while len(body) < 16:
            size = int(server.input.readline(), 16)
            body += server.read(size + 2)[:size]
        expect(body[:16], b"data: %b\n\n" % number)
        body = body[16:]
        yield


def download(seconds: float) -> Exchanges:
    """The server sets the pace, because full buffers would hide a cut from a slow reader."""
    server = get(f"/download?{seconds}")
    expect(server.read_head(), "200")
    for number in numbers():
        expect(server.read(8000), number * 1000)
        yield


def grpc_stream() -> Exchanges:
    server = connect(80)
    server.send(PREFACE)
    server.send_frame(SETTINGS, 0, 0, b"")
    call = {":method": "POST", ":scheme": "http", ":authority": "grpc.test", ":path": "/Echo/Chat"}
    server.send_headers(1, call | {"te": "trailers"})
    for number in numbers():
        message, echo = b"\0\0\0\0\x08" + number, b""
        server.send_frame(DATA, 0, 1, message)
        while len(echo) < len(message):
            kind, _, payload = server.next_frame()
            if kind == DATA:
                echo += payload
        expect(echo, message)
        yield


def udp_flow() -> Exchanges:
    udp = socket.socket(type=socket.SOCK_DGRAM)
    udp.settimeout(TIMEOUT)
    udp.connect((HOST, UDP_PORT))
    source = b""
    for number in numbers():
        udp.send(number)
        reply = udp.recv(100)
        source = source or reply[len(number) :]
        expect(reply, number + source)
        yield


class Transaction:
    def __init__(self) -> None:
        self.psql = subprocess.Popen(
            ["psql", "-qtAX", "--host", HOST, "--username=postgres", "--set=ON_ERROR_STOP=1"],
            stdin=subprocess.PIPE,
            stdout=subprocess.PIPE,
            text=True,
        )
        self.lock = threading.Lock()
        self.rows = 0
        self.id = self.ask("BEGIN; CREATE TABLE numbers (n int); SELECT txid_current();")

    def ask(self, statement: str) -> str:
        assert self.psql.stdin and self.psql.stdout
        print(statement, file=self.psql.stdin, flush=True)
        return str(self.psql.stdout.readline()).strip()

    def inserts(self) -> Exchanges:
        while True:
            with self.lock:
                expect(
                    self.ask("INSERT INTO numbers VALUES (1) RETURNING txid_current();"), self.id
                )
                self.rows += 1
            yield

    def commit(self) -> None:
        # No insert may follow.
        self.lock.acquire()
        expect(self.ask("COMMIT; SELECT count(*) FROM numbers;"), str(self.rows))


class Client:
    """Runs exchanges in a thread until one fails, and catches up after a wait."""

    def __init__(self, name: str, exchanges: Exchanges, seconds: float) -> None:
        self.name = name
        self.count = 0
        self.longest_wait = 0.0
        self.failure = ""
        in_thread(self.run, exchanges, seconds)

    def run(self, exchanges: Exchanges, seconds: float) -> None:
        start = began = time.monotonic()
        try:
            for _ in exchanges:
                self.longest_wait = max(self.longest_wait, time.monotonic() - began)
                self.count += 1
                time.sleep(max(0, start + self.count * seconds - time.monotonic()))
                began = time.monotonic()
        except (OSError, ValueError) as error:
            self.failure = f"{self.name} after {self.count} exchanges: {error!r}"


def wait_until(what: str, is_met: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 2 * TIMEOUT
    while not is_met():
        if time.monotonic() > deadline:
            raise TimeoutError(what)
        time.sleep(0.02)


def is_served() -> bool:
    try:
        has_statuses = status_of("streams.test") == status_of("port", HTTP_PORT) == "200"
    except OSError:
        return False
    return has_statuses and subprocess.call(["pg_isready", "--quiet", "--host", HOST]) == 0


def check(clients: list[Client]) -> str:
    goals = [(client, client.count + EXCHANGES) for client in clients]
    wait_until("progress", lambda: all(one.failure or one.count >= goal for one, goal in goals))
    if failures := [client.failure for client in clients if client.failure]:
        return f"failed {failures}"
    wait, name = max((client.longest_wait, client.name) for client in clients)
    for client in clients:
        client.longest_wait = 0
    return f"ok, the longest wait was {wait:.3f} s, of the {name}"


def denied(domain: str, seconds: float) -> Client:
    wait_until(f"403 of {domain}", lambda: status_of(domain) == "403")
    return Client(f"requests for {domain}", requests(domain, 80, "403"), seconds)


def run_clients(seconds: float) -> None:
    wait_until("the services", is_served)
    transaction = Transaction()
    kinds = [
        ("WebSocket", websocket()),
        ("event stream", event_stream(seconds)),
        ("gRPC stream", grpc_stream()),
        ("download", download(seconds)),
        ("transaction", transaction.inserts()),
        ("requests to the port", requests("port", HTTP_PORT, "200")),
    ]
    clients = [Client(name, exchanges, seconds) for name, exchanges in kinds]
    # These are the likeliest to meet a short gap.
    clients.append(Client("UDP flow", udp_flow(), seconds / 4))
    clients.append(Client("requests", requests("streams.test", 80, "200"), seconds / 4))
    for line in sys.stdin:
        command, *domains = line.split()
        clients += [denied(domain, seconds) for domain in domains]
        outcome = check(clients)
        if command == "end" and outcome.startswith("ok"):
            transaction.commit()
        print(outcome, flush=True)
        if command == "end":
            return


if sys.argv[1] == "serve":
    serve()
else:
    run_clients(float(sys.argv[2]))
    # The threads would keep the interpreter from closing their files.
    os._exit(0)
