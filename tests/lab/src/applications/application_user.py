"""`application_user.py PRODUCT HOST:PORT PASSWORD VERB` is the user `ann` of a site.

PRODUCT is `wordpress`, `gitea`, `mediawiki`, `django`, or `pictures` or `notes` for the image
`uploads`. `ledger` is `ledger_site.py`, and has only the verb `load`. The variable SITE_DOMAIN is
the header `Host` of the requests. Each write has a number, from which its kind and its content
follow. The verbs are:

- `ping` succeeds if the application answers and reaches its database.
- `prepare` creates what the writes need.
- `write` writes at a steady rate until its input is closed, and prints as `ledger_writer.py` does.
- `write-once NUMBER` makes that write.
- `load` sends 20 requests a second to WordPress or Django until its input is closed, and a slow one
  for each byte of input. For each it prints `KIND NUMBER SENT_NS WAIT_NS`, and the error if any.
- `list` prints the number of each write that has a row, and after it what is wrong with it.
- `create NUMBER` creates that repository again, and pushes to it. `delete NUMBER` deletes it.
- `open-issues` is like `write` with issues of Gitea, which have no files. `issues` lists them.
"""

import base64
import http.client
import itertools
import json
import os
import random
import select
import signal
import struct
import subprocess
import sys
import tempfile
import threading
import time
import zlib
from collections.abc import Callable, Iterator
from functools import partial
from typing import Any
from urllib.parse import urlsplit

# A short timeout keeps the measured outage close to the real one.
CONNECT_TIMEOUT_S = 2
REPLY_TIMEOUT_S = 30
ISSUE_TIMEOUT_S = 5
# It outlasts a request hold, so that a wait is not taken for a failure.
LOAD_TIMEOUT_S = 45
# The requests of each second of a load.
LOAD_KINDS = ["upload", *["read"] * 4, *["write", *["read"] * 4] * 3]
# WordPress makes a thumbnail of a picture with more than 150 pixels a side.
SIDE_PIXELS = 160

PRODUCT, SERVER, PASSWORD, VERB = sys.argv[1:5]
DOMAIN = os.environ["SITE_DOMAIN"]
LOGIN = "Basic " + base64.b64encode(f"ann:{PASSWORD}".encode()).decode()

# The number of a write, and a check of its files.
Row = tuple[int, Callable[[], None]]


class Refused(Exception):
    """The application has answered, but not as it should."""


def request(method: str, path: str, body: bytes = b"", kind: str = "application/json") -> bytes:
    connect_timeout_s = LOAD_TIMEOUT_S if VERB == "load" else CONNECT_TIMEOUT_S
    reply_timeouts_s = {"load": LOAD_TIMEOUT_S, "open-issues": ISSUE_TIMEOUT_S}
    connection = http.client.HTTPConnection(SERVER, timeout=connect_timeout_s)
    try:
        connection.connect()
        connection.sock.settimeout(reply_timeouts_s.get(VERB, REPLY_TIMEOUT_S))
        # The readers of a load are visitors, who have no password for the server to hash.
        is_anonymous = VERB == "ping" or (VERB == "load" and method == "GET")
        login = {} if is_anonymous else {"Authorization": LOGIN}
        connection.request(method, path, body, {"Host": DOMAIN, "Content-Type": kind, **login})
        response = connection.getresponse()
        content = response.read()
    finally:
        connection.close()
    if response.status >= 300:
        raise Refused(f"{method} {path}: {response.status} {content[:120]!r}")
    return content


def get(path: str) -> Any:
    return json.loads(request("GET", path))


def post(path: str, **fields: object) -> None:
    request("POST", path, json.dumps(fields).encode())


def picture(number: int) -> bytes:
    """Returns a grey PNG of noise."""
    noise = random.Random(number)
    lines = b"".join(b"\0" + noise.randbytes(SIDE_PIXELS) for _ in range(SIDE_PIXELS))
    header = struct.pack(">IIB4x", SIDE_PIXELS, SIDE_PIXELS, 8)
    content = b"\x89PNG\r\n\x1a\n"
    for chunk in [b"IHDR" + header, b"IDAT" + zlib.compress(lines), b"IEND"]:
        content += struct.pack(">I", len(chunk) - 4) + chunk + struct.pack(">I", zlib.crc32(chunk))
    return content


def upload(path: str, field: str, number: int, **fields: str) -> bytes:
    head = "".join(
        f'--boundary\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{value}\r\n'
        for name, value in fields.items()
    )
    head += (
        f'--boundary\r\nContent-Disposition: form-data; name="{field}"; filename="{number}.png"\r\n'
        "Content-Type: image/png\r\n\r\n"
    )
    body = head.encode() + picture(number) + b"\r\n--boundary--\r\n"
    return request("POST", path, body, "multipart/form-data; boundary=boundary")


def check_upload(number: int, url: str, *thumbnails: str) -> None:
    if request("GET", urlsplit(url).path) != picture(number):
        raise Refused(f"{url} has other content")
    for thumbnail in thumbnails:
        if b"IEND" not in request("GET", urlsplit(thumbnail).path)[-8:]:
            raise Refused(f"{thumbnail} is cut short")


def caption(number: int) -> str:
    return f"Picture number {number} of Ann"


def check_upload_with_caption(number: int, text: str, url: str, *thumbnails: str) -> None:
    # The files come first, so a complaint about the caption says that they are whole.
    check_upload(number, url, *thumbnails)
    if caption(number) not in text:
        raise Refused(f"the upload {number} lacks its caption")


def check_no_file() -> None:
    """A row without a file is always whole."""


class WordPress:
    """Each write is an upload to the media library, with a caption. A load also adds tags."""

    INTERVAL_S = 1.0
    PING = "/wp-admin/install.php"
    MEDIA = "/?rest_route=/wp/v2/media"
    TAGS = "/?rest_route=/wp/v2/tags"
    # The front page would take both cores of a small machine at the rate of a load.
    PAGE = "/?rest_route=/wp/v2/posts/1&_fields=title"
    SLOW_PAGE = "/slow.php"

    def prepare(self) -> None:
        get("/?rest_route=/wp/v2/users/me")

    def write(self, number: int) -> None:
        upload(self.MEDIA, "file", number, caption=caption(number))

    def add_row(self, number: int) -> None:
        post(self.TAGS, name=str(number))

    def rows(self) -> Iterator[Row]:
        yield from self.uploads()
        for page in itertools.count(1):
            tags = get(f"{self.TAGS}&_fields=name&per_page=100&page={page}")
            if not tags:
                return
            yield from ((int(tag["name"]), check_no_file) for tag in tags)

    def uploads(self) -> Iterator[Row]:
        for offset in itertools.count(step=100):
            page = get(f"{self.MEDIA}&orderby=id&per_page=100&offset={offset}")
            if not page:
                return
            for row in page:
                number = int(row["title"]["rendered"])
                sizes = row["media_details"].get("sizes") or {}
                thumbnails = [size["source_url"] for name, size in sizes.items() if name != "full"]
                text, url = row["caption"]["rendered"], row["source_url"]
                yield number, partial(check_upload_with_caption, number, text, url, *thumbnails)


class Django:
    """Each write is an upload to the gallery, with a caption. A load also adds votes."""

    INTERVAL_S = 1.0
    PING = "/uploads"
    PAGE = "/"
    SLOW_PAGE = "/slow"

    def prepare(self) -> None:
        get("/uploads")

    def write(self, number: int) -> None:
        upload("/uploads", "file", number, caption=caption(number))

    def add_row(self, number: int) -> None:
        post(f"/votes/{number}")

    def rows(self) -> Iterator[Row]:
        yield from ((number, check_no_file) for number in get("/votes"))
        for row in get("/uploads"):
            number = int(row["file"].removeprefix("pictures/").removesuffix(".png"))
            text, url = row.get("caption", ""), f"/media/{row['file']}"
            yield number, partial(check_upload_with_caption, number, text, url)


class Ledger:
    """The lightest site for a load. It receives an upload whole, but stores only its row."""

    PAGE = SLOW_PAGE = "/"

    def write(self, number: int) -> None:
        upload(f"/{number}", "file", number)

    def add_row(self, number: int) -> None:
        post(f"/{number}")


class MediaWiki:
    """Each write is an anonymous upload through the API."""

    INTERVAL_S = 3.0
    PING = "/ping.php"
    API = "/api.php?format=json"

    def prepare(self) -> None:
        # The first request fills the cache of the messages, which takes longer than an upload.
        get(f"{self.API}&action=query&meta=siteinfo")

    def write(self, number: int) -> None:
        path = f"{self.API}&action=upload&ignorewarnings=1&filename={number}.png"
        answer = upload(path, "file", number, token="+\\")
        # The status is 200 even after an error.
        if b'"result":"Success"' not in answer:
            raise Refused(f"{path}: {answer[:300]!r}")

    def rows(self) -> Iterator[Row]:
        start = ""
        while True:
            page = get(f"{self.API}&action=query&list=allimages&ailimit=500{start}")
            for row in page["query"]["allimages"]:
                number = int(row["name"].removesuffix(".png"))
                yield number, partial(check_upload, number, row["url"])
            if "continue" not in page:
                return
            start = f"&aicontinue={page['continue']['aicontinue']}"


class Pictures:
    """Each write is an upload to `uploads.py`, whose worker then makes a preview."""

    INTERVAL_S = 1.0
    PING = "/ping"

    def prepare(self) -> None:
        get("/uploads")

    def write(self, number: int) -> None:
        request("PUT", f"/uploads/{number}", picture(number), "image/png")

    def rows(self) -> Iterator[Row]:
        for number, has_preview in get("/uploads"):
            previews = [f"/previews/{number}"] if has_preview else []
            yield number, partial(check_upload, number, f"/uploads/{number}", *previews)


class Notes:
    """Each write is a document of 1 kB, which `uploads.py` keeps in MongoDB."""

    INTERVAL_S = 1 / 7
    PING = "/ping"

    def prepare(self) -> None:
        get("/uploads")

    def write(self, number: int) -> None:
        request("PUT", f"/uploads/{number}", self.note(number), "text/plain")

    def rows(self) -> Iterator[Row]:
        for number, _ in get("/uploads"):
            yield number, partial(self.check_note, number)

    def check_note(self, number: int) -> None:
        if request("GET", f"/uploads/{number}") != self.note(number):
            raise Refused(f"the note {number} has other content")

    def note(self, number: int) -> bytes:
        return random.Random(number).randbytes(500).hex().encode()


class Gitea:
    """Of ten writes, one creates a repository, five attach a file, and four push a branch."""

    INTERVAL_S = 1.0
    PING = "/api/healthz"
    REPOSITORIES = "/api/v1/repos/ann"
    ATTACHMENTS = f"{REPOSITORIES}/work/issues/1/assets"

    def __init__(self, directory: str) -> None:
        self.directory = directory
        self.git("init", "--bare", "--template=")

    def prepare(self) -> None:
        self.create("work")
        post(f"{self.REPOSITORIES}/work/issues", title="Pictures")

    def write(self, number: int) -> None:
        if number % 10 == 0:
            self.create(str(number))
        elif number % 2 == 1:
            upload(self.ATTACHMENTS, "attachment", number)
        else:
            self.push("work", number)

    def create(self, name: str) -> None:
        post("/api/v1/user/repos", name=name, auto_init=True, readme="Default")

    def open_issue(self, number: int) -> None:
        post(f"{self.REPOSITORIES}/work/issues", title=str(number))

    def issues(self) -> Iterator[str]:
        for page in itertools.count(1):
            rows = get(f"{self.REPOSITORIES}/work/issues?limit=50&page={page}")
            if not rows:
                return
            yield from (row["title"] for row in rows if row["title"].isdigit())

    def push(self, repository: str, number: int) -> None:
        blob = self.git("hash-object", "-w", "--stdin", given=picture(number)).decode().strip()
        tree = self.git("mktree", given=f"100644 blob {blob}\tpicture.png\n".encode())
        commit = self.git("commit-tree", "-m", "Add a picture", tree.decode().strip())
        branch = f"{commit.decode().strip()}:refs/heads/push-{number}"
        self.git("push", f"http://{SERVER}/ann/{repository}.git", branch)

    def rows(self) -> Iterator[Row]:
        for row in get(self.ATTACHMENTS):
            number = int(row["name"].removesuffix(".png"))
            yield number, partial(check_upload, number, row["browser_download_url"])
        for page in itertools.count(1):
            names = [row["name"] for row in get(f"/api/v1/user/repos?limit=50&page={page}")]
            if not names:
                break
            for name in filter(str.isdigit, names):
                yield int(name), partial(self.check_repository, name)
        self.git("fetch", f"http://{SERVER}/ann/work.git", "refs/heads/*:refs/heads/*")
        # The list of the API hides the rows whose branch git lacks. That of the web page does not.
        for name in get("/ann/work/branches/list")["results"]:
            if name.startswith("push-"):
                number = int(name.removeprefix("push-"))
                yield number, partial(self.check_branch, number)

    def check_repository(self, name: str) -> None:
        if name.encode() not in request("GET", f"{self.REPOSITORIES}/{name}/raw/README.md"):
            raise Refused(f"the repository {name} has another README")

    def check_branch(self, number: int) -> None:
        if self.git("cat-file", "blob", f"push-{number}:picture.png") != picture(number):
            raise Refused(f"the branch push-{number} has other content")

    def git(self, *words: str, given: bytes = b"") -> bytes:
        command = ["git", "-c", "user.name=Ann", "-c", "user.email=ann@site.test"]
        command += ["-c", "maintenance.auto=false"]
        command += ["-c", f"http.extraHeader=Authorization: {LOGIN}", *words]
        variables = {"PATH": os.environ["PATH"], "GIT_CONFIG_NOSYSTEM": "1"}
        variables |= {"GIT_DIR": self.directory, "GIT_TERMINAL_PROMPT": "0"}
        pipe = subprocess.PIPE
        with subprocess.Popen(
            command, stdin=pipe, stdout=pipe, stderr=pipe, env=variables, process_group=0
        ) as git:
            try:
                output, errors = git.communicate(given, REPLY_TIMEOUT_S)
            except subprocess.TimeoutExpired as error:
                # Its children would go on with the push.
                os.killpg(git.pid, signal.SIGKILL)
                raise TimeoutError(f"git {words[0]}") from error
        if git.returncode != 0:
            raise Refused(f"git {words[0]}: {errors!r}")
        return output


Site = WordPress | Django | MediaWiki | Pictures | Notes | Gitea


def first_number() -> int:
    """Returns a higher number than any write of an earlier user has."""
    return int(time.time() * 10) * 10 + 1


def write_steadily(write: Callable[[int], None], interval_s: float) -> None:
    started = due = time.monotonic()
    number = first_number()
    while not select.select([sys.stdin], [], [], max(0, due - time.monotonic()))[0]:
        due = time.monotonic() + interval_s
        try:
            write(number)
        except (OSError, http.client.HTTPException, Refused):
            # An odd number is an upload, which is what ends an outage.
            number = (number + 1) | 1
            continue
        print(number, round((time.monotonic() - started) * 1000), time.time_ns(), flush=True)
        number += 1


def send_load(site: WordPress | Django | Ledger) -> None:
    """Each request has a thread and a connection, so none waits for another."""
    senders: dict[str, Callable[[int], object]] = {
        "read": lambda _: request("GET", site.PAGE),
        "write": site.add_row,
        "upload": site.write,
        "slow": lambda _: request("GET", site.SLOW_PAGE),
    }
    output = threading.Lock()

    def send(kind: str, number: int) -> None:
        sent_ns = time.time_ns()
        failure = ""
        try:
            senders[kind](number)
        except (OSError, http.client.HTTPException, Refused) as error:
            failure = repr(error)
        wait_ns = time.time_ns() - sent_ns
        with output:
            print(kind, number, sent_ns, wait_ns, failure, flush=True)

    due = time.monotonic()
    for number, kind in enumerate(itertools.cycle(LOAD_KINDS), first_number()):
        while select.select([sys.stdin], [], [], max(0, due - time.monotonic()))[0]:
            if not os.read(sys.stdin.fileno(), 1):
                # Python waits for the threads before it exits.
                return
            threading.Thread(target=send, args=("slow", 0)).start()
        threading.Thread(target=send, args=(kind, number)).start()
        due += 1 / len(LOAD_KINDS)


def list_rows(site: Site) -> None:
    for number, check in site.rows():
        try:
            check()
            print(number)
        except Refused as refusal:
            print(number, refusal)


def main(directory: str) -> None:
    products: dict[str, Callable[[], Site]] = {
        "wordpress": WordPress,
        "django": Django,
        "gitea": partial(Gitea, directory),
        "mediawiki": MediaWiki,
        "pictures": Pictures,
        "notes": Notes,
    }
    site = products[PRODUCT]()
    if VERB == "ping":
        request("GET", site.PING)
    elif VERB == "prepare":
        site.prepare()
    elif VERB == "write":
        write_steadily(site.write, site.INTERVAL_S)
    elif VERB == "write-once":
        site.write(int(sys.argv[5]))
    elif VERB == "load" and isinstance(site, WordPress | Django):
        send_load(site)
    elif VERB == "open-issues" and isinstance(site, Gitea):
        write_steadily(site.open_issue, site.INTERVAL_S)
    elif VERB == "issues" and isinstance(site, Gitea):
        print(*site.issues())
    elif VERB == "list":
        list_rows(site)
    elif VERB == "create" and isinstance(site, Gitea):
        site.create(sys.argv[5])
        site.push(sys.argv[5], 0)
    elif VERB == "delete" and isinstance(site, Gitea):
        request("DELETE", f"{site.REPOSITORIES}/{sys.argv[5]}")
    else:
        sys.exit(f"{PRODUCT} has no verb {VERB}")


if (PRODUCT, VERB) == ("ledger", "load"):
    send_load(Ledger())
else:
    with tempfile.TemporaryDirectory() as scratch:
        main(scratch)
