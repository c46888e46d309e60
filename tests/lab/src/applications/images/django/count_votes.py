"""A background worker, which queries ten times a second and outlasts errors."""

import signal
import sys
import time

from django.db import Error, connection

signal.signal(signal.SIGTERM, lambda *_: sys.exit())
while True:
    try:
        with connection.cursor() as cursor:
            cursor.execute("SELECT count(*) FROM votes")
            print("counted", *cursor.fetchone())
    except Error as error:
        print(repr(error))
    connection.close()
    time.sleep(0.1)
