"""Measures how many friendships a cluster makes per second."""

import argparse
import statistics
import time
from contextlib import ExitStack, closing
from pathlib import Path

from .client import MESSAGE, REQUEST, Session, frame
from .costs import clocks, sample
from .deployment import Deployment, Shape, in_parallel
from .growth import header, row
from .messenger import ADD_FRIEND, FRIENDS
from .seed import PASSWORD, Accounts
from .servers import Server, local_clusters
from .support import spread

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


def measure(options: argparse.Namespace, server: Server, run: int) -> list[float]:
    """Returns the rate and the costs of one run with new accounts."""
    accounts, nodes = Accounts(f"run{run}user", options.concurrency * GROUP_SIZE), server.nodes
    server.seed(accounts.records())
    with ExitStack() as stack:

        def log_in(number: int) -> Session:
            port, name = nodes[number % len(nodes)].ports["client"], accounts.named(number)["name"]
            session = stack.enter_context(closing(Session(port, name, PASSWORD)))
            session.catch_up()
            return session

        firsts = range(0, accounts.count, GROUP_SIZE)
        groups = in_parallel(lambda first: [log_in(first + n) for n in range(GROUP_SIZE)], firsts)
        if isinstance(server.host, Deployment):
            stack.enter_context(server.host.limited())
        before = sample(server, nodes, clocks(server, nodes, []))
        started = time.monotonic()
        count = sum(in_parallel(lambda group: befriend_group(group, started + options.seconds), groups))
        seconds = time.monotonic() - started
        costs = sample(server, nodes, clocks(server, nodes, [])).since(before)
    server.await_quiet()
    node, database = costs.seconds["node"], costs.seconds["database"]
    totals = [1e3 * node, 1e3 * database, sum(costs.calls.values())]
    return [count / seconds, (node + database) / seconds, *(total / count for total in totals)]


def friendships(options: argparse.Namespace, root: Path) -> None:
    shapes = [Shape(n, n, has_limits=options.limits) for n in options.nodes]
    with local_clusters(options, root, *shapes) as servers:
        header("Build", "Friendships/s", "Cores", "Per friendship: node CPU, ms", "Database CPU, ms", "Statements")
        results: dict[str, list[list[float]]] = {}
        # The servers take turns, so that a slow phase of the machine affects them alike.
        for run in range(options.runs):
            for server in servers:
                with server.case():
                    result = measure(options, server, run)
                    results.setdefault(server.name, []).append(result)
        for name, runs in results.items():
            rates, *others = zip(*runs, strict=True)
            row(name, spread(list(rates)), *(f"{statistics.median(values):.1f}" for values in others))
