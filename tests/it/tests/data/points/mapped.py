"""`load DIR` writes files through mmap. `check DIR` checks a point and prints its progress.

Rising numbers go round the pages of all files, so at any instant the pages hold consecutive ones.
Nothing is synced, and a write to a page that is already dirty changes no time of its file.
"""

import itertools
import mmap
import sys
import time
from pathlib import Path

FILES = 4
PAGES = 16


def pages(path: Path) -> list[memoryview]:
    with path.open("r+b") as file:
        memory = memoryview(mmap.mmap(file.fileno(), 0))
    return [memory[page * mmap.PAGESIZE :].cast("Q") for page in range(PAGES)]


verb, directory = sys.argv[1:]
paths = [Path(directory, str(number)) for number in range(FILES)]
if verb == "load":
    for path in paths:
        path.write_bytes(bytes(PAGES * mmap.PAGESIZE))
ring = [page for path in paths for page in pages(path)]
if verb == "load":
    for number in itertools.count():
        ring[number % len(ring)][0] = number
        if number == len(ring):
            print("ready", flush=True)
        time.sleep(0.001)
else:
    numbers = sorted(page[0] for page in ring)
    assert numbers == list(range(numbers[0], numbers[0] + len(ring))), numbers
    print(numbers[-1])
