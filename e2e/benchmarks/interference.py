"""Measures other accounts' delivery latency while clients sync their lists at once, or search."""

import argparse
import math
import secrets
import threading
from collections import defaultdict
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from dataclasses import dataclass

from .app_load import Step, run_app
from .client import PING, Rejected, Session, frame, register
from .growth import header, row
from .messenger import OTHERS_LOAD, fill_rooms, whole_scan
from .node import Site
from .servers import Server
from .support import spread

QUERIES = ("nothing", "first-sync", "token-sync", "search")
# The syncing clients' own messages per second, which change most of their lists before the burst.
BURST_RATE = 100
SEARCHERS = 2
SEARCH_ROOMS = 32
SEARCH_MESSAGES = 20_000
SEARCH_BACKOFF_SECONDS = 0.1


@dataclass(frozen=True)
class Result:
    others_p99: float
    clients: int = 0
    # The clients with a successful response, and the fewest responses of any client.
    answered: int = 0
    fewest: int = 0
    failed: int = 0
    slowest: float = 0


def others_p99(server: Server) -> float:
    """Returns infinity if a message was refused."""
    assert isinstance(server.host, Site)
    figures = server.host.load(server.nodes[0].pid, OTHERS_LOAD)
    return math.inf if figures["checks"]["refused"] else float(figures["delivery"]["p99Milliseconds"])


def sync_burst(server: Server, kind: str) -> Result:
    p99: list[float] = []
    step = Step(kind, BURST_RATE, server.options.duration, lambda: p99.append(others_p99(server)))
    (run,) = run_app(server, f"--clients bare --sync-burst {kind}", [step])
    syncs, clients = run.request("sync"), server.options.sessions
    answered, slowest = syncs["count"] - syncs["errors"], (syncs["latency"] or {}).get("maxMilliseconds", 0)
    return Result(p99[0], clients, answered, answered // clients, syncs["errors"], slowest)


def searcher(server: Server) -> Session:
    assert isinstance(server.host, Site)
    port, name = server.host.ports["client"], f"searcher-{secrets.token_hex(4)}"
    register(port, name)
    session = Session(port, name)
    session.catch_up()
    fill_rooms(session, SEARCH_ROOMS, SEARCH_MESSAGES)
    return session


def searches(server: Server, sessions: list[Session]) -> Result:
    is_over = threading.Event()

    def scan(session: Session) -> tuple[list[float], int]:
        times, failed = [], 0
        session.write(frame(PING))
        while not is_over.is_set():
            try:
                times += whole_scan(session)
            except Rejected:
                failed += 1
                is_over.wait(SEARCH_BACKOFF_SECONDS)
        return times, failed

    with ThreadPoolExecutor(len(sessions)) as pool:
        scans = pool.map(scan, sessions)
        try:
            p99 = others_p99(server)
        finally:
            is_over.set()
        times, failed = zip(*scans, strict=True)
    slowest = max(max(each, default=0) for each in times)
    return Result(p99, len(sessions), sum(map(bool, times)), min(map(len, times)), sum(failed), slowest)


def report_interference(options: argparse.Namespace, cases: Mapping[tuple[str, ...], Server]) -> None:
    """Reports the worst run's counts."""
    results: dict[tuple[str, ...], list[Result]] = defaultdict(list)
    with ExitStack() as stack:
        searchers = {
            build: [stack.enter_context(closing(searcher(server))) for _ in range(SEARCHERS)]
            for (build, queries), server in cases.items()
            if queries == "search"
        }
        for server in {build: server for (build, _), server in cases.items()}.values():
            assert isinstance(server.host, Site)
            server.await_caches()
            # Registers the other accounts, so that their load starts before a burst.
            server.host.load(server.nodes[0].pid, f"{OTHERS_LOAD} --duration 1ms")
        for _ in range(options.runs):
            for (build, queries), server in cases.items():
                if queries == "nothing":
                    result = Result(others_p99(server))
                elif queries == "search":
                    result = searches(server, searchers[build])
                else:
                    result = sync_burst(server, queries.removesuffix("-sync"))
                results[build, queries].append(result)
    titles = ("Clients answered", "Fewest responses of a client", "Failed requests", "Slowest request, ms")
    header("Build", "Beside", "Others' delivery p99, ms", *titles)
    for case, runs in results.items():
        answered = f"{min(run.answered for run in runs):,} of {runs[0].clients:,}"
        counts = (answered, min(run.fewest for run in runs), max(run.failed for run in runs))
        row(*case, spread([run.others_p99 for run in runs]), *counts, spread([run.slowest for run in runs]))
