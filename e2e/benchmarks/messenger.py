"""The latency of the conversation list and of search, the memory of file transfers, and the rows that a room message writes."""

import argparse
import json
import math
import os
import re
import sqlite3
import subprocess
import sys
import threading
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

from .client import MESSAGE, REQUEST, Session, connect, frame, register
from .databases import Sqlite
from .node import Site, fresh_site
from .repartition import row
from .support import Figures, spread

ADD_FRIEND, FRIENDS, NEW_ROOM, ADD_MEMBER = 4, 5, 8, 12
PAGE = 50
UNREAD_MAX = 100
LISTED_MAX = 10_000
THREADS = 16
TEXT = "A chat message of a typical length, which is about eighty characters or less."
ROOM_MESSAGES = 100
MEGABYTE = 10**6
SEARCH_RUNS = 3
SEND_WINDOW = 200
# Only the oldest message has it, so that finding it takes a whole scan.
RARE_TEXT = "明天一起吃饭"
OTHERS_LOAD = "direct --pairs 8 --rate 1000"
# Marks everything as delivered to the account with the longest list, so that its login has no backlog.
DELIVER_ALL = """
INSERT INTO tim_member (slot, conversation, account, class, position, version)
SELECT slot, conversation,
    (SELECT account FROM tim_account_conversation GROUP BY account ORDER BY count(*) DESC LIMIT 1), 0, head, 1
FROM tim_conversation WHERE true
ON CONFLICT (slot, conversation, account, class) DO UPDATE SET position = excluded.position
"""
# The rows belong to no account, so the list searches them like real ones but never decrypts them.
ADD_READ_POSITION = """
INSERT INTO tim_member_state (slot, conversation, account, pinned, sealed, version)
SELECT slot, conversation, '{account}', 0, '{sealed}', 1 FROM tim_conversation WHERE true ON CONFLICT DO NOTHING
"""


@contextmanager
def serving(site: Site, node: Path) -> Iterator[int]:
    """Runs the node at its highest feature level, and yields its process ID."""

    def is_upgraded() -> bool:
        with connect(site.ports["admin"]) as connection:
            connection.request("GET", "/status")
            level = json.load(connection.getresponse())["featureLevel"]
        return bool(level["active"] == level["supported"])

    with site.running(node) as pid:
        until("the highest feature level", is_upgraded)
        yield pid


def until(what: str, is_reached: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 60
    while not is_reached():
        if time.monotonic() > deadline:
            sys.exit(f"timed out waiting for {what}")
        time.sleep(0.05)


def in_parallel(work: Callable[[int], str], count: int) -> list[str]:
    with ThreadPoolExecutor(THREADS) as pool:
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
    return " / ".join(f"{times[math.ceil(share * samples) - 1]:.1f}" for share in (0.5, 0.99, 1))


def synced_token(session: Session, count: int) -> str:
    """Pages through the whole list, which must have that many conversations."""
    page: Figures = {"token": "", "more": True}
    while page["more"]:
        page = session.call("conversations", limit=100, token=page["token"])
        count -= len(page.get("conversations", []))
    if count != 0:
        sys.exit(f"the list lacks {count} conversations")
    return str(page["token"])


def request_friendships(site: Site, token: str, owner: str, numbers: range) -> None:
    """Registers the peers, and sends the requests through the admin API, which takes them in parallel."""

    def work(thread: int) -> str:
        with connect(site.ports["admin"]) as connection:
            for number in numbers[thread::THREADS]:
                path = f"/api/v1/accounts/{owner}/roster/{register(site.ports['client'], f'peer-{number}')}"
                connection.request("PUT", path, headers={"Authorization": f"Bearer {token}"})
                response = connection.getresponse()
                if (body := response.read()) or response.status != 204:
                    sys.exit(f"the friend request failed with {response.status}: {body!r}")
        return ""

    in_parallel(work, THREADS)


def grow_list(options: argparse.Namespace, site: Site, token: str, owner: str, numbers: range) -> None:
    """Only the newest page gets messages. A request reads no message of any other conversation."""

    def write(index: int) -> str:
        with closing(Session(site.ports["client"], f"peer-{numbers[-1 - index]}")) as session:
            session.write(frame(REQUEST, {"rtype": ADD_FRIEND, "node": owner, "reqStr": ""}))
            session.receive(MESSAGE, lambda notice: notice.get("bnType") == FRIENDS)
            return str(session.send(direct(owner), options.unread))

    request_friendships(site, token, owner, numbers)
    in_parallel(write, PAGE)
    site.database.sql(DELIVER_ALL)
    for letter in "ab" if options.read_positions else "":
        site.database.sql(ADD_READ_POSITION.format(account=letter * 16, sealed=letter * 100))
    if not isinstance(site.database, Sqlite):
        site.database.sql("VACUUM ANALYZE")


def conversation_list(options: argparse.Namespace, site: Site, token: str) -> None:
    """Grows one account's list to each size in turn. The first sample of each size fills the cache."""
    port, unread, sizes = site.ports["client"], min(options.unread, UNREAD_MAX), sorted(options.conversations)
    steps = [range(before, count) for before, count in zip([0, *sizes], sizes, strict=False)]
    if any(len(numbers) < PAGE for numbers in steps):
        sys.exit(f"each size of --conversations must add at least {PAGE} to the one before")
    owner = register(port, "owner")

    def is_first_page(page: Figures) -> bool:
        shown = [(one["preview"]["dataString"], one["unread"]) for one in page["conversations"]]
        return shown == [(TEXT, unread)] * PAGE

    for numbers in steps:
        grow_list(options, site, token, owner, numbers)
        count, title = numbers.stop, site.database.title
        target = f"p99 under {50 if count <= 2_000 else 100}"
        with closing(Session(port, "owner")) as session:
            session.catch_up()
            result = latency(session, options.samples, is_first_page)
            workload = f"{title}: first {PAGE} of {count:,} conversations, {unread} unread each"
            row(f"{workload}, p50 / p99 / max, ms", result, target)
            synced = synced_token(session, min(count, LISTED_MAX))
            result = latency(session, options.samples, lambda page: not page.get("conversations"), token=synced)
            row(f"{title}: unchanged sync of {count:,} conversations, p50 / p99 / max, ms", result, target)


def conversation_lists(options: argparse.Namespace, root: Path) -> None:
    command = [str(options.node), "admin-token", "bench", "--role", "operate"]
    made = subprocess.run(command, capture_output=True, text=True, check=True)
    (root / "administrators.toml").write_text(made.stdout)
    token = next(line for line in made.stderr.splitlines() if line.startswith("tim-admin-"))
    for engine in options.databases:
        with (
            fresh_site(options, root, engine, f'admin.tokens_file = "{root}/administrators.toml"\n') as site,
            serving(site, options.node),
        ):
            conversation_list(options, site, token)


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


def fill_rooms(session: Session, rooms: int, messages: int) -> None:
    """Writes to the rooms in turn, so that a search has to merge them."""
    ids = [session.request(rtype=NEW_ROOM, node="topic", reqInt=1)["n"] for _ in range(rooms)]
    window = min(SEND_WINDOW, math.ceil(messages / rooms))
    session.send({"msType": 3, "roomTid": {"node": ids[0]}, "dataString": RARE_TEXT})
    for turn, sent in enumerate(range(1, messages, window)):
        message = {"msType": 3, "roomTid": {"node": ids[turn % rooms]}, "dataString": TEXT}
        session.send(message, min(window, messages - sent))


def whole_scan(session: Session) -> list[float]:
    """Finds the oldest message, and returns the milliseconds of each request."""
    page: Figures = {"token": "", "more": True}
    times, found = [], []
    while page["more"]:
        started = time.perf_counter()
        page = session.call("search", text=RARE_TEXT[2:], token=page["token"])
        times.append(1000 * (time.perf_counter() - started))
        found += [item["message"]["dataString"] for item in page.get("messages", [])]
    if found != [RARE_TEXT]:
        sys.exit(f"unexpected search results: {found[:10]}")
    return times


def full_page(session: Session) -> float:
    started = time.perf_counter()
    if len(session.call("search", text="TYPICAL", limit=PAGE)["messages"]) != PAGE:
        sys.exit("the first page of a frequent word is not full")
    return 1000 * (time.perf_counter() - started)


def delivery_p99(site: Site, pid: int, searching: Session | None) -> float:
    """Runs other accounts' load, while a session searches without pause if one is given."""
    is_over, load = threading.Event(), f"{OTHERS_LOAD} --duration {site.options.search_duration}"

    def scan() -> None:
        while searching and not is_over.is_set():
            whole_scan(searching)

    with ThreadPoolExecutor(1) as pool:
        scans = pool.submit(scan)
        try:
            return float(site.load(pid, load)["delivery"]["p99Milliseconds"])
        finally:
            is_over.set()
            scans.result()


def search(options: argparse.Namespace, site: Site, pid: int) -> None:
    port, runs = site.ports["client"], range(SEARCH_RUNS)
    for rooms in options.search_rooms:
        name = f"searcher-{rooms}"
        title = f"{site.database.title}, {options.search_messages:,} messages, {rooms:,} room(s)"
        register(port, name)
        with closing(Session(port, name)) as session:
            session.catch_up()
            fill_rooms(session, rooms, options.search_messages)
            if not isinstance(site.database, Sqlite):
                site.database.sql("VACUUM ANALYZE")
            frequent, scans = [full_page(session) for _ in runs], [whole_scan(session) for _ in runs]
            row(f"{title}: first page of a frequent word, ms", spread(frequent), "under 1,000")
            row(f"{title}: first page of a rare word, ms", spread([times[0] for times in scans]), "under 1,000")
            row(f"{title}: whole scan, {len(scans[-1])} request(s), ms", spread([sum(times) for times in scans]))
            pairs = [(delivery_p99(site, pid, None), delivery_p99(site, pid, session)) for _ in runs]
            result = f"{spread([idle for idle, _ in pairs])} / {spread([busy for _, busy in pairs])}"
            row(f"{title}: others' delivery p99 without / with a search, ms", result, "less than doubled")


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
    if "list" in options.workloads:
        conversation_lists(options, root)
    if "rooms" in options.workloads:
        with fresh_site(options, root, "sqlite") as site, serving(site, options.node):
            room_writes(options, site)
    for engine in options.databases if "search" in options.workloads else []:
        with (
            fresh_site(options, root, engine, "search.requests_per_minute = 0\n") as site,
            serving(site, options.node) as pid,
        ):
            search(options, site, pid)
    size = options.megabytes * MEGABYTE
    for title, keys in attachment_stores(options, root) if "files" in options.workloads else []:
        keys |= {"file_bytes_max": size, "quota_bytes": 2 * size}
        config = "".join(f"attachments.{key} = {json.dumps(value)}\n" for key, value in keys.items())
        with fresh_site(options, root, "sqlite", config) as site, serving(site, options.node) as pid:
            transfer(options, site.ports["client"], pid, title)
