"""Checks two backups of shop/web, which has the directories that are given as arguments.

A write to a dirty mapped page changes no time, so the next backup has it only if the one before has
flushed the page. For each directory, prints whether the second backup has opened a resting file.
"""

import ctypes
import mmap
import os
import select
import subprocess
import sys
import tarfile
import time

IN_OPEN = 0x20
# The age from which the agent trusts the times of a file, and a margin.
SETTLE_SECONDS = 3
ARCHIVE = "/root/backup.tar"


def jaco(*arguments: str) -> None:
    subprocess.run(["jaco", "--request-timeout", "60s", *arguments], check=True, stdout=sys.stderr)


def create_files(directory: str) -> mmap.mmap:
    with open(os.path.join(directory, "resting"), "w") as resting:
        resting.write("resting")
    with open(os.path.join(directory, "mapped"), "w+b") as file:
        file.write(bytes(mmap.PAGESIZE))
        file.flush()
        return mmap.mmap(file.fileno(), 0)


def watch_opens(path: str) -> int:
    libc = ctypes.CDLL(None)
    watch: int = libc.inotify_init()
    assert libc.inotify_add_watch(watch, path.encode(), IN_OPEN) >= 0
    return watch


def mapped_files_of_the_backup() -> list[bytes]:
    jaco("volume", "restore", "shop/web", "--output", ARCHIVE)
    contents = []
    with tarfile.open(ARCHIVE) as archive:
        for member in archive:
            file = archive.extractfile(member) if member.name.endswith("/mapped") else None
            if file is not None:
                contents.append(file.read().rstrip(b"\0"))
    os.remove(ARCHIVE)
    return contents


def main(directories: list[str]) -> None:
    pages = [create_files(directory) for directory in directories]
    for page in pages:
        page[:3] = b"old"
    time.sleep(SETTLE_SECONDS)
    jaco("volume", "backup", "shop/web")

    watches = [watch_opens(os.path.join(directory, "resting")) for directory in directories]
    for page in pages:
        page[:3] = b"new"
    jaco("volume", "backup", "shop/web")
    assert mapped_files_of_the_backup() == [b"new"] * len(directories)

    opened, _, _ = select.select(watches, [], [], 0)
    for directory, watch in zip(directories, watches, strict=True):
        print(directory, "is read again" if watch in opened else "rests")


main(sys.argv[1:])
