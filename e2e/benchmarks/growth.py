"""Lets the balancer grow a cluster from 3 CPU-limited databases to 6, with one move at a time and with several."""

import argparse
import json
import os
import shutil
import sys
import time
from contextlib import closing
from dataclasses import replace
from pathlib import Path

from .aged_data import Conversation, send, year_of
from .cgroups import Cgroup
from .databases import Postgres
from .deployment import NAME, Deployment, Shape, in_parallel, install
from .results import Rows, Values, repeat
from .seed import LANES, Accounts
from .servers import CURRENT, TOKEN_FILE, Server
from .support import Figures, run
from .usage import children, cpu_seconds

BEFORE, AFTER = 3, 6
MESSAGES_PER_CONVERSATION = 100
SECONDS = "Seconds"
# Does not depend on the database or on the order of the rows.
CHECKSUM = "SELECT count(*), coalesce(sum(hashtextextended(m::text, 0)), 0) FROM tim_message m"


class Site(Deployment):
    """One node and all servers. The first ones have equal shares of the slots, and the others are empty."""

    def __init__(self, options: argparse.Namespace, root: Path) -> None:
        super().__init__(root, install(root, options.tim, options.node), Shape(1, BEFORE, empty_databases=AFTER - BEFORE))
        self.options = options

    def start(self) -> None:
        """Keeps the servers in order, because a copy of the directory has their data."""
        for number in range(AFTER):
            directory = self.directory / f"d{number}"
            directory.mkdir(exist_ok=True)
            directory.chmod(0o711)
            database = self.processes.enter_context(closing(Postgres(directory)))
            self.databases.append(database)
            group = Cgroup()
            self.limits.append((group, self.options.server_percent))
            for pid in (database.pid, *children(database.pid)):
                group.add(pid)
        self.processes.callback(self.stop_nodes)
        self.start_nodes()

    def fill(self) -> None:
        """All conversations have the same size, so that the moves do too."""
        count = max(1, self.options.messages // MESSAGES_PER_CONVERSATION)
        accounts = Accounts("old", count + 1)
        pairs = [Conversation(accounts, (n, n + 1), "", MESSAGES_PER_CONVERSATION) for n in range(count)]
        server = Server(self.options, CURRENT, NAME, self, self.directory / TOKEN_FILE, self.nodes, self.databases, [])
        server.seed(accounts.records(), ({"type": "friendship", "account": c.sender(0), "peer": c.sender(1)} for c in pairs))
        in_parallel(lambda lane: send(server, year_of(server, pairs[lane::LANES])), range(LANES))
        self.stop_nodes()
        for database in self.databases:
            database.sql("VACUUM ANALYZE")
            database.sql("CHECKPOINT")

    def start_balanced(self, concurrent_moves: int) -> Figures:
        """Starts in Balanced mode, and returns the plan that fills the empty databases."""
        partitioning: Figures = {"mode": "Balanced", "balance": {"approval": "Manual"}}
        if concurrent_moves > 1:
            partitioning["concurrentMoves"] = concurrent_moves
        self.shape = replace(self.shape, clusters={NAME: {"partitioning": partitioning}})
        self.start()
        plan: Figures = json.loads(self.tim("layout --wait --timeout 10m -o json"))["balance"]["plan"]
        return plan

    def messages(self) -> list[tuple[int, ...]]:
        """Returns the count and the checksum of each database."""
        return [tuple(map(int, database.sql(CHECKSUM).split("|"))) for database in self.databases]


def grow(site: Site, concurrent_moves: int) -> Values:
    plan = site.start_balanced(concurrent_moves)
    stored = site.messages()
    print(site.tim("layout"), file=sys.stderr)
    pids = [site.nodes[0].pid, *(database.pid for database in site.databases)]
    before = list(map(cpu_seconds, pids))
    with site.limited():
        started = time.monotonic()
        site.tim(f"layout --approve {plan['id']} --wait")
        seconds = time.monotonic() - started
    of_node, *of_servers = (cpu_seconds(pid) - earlier for pid, earlier in zip(pids, before, strict=True))
    if (state := json.loads(site.tim("layout -o json"))["balance"]["state"]) != "Balanced":
        sys.exit(f"the plan ended in the state {state}:\n{site.tim('layout')}")
    found = site.messages()
    counts = [count for count, _ in found]
    if [*map(sum, zip(*found, strict=True))] != [*map(sum, zip(*stored, strict=True))] or not all(counts):
        sys.exit(f"the databases had the counts and checksums {stored}, and now have {found}")
    return {
        SECONDS: seconds,
        "Messages moved": sum(counts[BEFORE:]),
        "Busiest server, % of its limit": 1e4 * max(of_servers) / seconds / site.options.server_percent,
        "Node, % of a core": 100 * of_node / seconds,
    }


def growth(options: argparse.Namespace, root: Path) -> None:
    # Reports a missing permission before anything starts.
    Cgroup().close()
    with closing(Site(options, root)) as filled:
        filled.start()
        filled.fill()

    def measure() -> Rows:
        seconds = []
        for concurrent_moves in options.concurrent_moves:
            with closing(Site(options, root)) as site:
                run("cp", "--archive", "--reflink=auto", f"{filled.directory}/.", site.directory)
                os.sync()
                values = grow(site, concurrent_moves)
            shutil.rmtree(site.directory)
            seconds.append(values[SECONDS])
            yield f"{concurrent_moves} at a time", {**values, "Ratio": seconds[-1] / seconds[0]}

    repeat(options.runs, measure)
