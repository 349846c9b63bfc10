"""Measures how many pages of history a node serves per second."""

import argparse
import statistics
import time
from collections import defaultdict
from contextlib import ExitStack, closing
from pathlib import Path

from .client import Session
from .costs import clocks, gains
from .deployment import in_parallel
from .growth import header, row
from .messenger import NEW_ROOM, TEXT
from .seed import PASSWORD, Accounts
from .servers import BASELINE, CURRENT, Server, single_nodes
from .support import spread, times

READERS = Accounts("reader", 24)
PAGE_MESSAGES = 20
PAGES = 5

# A session, its room, and the room's newest `mid`.
Reader = tuple[Session, str, int]


def readers(stack: ExitStack, server: Server) -> list[Reader]:
    def create(number: int) -> Reader:
        port, name = server.nodes[0].ports["client"], READERS.named(number)["name"]
        session = stack.enter_context(closing(Session(port, name, PASSWORD)))
        session.catch_up()
        room = session.request(rtype=NEW_ROOM, node="topic", reqInt=1)["n"]
        message = {"msType": 3, "roomTid": {"node": room}, "dataString": TEXT}
        return session, room, max(session.send(message, PAGE_MESSAGES) for _ in range(PAGES))

    server.seed(READERS.records())
    return in_parallel(create, range(READERS.count))


def measure(server: Server, all_readers: list[Reader]) -> tuple[float, ...]:
    """Returns pages per second, and the node's and the database's CPU milliseconds per page."""

    def read(reader: Reader) -> int:
        (session, room, newest), count = reader, 0
        while time.monotonic() < before["wall"] + server.options.seconds:
            mid = newest + 1 - count % PAGES * PAGE_MESSAGES
            if len(session.call("history", room=room, mid=mid, limit=PAGE_MESSAGES)["messages"]) != PAGE_MESSAGES:
                raise SystemExit("a page of history is incomplete")
            count += 1
        return count

    before = clocks(server, server.nodes, [])
    pages = sum(in_parallel(read, all_readers))
    seconds = gains(clocks(server, server.nodes, []), before)
    return pages / seconds["wall"], 1e3 * seconds["node"] / pages, 1e3 * seconds["database"] / pages


def history(options: argparse.Namespace, root: Path) -> None:
    results: dict[str, list[tuple[float, ...]]] = defaultdict(list)
    with single_nodes(options, root) as servers, ExitStack() as stack:
        for server, all_readers in [(server, readers(stack, server)) for server in servers] * options.runs:
            results[server.name].append(measure(server, all_readers))
    header("Build", "Pages/s", "Per page: node CPU, ms", "Database CPU, ms")
    for name, runs in results.items():
        rates, *costs = zip(*runs, strict=True)
        row(name, spread(list(rates)), *(f"{statistics.median(each):.2f}" for each in costs))
    if BASELINE in results:
        row("Ratio", times(*(statistics.median(run[0] for run in results[name]) for name in (CURRENT, BASELINE))))
