"""Measures how many friendships a cluster makes per second."""

import argparse
import itertools
import sys
import time
from contextlib import ExitStack, closing
from pathlib import Path

from .client import ADD_FRIEND, FRIENDS, MESSAGE, REQUEST, Session, frame
from .costs import clocks, sample
from .deployment import Shape, in_parallel
from .results import Rows
from .seed import PASSWORD, Accounts
from .servers import Server, local_clusters, repeat_on


def befriend(one: Session, other: Session) -> None:
    """Returns once both have the notice of the friendship."""
    one.write(frame(REQUEST, {"rtype": ADD_FRIEND, "node": other.account, "reqStr": ""}))
    other.receive(MESSAGE, lambda notice: notice.get("bnType") == ADD_FRIEND)
    other.write(frame(REQUEST, {"rtype": ADD_FRIEND, "node": one.account, "reqStr": ""}))
    for session in (one, other):
        session.receive(MESSAGE, lambda notice: notice.get("bnType") == FRIENDS)


def befriend_group(group: list[Session], deadline: float) -> int:
    """Makes one friendship at a time until the deadline, and returns their number."""
    pairs = [(group[n], group[n + distance]) for distance in range(1, len(group)) for n in range(len(group) - distance)]
    for count, pair in enumerate(pairs):
        if time.monotonic() > deadline:
            return count
        befriend(*pair)
    sys.exit("a group ran out of pairs before the end of the run. Raise --group-size.")


def measure(options: argparse.Namespace, server: Server, run: int) -> Rows:
    """Returns the rate and the costs of one run with new accounts."""
    size = options.group_size
    accounts, nodes = Accounts(f"run{run}user", options.concurrency * size), server.nodes
    server.seed(accounts.records())
    with ExitStack() as stack:

        def log_in(number: int) -> Session:
            port, name = nodes[number % len(nodes)].ports["client"], accounts.named(number)["name"]
            session = stack.enter_context(closing(Session(port, name, PASSWORD)))
            session.catch_up()
            return session

        firsts = range(0, accounts.count, size)
        groups = in_parallel(lambda first: [log_in(first + n) for n in range(size)], firsts)
        stack.enter_context(server.host.limited())
        before = sample(server, nodes, clocks(server, nodes, []))
        started = time.monotonic()
        count = sum(in_parallel(lambda group: befriend_group(group, started + options.seconds), groups))
        seconds = time.monotonic() - started
        costs = sample(server, nodes, clocks(server, nodes, [])).since(before)
    server.await_quiet()
    node, database = costs.seconds["node"], costs.seconds["database"]
    values = {
        "Friendships/s": count / seconds,
        "Cores": (node + database) / seconds,
        "Per friendship: node CPU, ms": 1e3 * node / count,
        "Database CPU, ms": 1e3 * database / count,
        "Statements": sum(costs.calls.values()) / count,
    }
    yield f"{options.concurrency} in flight", values


def friendships(options: argparse.Namespace, root: Path) -> None:
    shapes = [Shape(n, n, has_limits=options.limits) for n in options.nodes]
    with local_clusters(options, root, *shapes) as servers:
        numbers = itertools.count()
        repeat_on(servers, lambda server: measure(options, server, next(numbers)))
