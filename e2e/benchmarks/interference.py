"""Measures other accounts' delivery latency while clients sync their lists at once, or search."""

import math
import secrets
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing

from .app_load import Step, run_app
from .client import NEW_ROOM, PING, TEXT, Rejected, Session, frame, register
from .results import Rows, Values
from .servers import Server, repeat_on
from .support import Figures, percentile

OTHERS_LOAD = "direct --pairs 8 --rate 1000"
QUERIES = ("nothing", "first-sync", "token-sync", "search")
# The syncing clients' own messages per second, which change most of their lists before the burst.
BURST_RATE = 100
SEARCHERS = 2
SEARCH_ROOMS = 32
SEARCH_MESSAGES = 20_000
SEARCH_BACKOFF_SECONDS = 0.1
SEND_WINDOW = 200
RARE_TEXT = "明天一起吃饭"


def others_latency(server: Server) -> Values:
    delivery = server.host.bench(f"{OTHERS_LOAD} --duration {server.options.seconds}s")["delivery"]
    return {f"Others' delivery {which}, ms": percentile(delivery, which) for which in ("p99", "max")}


def query_values(answered: int, failed: int, slowest: float) -> Values:
    return {"Clients answered": answered, "Failed queries": failed, "Slowest query, ms": slowest}


def sync_burst(server: Server, kind: str) -> Values:
    others: dict[str, float] = {}
    step = Step(kind, BURST_RATE, f"{server.options.seconds}s", lambda: others.update(others_latency(server)))
    (run,) = run_app(server, f"--clients bare --sync-burst {kind}", [step])
    syncs = run.request("sync")
    slowest = percentile(syncs["latency"], "max")
    return {**others, **query_values(syncs["count"] - syncs["errors"], syncs["errors"], slowest)}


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


def searcher(server: Server) -> Session:
    port, name = server.nodes[0].ports["client"], f"searcher-{secrets.token_hex(4)}"
    register(port, name)
    session = Session(port, name)
    session.catch_up()
    fill_rooms(session, SEARCH_ROOMS, SEARCH_MESSAGES)
    return session


def searches(server: Server, sessions: list[Session]) -> Values:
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
            others = others_latency(server)
        finally:
            is_over.set()
        times, failed = zip(*scans, strict=True)
    slowest = max(max(each, default=0) for each in times)
    return {**others, **query_values(sum(map(bool, times)), sum(failed), slowest)}


def report_interference(servers: list[Server], queries: str) -> None:
    searchers: dict[str, list[Session]] = {}

    def measure(server: Server) -> Rows:
        if queries == "nothing":
            yield queries, others_latency(server)
        elif queries == "search":
            yield queries, searches(server, searchers[server.name])
        else:
            yield queries, sync_burst(server, queries.removesuffix("-sync"))

    with ExitStack() as stack:
        for server in servers:
            # Registers the other accounts, so that their load starts before a burst.
            server.host.bench(f"{OTHERS_LOAD} --duration 1ms")
            if queries == "search":
                searchers[server.name] = [stack.enter_context(closing(searcher(server))) for _ in range(SEARCHERS)]
        repeat_on(servers, measure)
