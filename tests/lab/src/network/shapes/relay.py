"""`relay.py TAP TAP DELAY LOSS` passes frames between two TAP interfaces until stdin closes.

Each frame is dropped with the probability LOSS, or else delayed by DELAY seconds. It stands in for
netem, which some kernels lack.
"""

import fcntl
import os
import random
import select
import struct
import sys
import time
from collections import deque

TUNSETIFF = 0x400454CA
IFF_TAP = 0x0002
IFF_NO_PI = 0x1000
FRAME_MAX = 65536


def attach(name: str) -> int:
    tap = os.open("/dev/net/tun", os.O_RDWR)
    fcntl.ioctl(tap, TUNSETIFF, struct.pack("16sH22x", name.encode(), IFF_TAP | IFF_NO_PI))
    return tap


def relay(near: int, far: int, delay: float, loss: float) -> None:
    opposite = {near: far, far: near}
    waiting: deque[tuple[float, int, bytes]] = deque()
    while True:
        timeout = max(0, waiting[0][0] - time.monotonic()) if waiting else None
        readable, _, _ = select.select([sys.stdin.fileno(), near, far], [], [], timeout)
        if sys.stdin.fileno() in readable:
            return
        for tap in readable:
            frame = os.read(tap, FRAME_MAX)
            if random.random() >= loss:
                waiting.append((time.monotonic() + delay, opposite[tap], frame))
        while waiting and waiting[0][0] <= time.monotonic():
            _, tap, frame = waiting.popleft()
            os.write(tap, frame)


relay(attach(sys.argv[1]), attach(sys.argv[2]), float(sys.argv[3]), float(sys.argv[4]))
