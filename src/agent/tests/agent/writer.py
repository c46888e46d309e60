"""Programs that write to a directory while an agent reads it, and the check of their files."""

import ctypes
import fcntl
import mmap
import os
import random
import sqlite3
import struct
import sys
import threading
import time

PAGE = 4096
PAGES = 256
ACCOUNTS = 2000
JOURNAL_MODES = ("wal", "delete")
USERFAULTFD = {"x86_64": 323, "aarch64": 282}
UFFDIO_API = 0xC018AA3F
UFFDIO_REGISTER = 0xC020AA00


def mapped(directory: str) -> mmap.mmap:
    with open(os.path.join(directory, "mapped"), "w+b") as file:
        file.truncate(PAGES * PAGE)
        return mmap.mmap(file.fileno(), 0)


def busy(directory: str) -> None:
    """Moves money between accounts, and writes the count of the moves to each mapped page."""
    pages = mapped(directory)
    database = sqlite3.connect(os.path.join(directory, "db"))
    database.execute("pragma synchronous = off")
    database.execute("create table accounts (id integer primary key, money, padding)")
    database.executemany("insert into accounts values (?, 0, zeroblob(300))", zip(range(ACCOUNTS)))
    database.execute("create index by_money on accounts (money)")
    database.commit()
    print(flush=True)
    parent, count = os.getppid(), 0
    while os.getppid() == parent:
        count += 1
        for account, money in ((count * 7, count), (count * 911, -count)):
            update = "update accounts set money = money + ? where id = ?"
            database.execute(update, (money, account % ACCOUNTS))
        database.commit()
        for page in range(PAGES):
            pages[page * PAGE : page * PAGE + 8] = count.to_bytes(8, "little")


def check(directory: str) -> None:
    """Fails unless the files are those of `busy` at one instant."""
    with open(os.path.join(directory, "mapped"), "rb") as file:
        counts = [int.from_bytes(file.read(PAGE)[:8], "little") for _ in range(PAGES)]
    assert counts == sorted(counts, reverse=True) and counts[0] - counts[-1] <= 1
    database = sqlite3.connect(os.path.join(directory, "db"))
    assert database.execute("pragma integrity_check").fetchall() == [("ok",)]
    totals = database.execute("select sum(money), count(*) from accounts").fetchall()
    assert totals == [(0, ACCOUNTS)]


def quiet(directory: str) -> None:
    """Writes each line of the input to a mapped page, and prints if that has changed the stamp."""
    pages, path = mapped(directory), os.path.join(directory, "mapped")
    print(flush=True)
    for line in sys.stdin.buffer:
        before = os.stat(path).st_ctime_ns
        time.sleep(0.02)
        pages[: len(line)] = line
        print(os.stat(path).st_ctime_ns != before, flush=True)


def shop(directory: str) -> None:
    """Stores an upload, and then its row in a database of each journal mode, at random times."""
    databases = [sqlite3.connect(os.path.join(directory, mode)) for mode in JOURNAL_MODES]
    for position, database in enumerate(databases):
        database.execute(f"pragma journal_mode = {JOURNAL_MODES[position]}")
        database.execute("pragma wal_autocheckpoint = 20")
        database.execute("create table uploads (id integer primary key, token unique)")
    os.mkdir(os.path.join(directory, "uploads"))
    print(flush=True)
    parent, count = os.getppid(), 0
    while os.getppid() == parent:
        count += 1
        with open(os.path.join(directory, "uploads", str(count)), "w") as upload:
            upload.write(str(count))
        for database in databases:
            database.execute("insert into uploads values (?, randomblob(900))", (count,))
            database.commit()
        time.sleep(random.expovariate(10))


def check_shop(directory: str) -> None:
    """Prints the number of rows, and fails unless the files are those of `shop` at one instant."""
    counts = [len(os.listdir(os.path.join(directory, "uploads")))]
    for mode in JOURNAL_MODES:
        database = sqlite3.connect(os.path.join(directory, mode))
        assert database.execute("pragma integrity_check").fetchall() == [("ok",)]
        counts.append(database.execute("select count(*) from uploads").fetchone()[0])
    assert counts == sorted(counts, reverse=True) and counts[0] - counts[-1] <= 1, counts
    for count in range(1, counts[1] + 1):
        with open(os.path.join(directory, "uploads", str(count))) as upload:
            assert upload.read() == str(count)
    print(counts[-1])


def stall(directory: str) -> None:
    """Writes a page of zeros to `table`. The write sets the stamp, and waits 2 s for its buffer."""
    faults = ctypes.CDLL(None).syscall(USERFAULTFD[os.uname().machine], 0)
    assert faults >= 0, "userfaultfd needs root"
    fcntl.ioctl(faults, UFFDIO_API, struct.pack("3Q", 0xAA, 0, 0))
    buffer = mmap.mmap(-1, PAGE, mmap.MAP_PRIVATE)
    address = ctypes.addressof(ctypes.c_char.from_buffer(buffer))
    fcntl.ioctl(faults, UFFDIO_REGISTER, struct.pack("4Q", address, mmap.PAGESIZE, 1, 0))
    table = os.open(os.path.join(directory, "table"), os.O_WRONLY)
    threading.Thread(target=os.write, args=(table, buffer)).start()
    os.read(faults, 32)
    print(flush=True)
    time.sleep(2)
    os.close(faults)


VERBS = {verb.__name__: verb for verb in (busy, check, quiet, shop, check_shop, stall)}
VERBS[sys.argv[1]](sys.argv[2])
