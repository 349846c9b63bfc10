"""Measures what the periodic checks of idle sessions cost PostgreSQL."""

import argparse
import time
from contextlib import ExitStack, closing
from pathlib import Path

from .client import REQUEST, Session, frame, register
from .databases import Postgres
from .messenger import ADD_FRIEND, in_parallel, until
from .node import Site, fresh_site
from .usage import cpu_seconds

CHECK_SECONDS = 4
CHECKS = 4


def connect_everyone(site: Site, count: int) -> None:
    """Gives each account a conversation with every other one."""
    port = site.ports["client"]
    accounts = in_parallel(lambda number: register(port, f"idle-{number}"), count)
    for number in range(1, count):
        with closing(Session(port, f"idle-{number}")) as session:
            for peer in accounts[:number]:
                session.write(frame(REQUEST, {"rtype": ADD_FRIEND, "node": peer, "reqStr": ""}))
            session.catch_up()
    until("all conversations", lambda: site.database.count("tim_conversation") == count * (count - 1) // 2)


def measure(site: Site, database: Postgres, node: int, count: int) -> list[float]:
    """Returns the database's and the node's CPU time per check of one conversation, in microseconds."""

    def log_in(number: int) -> str:
        stack.enter_context(closing(Session(site.ports["client"], f"idle-{number}"))).catch_up()
        return ""

    with ExitStack() as stack:
        in_parallel(log_in, count)
        time.sleep(CHECK_SECONDS)
        before = [cpu_seconds(pid) for pid in (database.pid, node)]
        time.sleep(CHECK_SECONDS * CHECKS)
        seconds = [cpu_seconds(pid) - start for pid, start in zip((database.pid, node), before, strict=True)]
    return [1e6 * each / (CHECKS * count * (count - 1)) for each in seconds]


def idle(options: argparse.Namespace, root: Path) -> None:
    """Both builds use the same database, so the level is held at one that every release knows."""
    config = f"sessions.undelivered_check_seconds = {CHECK_SECONDS}\nupgrade.hold_feature_level = 1\n"
    count = options.conversations + 1
    with fresh_site(options, root, "postgres", config) as site:
        assert isinstance(site.database, Postgres)
        with site.running(options.baseline or options.node):
            connect_everyone(site, count)
        print("| Build | Database CPU per conversation and check, µs | Node CPU, µs |\n|---|---|---|")
        for name, program in (("Baseline", options.baseline), ("Current", options.node)):
            if program:
                with site.running(program) as node:
                    results = measure(site, site.database, node, count)
                print(f"| {name} | {' | '.join(f'{each:.1f}' for each in results)} |", flush=True)
