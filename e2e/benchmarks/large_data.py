"""Measures requests on the largest account, room, message and tenant, and compares them with their targets."""

import argparse
import itertools
import json
import statistics
import sys
import time
from collections.abc import Callable, Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from urllib.parse import quote

from .client import NODES, USER_INFO, Session, frame
from .deployment import Shape
from .results import Results, Values
from .seed import PASSWORD, Accounts
from .servers import Server, local_clusters
from .statements import Totals
from .support import Figures
from .usage import cpu_seconds

PAGE = 100
SYNC_PAGES_MAX = 2_000
LOOKUP_NAMES = 1_000
REACTION_THREADS = 8
FEW_REACTIONS = 10
# The median of this many reactions counts, because the first write to a page after a checkpoint logs all of it.
REACTION_SAMPLES = 5
TENANT_ACCOUNTS, TENANT_ROOMS, TENANT_MESSAGES = 1_000, 500, 12_000
FIRST_MESSAGE_MILLIS = 1_700_000_000_000
# A run counts the median of this many orders, so that the node's jobs do not count.
COUNTED_ORDERS = 5
TIMED_ORDERS = 100
# The jobs have caught up with an import if a second has fewer rows than this.
IDLE_ROWS = 200
JOB_SECONDS_MAX = 900
# The highest acceptable median of a column.
TARGETS = {
    "Ratio of rows": 2,
    "Ratio of buffers": 2,
    "Rows of a page": 200,
    "Ratio of log bytes": 2,
    "Ratio of times": 3,
    "More statements": 0,
    "More rows": 0,
    "Ratio of CPU times": 1.2,
}


@contextmanager
def attempt(server: Server, title: str) -> Iterator[None]:
    """Reports a failure under its title, so that the other rows still run."""
    with server.case():
        try:
            yield
        except (OSError, SystemExit) as error:
            if isinstance(error, SystemExit) and not isinstance(error.code, str):
                raise
            sys.exit(f"{title}: {str(error)[:500]}")


def cost(server: Server, work: Callable[[], object]) -> Totals:
    server.await_quiet()
    server.counters[0].reset()
    work()
    return server.counters[0].totals()


def await_jobs(server: Server) -> None:
    deadline = time.monotonic() + JOB_SECONDS_MAX
    while cost(server, lambda: time.sleep(1)).rows >= IDLE_ROWS:
        if time.monotonic() > deadline:
            sys.exit(f"the node is still busy {JOB_SECONDS_MAX} s after the import")


def ids_of(server: Server, kind: str, names: list[Figures]) -> list[str]:
    batches = (names[first : first + LOOKUP_NAMES] for first in range(0, len(names), LOOKUP_NAMES))
    return [found for batch in batches for found in server.call("POST", "/import/lookup", {kind: batch})[kind]]


def account_ids(server: Server, accounts: Accounts) -> list[str]:
    return ids_of(server, "accounts", [accounts.named(number) for number in range(accounts.count)])


def import_room(server: Server, members: Accounts) -> str:
    """Returns the ID of a new room with these accounts, which must exist."""
    server.seed([members.room("room", 0)], (members.member("room", number) for number in range(1, members.count)))
    return ids_of(server, "rooms", [members.named("room")])[0]


@dataclass
class Shop:
    """Account 0 is in all rooms. Each other account is a buyer, and shares the room of its number with it."""

    server: Server
    people: Accounts
    ids: list[str]
    first_room: str
    # The buyers whose right to a profile no node has cached yet.
    new_buyers: Iterator[int]
    token: str = ""

    def session(self, number: int = 0) -> closing[Session]:
        session = Session(self.server.nodes[0].ports["client"], self.people.named(number)["name"], PASSWORD)
        session.catch_up()
        return closing(session)

    def mention(self) -> None:
        with self.session(1) as buyer:
            mentions = {"tim.mentions": self.ids[0]}
            buyer.send({"msType": 3, "roomTid": {"node": self.first_room}, "dataString": "Hello", "extend": mentions})

    def login(self) -> Totals:
        # This receives the backlog, so that the next login has nothing new.
        with self.session():
            pass
        sessions: list[closing[Session]] = []
        totals = cost(self.server, lambda: sessions.append(self.session()))
        with sessions[0]:
            return totals

    def first_page(self) -> Totals:
        with self.session() as session:
            return cost(self.server, lambda: session.call("conversations", limit=20))

    def sync_to_the_end(self, session: Session) -> None:
        for _ in range(SYNC_PAGES_MAX):
            page = session.call("conversations", limit=PAGE, token=self.token)
            self.token = page["token"]
            if not page["more"]:
                return
        sys.exit(f"the list has not ended after {SYNC_PAGES_MAX} pages")

    def sync(self) -> Totals:
        with self.session() as session:
            self.sync_to_the_end(session)
            self.mention()
            return cost(self.server, lambda: self.sync_to_the_end(session))

    def unread_total(self) -> Totals:
        path = f"/accounts/{self.ids[0]}/unread"
        self.server.call("GET", path)
        self.mention()
        return cost(self.server, lambda: self.server.call("GET", path))

    def profile(self, viewer: int, target: int) -> Totals:
        def read(session: Session) -> None:
            session.write(frame(NODES, {"ntype": USER_INFO, "nodelist": [self.ids[target]]}))
            if not session.receive(NODES).get("usermap"):
                sys.exit("the profile is missing")

        with self.session(viewer) as session:
            return cost(self.server, lambda: read(session))

    def newest_mention(self) -> Totals:
        def read(session: Session) -> None:
            page = session.call("mentions", limit=1)
            # A page can be empty before the last.
            while page["more"] and not page.get("messages"):
                page = session.call("mentions", limit=1, token=page["token"])
            if not page.get("messages"):
                sys.exit("the mention is missing")

        self.mention()
        with self.session() as session:
            return cost(self.server, lambda: read(session))


ACCOUNT_ROWS: dict[str, Callable[[Shop], Totals]] = {
    "login": Shop.login,
    "first page": Shop.first_page,
    "sync after one message": Shop.sync,
    "unread total after one message": Shop.unread_total,
    "a member's profile": lambda shop: shop.profile(0, next(shop.new_buyers)),
    "its profile, for a member": lambda shop: shop.profile(next(shop.new_buyers), 0),
    "newest mention": Shop.newest_mention,
}


def import_shop(server: Server, prefix: str, rooms: int) -> Shop:
    # Besides account 0 and the buyer that writes, each run needs two new buyers.
    people = Accounts(prefix, 2 + 2 * server.options.runs)
    if rooms < people.count:
        sys.exit(f"this many runs need at least {people.count} rooms")
    members = (people.member(f"room{number}", number) for number in range(1, people.count))
    server.seed(people.records(), (people.room(f"room{number}", 0) for number in range(rooms)), members)
    (first_room,) = ids_of(server, "rooms", [people.named("room1")])
    return Shop(server, people, account_ids(server, people), first_room, itertools.count(2))


def account(server: Server, add: Callable[[str, Values], None]) -> None:
    sizes = server.options.rooms
    shops = [import_shop(server, prefix, rooms) for prefix, rooms in zip(("usual", "large"), sizes, strict=True)]
    await_jobs(server)
    for title, measure in ACCOUNT_ROWS.items():
        with attempt(server, title):
            for _ in range(server.options.runs):
                usual, large = map(measure, shops)
                values: dict[str, float] = {}
                for name, few, many in (("rows", usual.rows, large.rows), ("buffers", usual.buffers, large.buffers)):
                    values |= {f"{sizes[0]:,} rooms: {name}": few, f"{sizes[1]:,} rooms: {name}": many}
                    values[f"Ratio of {name}"] = many / max(1, few)
                add(title, values)


@dataclass
class Marketplace:
    """Account 0 is the seller, and is in the room of every order. Each measured order has a new buyer."""

    server: Server
    people: Accounts
    ids: list[str]
    buyers: Iterator[int]
    imported: int = 0

    def grow_to(self, count: int) -> None:
        """Imports earlier orders, each with a buyer of its own and a message."""
        past, numbers = Accounts("past", count), range(self.imported, count)
        seller = self.people.named(0)
        message: Figures = {"type": "message", "from": seller, "text": "Thank you", "sentAt": FIRST_MESSAGE_MILLIS}
        self.server.seed(
            itertools.islice(past.records(), self.imported, None),
            (past.room(f"order{number}", number) for number in numbers),
            (past.member(f"order{number}", number) | {"account": seller} for number in numbers),
            (message | {"id": number, "room": past.named(f"order{number}")} for number in numbers),
        )
        self.imported = count
        await_jobs(self.server)

    def order(self) -> tuple[int, str]:
        """Returns the buyer and the room's ID."""
        buyer = next(self.buyers)
        path = f"/rooms/name:order-{buyer}"
        declared = self.server.call("PUT", path, {"members": [self.ids[0], self.ids[buyer]]})
        self.server.call("POST", f"{path}/messages", {"id": 1, "text": "Thank you"})
        return buyer, declared["room"]

    def open_page(self, buyer: int, room_id: str) -> None:
        with closing(Session(self.server.nodes[0].ports["client"], self.people.named(buyer)["name"], PASSWORD)) as session:
            session.catch_up()
            session.call("conversations", limit=20)
            if not session.call("history", room=room_id, limit=20).get("messages"):
                sys.exit("the order's message is missing")

    def measure(self) -> dict[str, float]:
        server, counter = self.server, self.server.counters[0]
        pids = (server.nodes[0].pid, server.databases[0].pid)
        server.await_quiet()
        before = sum(map(cpu_seconds, pids))
        placed = [self.order() for _ in range(TIMED_ORDERS)]
        millis = 1_000 * (sum(map(cpu_seconds, pids)) - before) / TIMED_ORDERS
        counts = [(cost(server, self.order).rows, counter.calls()) for _ in range(COUNTED_ORDERS)]
        pages = [cost(server, partial(self.open_page, *order)).rows for order in placed[:COUNTED_ORDERS]]
        rows, statements = map(statistics.median, zip(*counts, strict=True))
        return {"statements": statements, "rows": rows, "CPU ms": millis, "page": statistics.median(pages)}


def orders(server: Server, add: Callable[[str, Values], None]) -> None:
    sizes, runs = sorted(server.options.orders), server.options.runs
    people = Accounts("customer", 1 + measured_orders(server.options))
    server.seed(people.records())
    market = Marketplace(server, people, account_ids(server, people), itertools.count(1))
    measured = []
    for size in sizes:
        market.grow_to(size)
        measured.append([market.measure() for _ in range(runs)])
    for few, many in zip(*measured, strict=True):
        by_size = list(zip(sizes, (few, many), strict=True))
        values = {f"{size:,} orders: {name}": each[name] for name in ("statements", "rows", "CPU ms") for size, each in by_size}
        values |= {f"More {name}": many[name] - few[name] for name in ("statements", "rows")}
        add("a new order", values | {"Ratio of CPU times": many["CPU ms"] / few["CPU ms"]})
        values = {f"{size:,} orders: rows": each["page"] for size, each in by_size}
        add("a buyer's page", values | {"More rows": many["page"] - few["page"]})


def measured_orders(options: argparse.Namespace) -> int:
    return int(len(options.orders) * options.runs * (TIMED_ORDERS + COUNTED_ORDERS))


def room(server: Server, add: Callable[[str, Values], None]) -> None:
    members = Accounts("member", server.options.members)
    server.seed(members.records())
    ids = account_ids(server, members)
    room_id = ""
    with attempt(server, "declaration"):
        started = time.monotonic()
        room_id = server.call("PUT", "/rooms/name:everyone", {"members": ids})["room"]
        add(f"declaration of {members.count:,} members", {"Seconds": time.monotonic() - started})
    # A build that cannot declare the room still has its pages measured.
    path = f"/rooms/{room_id or import_room(server, members)}/members?limit={PAGE}"
    await_jobs(server)
    pages: list[Figures] = []

    def read_page() -> None:
        cursor = pages[-1].get("next") if pages else None
        pages.append(server.call("GET", f"{path}&cursor={quote(cursor)}" if cursor else path))

    for _ in range(server.options.runs):
        totals = cost(server, read_page)
        add(f"a page of {PAGE} members", {"Rows of a page": totals.rows, "Buffers": totals.buffers})


def reactions(server: Server, add: Callable[[str, Values], None]) -> None:
    fans = Accounts("fan", server.options.reactions)
    if fans.count < FEW_REACTIONS + REACTION_SAMPLES:
        sys.exit(f"set --reactions to at least {FEW_REACTIONS + REACTION_SAMPLES}")
    server.seed(fans.records())
    ids, room_id = account_ids(server, fans), import_room(server, fans)
    sent = server.call("POST", f"/accounts/{ids[0]}/messages", {"id": 1, "room": room_id, "text": "Hello"})
    await_jobs(server)

    def react(fan: str) -> None:
        server.call("PUT", f"/accounts/{fan}/rooms/{room_id}/history/{sent['message']['number']}/reaction", {"text": "+"})

    def log_bytes(fan: str) -> int:
        return cost(server, lambda: react(fan)).log_bytes

    def log_bytes_of_the_last(group: list[str]) -> float:
        with ThreadPoolExecutor(REACTION_THREADS) as pool:
            list(pool.map(react, group[:-REACTION_SAMPLES]))
        return statistics.median(map(log_bytes, group[-REACTION_SAMPLES:]))

    few, many = log_bytes_of_the_last(ids[:FEW_REACTIONS]), log_bytes_of_the_last(ids[FEW_REACTIONS:])
    values = {f"Log bytes of reaction {FEW_REACTIONS}": few, f"Of reaction {fans.count:,}": many}
    add("one more reaction", values | {"Ratio of log bytes": many / max(1, few)})


def tenant_records(people: Accounts) -> Iterator[Figures]:
    """Each room has two members, who also write to each other."""
    yield from people.records()
    yield from (people.room(f"room{number}", 2 * number) for number in range(TENANT_ROOMS))
    yield from (people.member(f"room{number}", 2 * number + 1) for number in range(TENANT_ROOMS))
    for number in range(TENANT_MESSAGES):
        turn, pair = divmod(number, TENANT_ROOMS)
        target = {"room": people.named(f"room{pair}")} if turn % 2 else {"to": people.named(2 * pair + 1)}
        message = {"type": "message", "id": number, "from": people.named(2 * pair), "text": f"Message {number}"}
        yield message | target | {"sentAt": FIRST_MESSAGE_MILLIS + number}


def export(server: Server, add: Callable[[str, Values], None]) -> None:
    def timed(arguments: str) -> tuple[float, int]:
        server.await_quiet()
        server.counters[0].reset()
        started = time.monotonic()
        server.host.tim(arguments)
        return time.monotonic() - started, server.counters[0].calls()

    for run in range(server.options.runs):
        domain = f"tenant{run}"
        path = server.host.directory / f"{domain}.jsonl"
        records = tenant_records(Accounts("user", TENANT_ACCOUNTS, domain))
        path.write_text("".join(f"{json.dumps(record)}\n" for record in records))
        import_seconds, import_calls = timed(f"bulk-import {path}")
        # This waits until the new accounts and rooms are indexed, which a cluster does once.
        server.host.tim(f"rooms list --domain {domain}")
        seconds, calls = timed(f"tenants export {domain} {server.host.directory / domain}")
        values = {"Import, s": import_seconds, "Export, s": seconds, "Ratio of times": seconds / import_seconds}
        add("a tenant", values | {"Statements of the import": import_calls, "Of the export": calls})


# The export comes first, because it would wait until the other parts' accounts are indexed.
PARTS = {part.__name__: part for part in (export, orders, reactions, room, account)}


def measure_part(server: Server, name: str, results: Results) -> None:
    def add(title: str, values: Values) -> None:
        results.add(f"{server.name}: {title}", values)

    with attempt(server, name):
        PARTS[name](server, add)


def check_targets(server: Server, results: Results) -> None:
    for case, (column, target) in itertools.product(results.cases, TARGETS.items()):
        is_measured = case.startswith(server.name) and results.values(case, column)
        if is_measured and (median := results.median(case, column)) > target:
            server.fail(f"{case.removeprefix(f'{server.name}: ')}: {column.lower()}: {median:,.1f}; the target is {target}")


def large_data(options: argparse.Namespace, root: Path) -> None:
    config: Figures = {
        # A profile is then visible only through a shared room.
        "accounts": {"reach": "assigned"},
        "limits": {"rooms_per_account_max": max(*options.rooms, max(options.orders) + measured_orders(options))},
        "sessions": {"login_interval_seconds": 0, "offline_notices": False},
        "search": {"requests_per_minute": 0},
    }
    with local_clusters(options, root, Shape(1, 1, config=config)) as servers:
        for name in (name for name in PARTS if name in options.parts):
            results = Results()
            for server in servers:
                measure_part(server, name, results)
            results.report()
            for server in servers:
                check_targets(server, results)
