"""Busy clients of a SQLAlchemy pool with its defaults, which never retry. Each transaction prints "ok TOKEN" or "failed ERROR".

Usage: PORT USER PASSWORD DATABASE TRIGGER_FILE
"""

import itertools
import os
import sys
import threading
import time
from pathlib import Path

import sqlalchemy
from evict_sqlalchemy import evict_on_touch

CLIENTS = 4
PAUSE_SECONDS = 0.05

port, user, password, database, trigger = sys.argv[1:]
engine = sqlalchemy.create_engine(f"mysql+pymysql://{user}:{password}@127.0.0.1:{port}/{database}")
evict_on_touch(engine, Path(trigger))
tokens = itertools.count()


def book(token):
    try:
        with engine.begin() as connection:
            connection.exec_driver_sql(f"UPDATE account SET entries = entries + 1 WHERE id = {token % 100}")
            time.sleep(PAUSE_SECONDS)
            connection.exec_driver_sql(f"INSERT INTO entry (token) VALUES ({token})")
    except sqlalchemy.exc.SQLAlchemyError as error:
        return f"failed {error!r}"
    return f"ok {token}"


def run():
    for token in tokens:
        os.write(sys.stdout.fileno(), f"{book(token)}\n".encode())
        time.sleep(PAUSE_SECONDS)


for _ in range(CLIENTS):
    threading.Thread(target=run).start()
