"""Measures how many friendships a cluster makes per second."""

import argparse
import time
from contextlib import ExitStack, closing
from pathlib import Path

from .client import MESSAGE, REQUEST, Session, frame
from .costs import clocks, sample
from .deployment import Shape, in_parallel
from .growth import header, row
from .messenger import ADD_FRIEND, FRIENDS
from .seed import PASSWORD, Accounts
from .servers import Server, local_clusters

GROUP_SIZE = 16


def befriend(one: Session, other: Session) -> None:
    """Returns once both have the notice of the friendship."""
    one.write(frame(REQUEST, {"rtype": ADD_FRIEND, "node": other.account, "reqStr": ""}))
    other.receive(MESSAGE, lambda notice: notice.get("bnType") == ADD_FRIEND)
    other.write(frame(REQUEST, {"rtype": ADD_FRIEND, "node": one.account, "reqStr": ""}))
    for session in (one, other):
        session.receive(MESSAGE, lambda notice: notice.get("bnType") == FRIENDS)


def befriend_group(group: list[Session], deadline: float) -> int:
    """Makes one friendship at a time until the deadline or the last pair, and returns their number."""
    pairs = [(group[n], group[n + distance]) for distance in range(1, len(group)) for n in range(len(group) - distance)]
    for count, pair in enumerate(pairs):
        if time.monotonic() > deadline:
            return count
        befriend(*pair)
    return len(pairs)


def measure(options: argparse.Namespace, server: Server) -> None:
    accounts, nodes = Accounts("user", options.concurrency * GROUP_SIZE), server.nodes
    server.seed(accounts.records())
    with ExitStack() as stack:

        def log_in(number: int) -> Session:
            port, name = nodes[number % len(nodes)].ports["client"], accounts.named(number)["name"]
            session = stack.enter_context(closing(Session(port, name, PASSWORD)))
            session.catch_up()
            return session

        firsts = range(0, accounts.count, GROUP_SIZE)
        groups = in_parallel(lambda first: [log_in(first + n) for n in range(GROUP_SIZE)], firsts)
        before = sample(server, nodes, clocks(server, nodes, []))
        started = time.monotonic()
        count = sum(in_parallel(lambda group: befriend_group(group, started + options.seconds), groups))
        seconds = time.monotonic() - started
        costs = sample(server, nodes, clocks(server, nodes, [])).since(before)
    totals = [1e3 * costs.seconds["node"], 1e3 * costs.seconds["database"], sum(costs.calls.values())]
    row(server.name, f"{count / seconds:,.0f}", *(f"{total / count:.1f}" for total in totals))
    server.await_quiet()


def friendships(options: argparse.Namespace, root: Path) -> None:
    with local_clusters(options, root, *(Shape(n, n) for n in options.nodes)) as servers:
        header("Build", "Friendships/s", "Per friendship: node CPU, ms", "Database CPU, ms", "Statements")
        for server in servers:
            with server.case():
                measure(options, server)
