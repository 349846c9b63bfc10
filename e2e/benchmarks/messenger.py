"""The conversation list's latency, the memory of file transfers, and the rows that a room message writes."""

import argparse
import json
import math
import os
import re
import sqlite3
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

from .client import MESSAGE, REQUEST, Session, connect, frame, register
from .databases import Sqlite
from .node import Site, fresh_site
from .repartition import row
from .support import Figures

ADD_FRIEND, FRIENDS, NEW_ROOM, ADD_MEMBER = 4, 5, 8, 12
PAGE = 50
UNREAD_MAX = 100
TEXT = "A chat message of a typical length, which is about eighty characters or less."
ROOM_MESSAGES = 100
MEGABYTE = 10**6


@contextmanager
def serving(options: argparse.Namespace, site: Site) -> Iterator[int]:
    """Runs the node at its highest feature level, and yields its process ID."""

    def is_upgraded() -> bool:
        with connect(site.ports["admin"]) as connection:
            connection.request("GET", "/status")
            level = json.load(connection.getresponse())["featureLevel"]
        return bool(level["active"] == level["supported"])

    with site.running(options.node) as pid:
        until("the highest feature level", is_upgraded)
        yield pid


def until(what: str, is_reached: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 60
    while not is_reached():
        if time.monotonic() > deadline:
            sys.exit(f"timed out waiting for {what}")
        time.sleep(0.05)


def in_parallel(work: Callable[[int], str], count: int) -> list[str]:
    with ThreadPoolExecutor(16) as pool:
        return list(pool.map(work, range(count)))


def direct(to: str) -> Figures:
    return {"msType": 2, "toTid": {"node": to}, "dataString": TEXT}


def latency(session: Session, samples: int, is_right: Callable[[Figures], bool], **request: object) -> str:
    """Includes the client's JSON encoding and decoding."""
    times = []
    for _ in range(samples):
        started = time.perf_counter()
        page = session.call("conversations", limit=PAGE, **request)
        times.append(1000 * (time.perf_counter() - started))
        if not is_right(page):
            sys.exit(f"unexpected page: {json.dumps(page)[:2000]}")
    times.sort()
    return " / ".join(f"{times[math.ceil(share * samples) - 1]:.1f}" for share in (0.5, 0.99))


def await_listed(session: Session, token: str, count: int) -> str:
    """Syncs until that many more conversations have been listed, and returns the token."""

    def sync() -> bool:
        nonlocal token, count
        page = session.call("conversations", limit=100, token=token)
        token, count = page["token"], count - len(page.get("conversations", []))
        return count == 0 and not page["more"]

    until("the conversation list", sync)
    return token


def request_friendships(session: Session, peers: list[str]) -> None:
    """A friend request has no response, so the list shows when a batch is stored."""
    token = ""
    for start in range(0, len(peers), 100):
        batch = peers[start : start + 100]
        for peer in batch:
            session.write(frame(REQUEST, {"rtype": ADD_FRIEND, "node": peer, "reqStr": ""}))
        token = await_listed(session, token, len(batch))


def conversation_list(options: argparse.Namespace, site: Site) -> None:
    port, count, title = site.ports["client"], options.conversations, site.database.title
    owner = register(port, "owner")
    peers = in_parallel(lambda number: register(port, f"peer-{number}"), count)
    with closing(Session(port, "owner")) as session:
        request_friendships(session, peers)

    def write(number: int, messages: int, accept: bool) -> str:
        with closing(Session(port, f"peer-{number}")) as session:
            if accept:
                session.write(frame(REQUEST, {"rtype": ADD_FRIEND, "node": owner, "reqStr": ""}))
                session.receive(MESSAGE, lambda notice: notice.get("bnType") == FRIENDS)
            return str(session.send(direct(owner), messages))

    def first_page(session: Session, unread: int) -> None:
        expected = [(TEXT, unread)] * min(PAGE, count)

        def is_right(page: Figures) -> bool:
            return [(one["preview"]["dataString"], one["unread"]) for one in page["conversations"]] == expected

        session.catch_up()
        # Confirmations are written in the background.
        time.sleep(2)
        workload = f"{title}: first {PAGE} of {count:,} conversations, {unread} unread each, p50 / p99, ms"
        row(workload, latency(session, options.samples, is_right), "p99 under 50")

    in_parallel(lambda number: write(number, options.unread, accept=True), count)
    with closing(Session(port, "owner")) as session:
        first_page(session, min(options.unread, UNREAD_MAX))
        token = await_listed(session, "", count)
        result = latency(session, options.samples, lambda page: not page.get("conversations"), token=token)
        row(f"{title}: unchanged sync of {count:,} conversations, p50 / p99, ms", result)
    in_parallel(lambda number: write(number, UNREAD_MAX, accept=False), min(PAGE, count))
    with closing(Session(port, "owner")) as session:
        first_page(session, UNREAD_MAX)


@contextmanager
def counted_writes(database: Sqlite) -> Iterator[dict[str, int]]:
    """Counts inserted, updated and deleted rows by table, with triggers. The result is filled in at the end."""
    counts: dict[str, int] = {}
    with closing(sqlite3.connect(database.path, timeout=30, isolation_level=None)) as connection:
        tables = connection.execute("SELECT name FROM sqlite_master WHERE type = 'table' AND name LIKE 'tim%'")
        triggers = [(table, verb) for (table,) in tables.fetchall() for verb in ("INSERT", "UPDATE", "DELETE")]
        connection.execute("CREATE TABLE writes (name TEXT)")
        for table, verb in triggers:
            action = f"INSERT INTO writes VALUES ('{table}')"
            connection.execute(f"CREATE TRIGGER {table}_{verb} AFTER {verb} ON {table} BEGIN {action}; END")
        yield counts
        for table, verb in triggers:
            connection.execute(f"DROP TRIGGER {table}_{verb}")
        counts.update(connection.execute("SELECT name, count(*) FROM writes GROUP BY name"))
        connection.execute("DROP TABLE writes")


def room_writes(options: argparse.Namespace, site: Site) -> None:
    """Only the sender is online. An online device also moves its delivery cursor, as the sender does in tim_member."""
    assert isinstance(site.database, Sqlite)
    port = site.ports["client"]
    register(port, "founder")
    members = in_parallel(lambda number: register(port, f"member-{number}"), max(options.members) - 1)
    with closing(Session(port, "founder")) as session:
        session.catch_up()
        for size in options.members:
            room = session.request(rtype=NEW_ROOM, node="topic", reqInt=1)["n"]
            for member in members[: size - 1]:
                session.request(rtype=ADD_MEMBER, node=room, node2=member)
            if session.call("conversations", limit=1)["conversations"][0]["members"] != size:
                sys.exit(f"the room does not have {size} members")
            with counted_writes(site.database) as counts:
                for _ in range(ROOM_MESSAGES):
                    session.send({"msType": 3, "roomTid": {"node": room}, "dataString": TEXT})
                time.sleep(1)
            tables = ", ".join(f"`{table}` {rows / ROOM_MESSAGES:.2f}" for table, rows in counts.items())
            result = f"{sum(counts.values()) / ROOM_MESSAGES:.2f} ({tables})"
            row(f"Rows written per message, room of {size:,} with one member online", result, "independent of size")


def megabytes(pid: int, field: str) -> float:
    status = Path(f"/proc/{pid}/status").read_text()
    return int(re.findall(rf"{field}:\s+(\d+) kB", status)[0]) * 1024 / MEGABYTE


def transfer(options: argparse.Namespace, port: int, pid: int, title: str) -> None:
    """The node is new, so that the transfer cannot reuse memory that an earlier workload has freed."""
    account, content = register(port, "uploader"), os.urandom(options.megabytes * MEGABYTE)
    with closing(Session(port, "uploader")) as session, connect(port) as connection:
        session.catch_up()
        session.send(direct(account))
        before = megabytes(pid, "VmRSS")

        def report(what: str, started: float) -> None:
            speed = options.megabytes / (time.monotonic() - started)
            result = f"{megabytes(pid, 'VmHWM') - before:.1f} MB at {speed:.0f} MB/s"
            row(f"{title}: added peak RSS after {what} {options.megabytes} MB", result, "under 16 MB")

        upload = session.call("upload", peer=account, name="file", size=len(content))["attachment"]
        started = time.monotonic()
        connection.request("PUT", upload["path"], content)
        response = connection.getresponse()
        if (body := response.read()) or response.status != 201:
            sys.exit(f"the upload failed with {response.status}: {body!r}")
        report("uploading", started)
        mid = session.send(direct(account) | {"extend": {"tim.attachment": upload["id"]}})
        started = time.monotonic()
        connection.request("GET", session.call("download", peer=account, mid=mid)["attachment"]["path"])
        downloaded = connection.getresponse().read()
        report("also downloading", started)
        if downloaded != content:
            sys.exit(f"the download differs from the upload: {downloaded[:200]!r}")
        # Revoking deletes the file from the bucket.
        session.send(direct(account) | {"odType": 2, "mid": mid})
        until("the file's deletion", lambda: session.call("info")["limits"]["attachmentUsedBytes"] == 0)


def attachment_stores(options: argparse.Namespace, root: Path) -> Iterator[tuple[str, dict[str, object]]]:
    (root / "attachments").mkdir()
    yield "Directory", {"directory": str(root / "attachments")}
    if options.s3:
        endpoint, bucket, access_key_id, secret_access_key = options.s3
        yield (
            "S3",
            {
                "s3.endpoint": endpoint,
                "s3.bucket": bucket,
                "s3.access_key_id_file": os.path.abspath(access_key_id),
                "s3.secret_access_key_file": os.path.abspath(secret_access_key),
            },
        )


def messenger(options: argparse.Namespace, root: Path) -> None:
    print("| Workload | Result | Target |\n|---|---|---|")
    for engine in options.databases if "list" in options.workloads else []:
        with fresh_site(options, root, engine) as site, serving(options, site):
            conversation_list(options, site)
    if "rooms" in options.workloads:
        with fresh_site(options, root, "sqlite") as site, serving(options, site):
            room_writes(options, site)
    size = options.megabytes * MEGABYTE
    for title, keys in attachment_stores(options, root) if "files" in options.workloads else []:
        keys |= {"file_bytes_max": size, "quota_bytes": 2 * size}
        config = "".join(f"attachments.{key} = {json.dumps(value)}\n" for key, value in keys.items())
        with fresh_site(options, root, "sqlite", config) as site, serving(options, site) as pid:
            transfer(options, site.ports["client"], pid, title)
