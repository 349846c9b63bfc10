"""Measures how many pages of history a node serves per second."""

import argparse
import time
from contextlib import ExitStack, closing
from pathlib import Path

from .client import NEW_ROOM, TEXT, Session
from .costs import clocks, gains
from .deployment import in_parallel
from .results import Rows
from .seed import PASSWORD, Accounts
from .servers import Server, local_clusters, repeat_on, single_node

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


def measure(server: Server, all_readers: list[Reader]) -> Rows:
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
    costs = {f"CPU per page: {process}, ms": 1e3 * seconds[process] / pages for process in ("node", "database")}
    yield f"{READERS.count} readers", {"Pages/s": pages / seconds["wall"], **costs}


def history(options: argparse.Namespace, root: Path) -> None:
    with local_clusters(options, root, single_node(options)) as servers, ExitStack() as stack:
        all_readers = {server.name: readers(stack, server) for server in servers}
        repeat_on(servers, lambda server: measure(server, all_readers[server.name]))
