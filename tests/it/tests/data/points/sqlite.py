"""`load DIR` writes two SQLite databases. `check DIR` checks a point and prints their progress."""

import random
import sqlite3
import sys
import time

ACCOUNTS = 10_000
JOURNALS = ("delete", "wal")
SCHEMA = """
CREATE TABLE accounts (id INTEGER PRIMARY KEY, balance INTEGER, filler BLOB);
CREATE INDEX balances ON accounts (balance);
CREATE TABLE history (n INTEGER PRIMARY KEY, amount INTEGER);
"""


def load(databases: list[sqlite3.Connection]) -> None:
    for journal, database in zip(JOURNALS, databases, strict=True):
        database.executescript(f"PRAGMA journal_mode = {journal}; {SCHEMA}")
        rows = ((account,) for account in range(ACCOUNTS))
        database.executemany("INSERT INTO accounts VALUES (?, 0, zeroblob(200))", rows)
        database.commit()
        # A transaction outgrows this cache, and so changes the file before it commits.
        database.executescript("PRAGMA cache_size = 10; PRAGMA wal_autocheckpoint = 200")
    print("ready", flush=True)
    while True:
        for database in databases:
            for _ in range(10):
                change = (random.randint(1, 1000), random.randrange(ACCOUNTS))
                database.execute("UPDATE accounts SET balance = balance + ? WHERE id = ?", change)
                database.execute("INSERT INTO history (amount) VALUES (?)", change[:1])
            time.sleep(0.01)
            database.commit()


def check(database: sqlite3.Connection) -> int:
    problems = database.execute("PRAGMA integrity_check").fetchall()
    assert problems == [("ok",)], problems
    count, amounts = database.execute("SELECT count(*), sum(amount) FROM history").fetchone()
    (balances,) = database.execute("SELECT sum(balance) FROM accounts").fetchone()
    assert amounts == balances, (amounts, balances)
    return int(count)


verb, directory = sys.argv[1:]
opened = [sqlite3.connect(f"{directory}/{journal}.db") for journal in JOURNALS]
if verb == "load":
    load(opened)
else:
    print(min(check(database) for database in opened))
