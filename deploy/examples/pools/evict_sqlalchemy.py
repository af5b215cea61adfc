"""Makes a SQLAlchemy pool close its connections when a file is touched. No query fails.

Call `evict_on_touch(engine, Path("/run/app/evict"))` in each process of the application, after it has forked. Then give the
traffic script `--evict "touch /run/app/evict"`.
"""

import threading
import time
import weakref
from pathlib import Path

from sqlalchemy import Engine, event
from sqlalchemy.engine.interfaces import DBAPIConnection
from sqlalchemy.pool import ConnectionPoolEntry, Pool

POLL_SECONDS = 0.05


def evict_on_touch(engine: Engine, trigger: Path) -> None:
    """From now on, a touch closes the idle connections at once, and the others when they are returned."""

    @event.listens_for(engine, "checkout")
    def note_touch(_connection: DBAPIConnection, entry: ConnectionPoolEntry, _proxy: object) -> None:
        entry.info["touched_ns"] = _touched_ns(trigger)

    # Disposing of a pool leaves the connections that are in use open.
    @event.listens_for(engine, "checkin")
    def close_if_touched(connection: DBAPIConnection | None, entry: ConnectionPoolEntry) -> None:
        if connection is not None and entry.info.get("touched_ns") != _touched_ns(trigger):
            entry.invalidate()

    threading.Thread(target=_dispose_on_touch, args=(engine, trigger, _touched_ns(trigger)), daemon=True).start()


def _dispose_on_touch(engine: Engine, trigger: Path, seen_ns: int) -> None:
    # A connection that was taken just after a touch returns to the pool that the engine has replaced.
    replaced: weakref.WeakSet[Pool] = weakref.WeakSet()

    while True:
        time.sleep(POLL_SECONDS)
        touched_ns = _touched_ns(trigger)

        if touched_ns != seen_ns:
            seen_ns = touched_ns
            for pool in list(replaced):
                pool.dispose()
            replaced.add(engine.pool)
            engine.dispose()


def _touched_ns(trigger: Path) -> int:
    try:
        return trigger.stat().st_mtime_ns
    except FileNotFoundError:
        return 0
