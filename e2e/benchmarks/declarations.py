"""Compares a backend's declarations of users and a room with `tim bulk-import` of the same."""

import argparse
import itertools
import json
import sys
import time
from collections.abc import Callable
from pathlib import Path

from .databases import Postgres
from .deployment import Shape
from .results import Rows
from .servers import Server, local_clusters, repeat_on
from .support import Figures

BATCH_ACCOUNTS = 1_000
# The tables of accounts, rooms and their entries. The nodes write to others by themselves.
TABLES = ["account", "account_conversation", "conversation", "message", "room", "room_member"]


def put(server: Server, path: str, body: Figures) -> None:
    if refused := server.call("PUT", path, body).get("refused"):
        sys.exit(f"PUT {path} refused names: {refused[:3]}")


def declare(server: Server, names: list[str], room: str) -> None:
    for first in range(0, len(names), BATCH_ACCOUNTS):
        batch = {name: {"nickname": name} for name in names[first : first + BATCH_ACCOUNTS]}
        put(server, "/accounts", {"accounts": batch})
    members = [f"name:{name}" for name in names[: server.options.members]]
    put(server, f"/rooms/name:{room}", {"topic": room, "members": members})


def write_records(path: Path, names: list[str], room: str, members: int) -> None:
    records: list[Figures] = [{"type": "account", "account": {"name": name}, "profile": {"nickname": name}} for name in names]
    records.append({"type": "room", "room": {"name": room}, "founder": {"name": names[0]}, "private": True, "topic": room})
    records += [{"type": "member", "room": {"name": room}, "account": {"name": name}} for name in names[1:members]]
    path.write_text("".join(f"{json.dumps(record)}\n" for record in records))


def row_versions(database: Postgres) -> set[str]:
    """Identifies each row by its place and the transaction that has written it."""
    selects = (f"SELECT '{table}', ctid::text, xmin::text FROM tim_{table}" for table in TABLES)
    return set(database.sql(" UNION ALL ".join(selects)).splitlines())


def timed(server: Server, work: Callable[[], object]) -> tuple[float, int]:
    """Returns the seconds that the work takes, and the rows that it writes."""
    server.await_quiet()
    before = row_versions(server.databases[0])
    started = time.monotonic()
    work()
    seconds = time.monotonic() - started
    return seconds, len(row_versions(server.databases[0]) - before)


def measure(options: argparse.Namespace, server: Server, run: int) -> Rows:
    imported, declared = ([f"{kind}{run}user{n}" for n in range(options.users)] for kind in ("imported", "declared"))
    path = server.host.directory / f"run{run}.jsonl"
    write_records(path, imported, f"imported{run}", options.members)
    for case in ("first", "repeat"):
        import_seconds, _ = timed(server, lambda: server.host.tim(f"bulk-import {path}"))
        seconds, rows = timed(server, lambda: declare(server, declared, f"declared{run}"))
        if case == "repeat" and rows:
            sys.exit(f"the repeated declarations wrote {rows} rows")
        values = {"Declarations, s": seconds, "Import, s": import_seconds, "Ratio": seconds / import_seconds}
        yield case, values | {"Rows written by the declarations": rows}


def declarations(options: argparse.Namespace, root: Path) -> None:
    if options.members > options.users:
        sys.exit("the room's members are among the users. Raise --users, or lower --members.")
    with local_clusters(options, root, Shape(1, 1), counts_statements=False) as servers:
        numbers = itertools.count()
        repeat_on(servers, lambda server: measure(options, server, next(numbers)))
