"""Compares a year of history as rows with the same history in blocks."""

import argparse
import math
import random
import shutil
import statistics
import sys
import time
from contextlib import closing
from functools import partial
from pathlib import Path

from . import aged, chat_text, direct
from . import aged_jobs as jobs
from .aged_data import YEAR_SECONDS, Conversation, call, send
from .aged_site import AgedSite, aged_site, cached_history
from .app_load import RAMP_WARM_UP, Step, run_app
from .client import Session
from .costs import clocks, gains
from .results import Rows, Values, repeat
from .seed import PASSWORD, Accounts
from .servers import Server, require_success
from .support import Figures, run

DURATIONS = ("reads", "backup", "restore", "split", "rotation")
PARTS = (*DURATIONS, "growth", "beside", "traffic")
NO_PACKING: Figures = {"storage": {"pack_after_days": 0}}
PACKING: Figures = {"storage": {"pack_after_days": 1}}
PAGES, PAGE_MESSAGES, SEARCH_REQUESTS = 40, 50, 10
GROWTH_ROUNDS, GROWTH_PAIRS = 8, 50
BESIDE_PHASES = 3
# Autovacuum keeps its thresholds, and only looks more often, because a round takes seconds instead of hours.
NAP_SECONDS = 1


def table_bytes(site: AgedSite, *tables: str) -> int:
    return sum(int(site.databases[0].sql(f"SELECT pg_total_relation_size('{table}')")) for table in tables)


def tally(site: AgedSite) -> Figures:
    """Returns the result of the first scan since the node's start, or nothing before its end."""
    return dict(site.nodes[0].status()["databases"][0].get("history", {}))


def await_scan(site: AgedSite) -> str:
    jobs.wait("packing", lambda: tally(site))
    return f"{tally(site)}"


def pack(site: AgedSite) -> Values:
    """Packs without clients. A cluster that has always packed has no empty pages, so it also shrinks the table."""
    row_bytes = table_bytes(site, "tim_message") / site.databases[0].count("tim_message")
    site.restart(PACKING)
    before, early = clocks(site.server, site.nodes, []), site.nodes[0].metrics().get("tim_history_packed_total", 0)
    await_scan(site)
    seconds, packed = gains(clocks(site.server, site.nodes, []), before), tally(site)["packed"]
    site.stop_nodes()
    for text in ("VACUUM FULL tim_message", "VACUUM ANALYZE", "CHECKPOINT"):
        site.databases[0].sql(text)
    measured = packed - early or math.nan
    return {
        "Bytes per row": row_bytes,
        "Bytes per packed message": table_bytes(site, "tim_message_block") / packed,
        "Packed/s": measured / seconds["wall"],
        "CPU per packed message, ms": 1e3 * (seconds["node"] + seconds["database"]) / measured,
    }


def reads(site: AgedSite) -> dict[str, float]:
    """Reads the largest room from an empty cache, and returns milliseconds."""
    room = site.history.conversations[0]
    site.restart({"search": {"requests_per_minute": 0}, **NO_PACKING})
    (room_id,) = call(site.server, "POST", "import/lookup", {"rooms": [room.accounts.named(room.room)]})["rooms"]
    with closing(Session(site.nodes[0].ports["client"], room.sender(0)["name"], PASSWORD)) as session:

        def timed(op: str, **request: object) -> tuple[float, Figures]:
            started = time.perf_counter()
            response = session.call(op, **request)
            return 1e3 * (time.perf_counter() - started), response

        site.evict()
        places = random.Random(5).sample(range(room.size // 2, room.size), PAGES)
        pages = [timed("history", room=room_id, mid=mid, limit=PAGE_MESSAGES) for mid in places]
        if any(len(page["messages"]) != PAGE_MESSAGES for _, page in pages):
            sys.exit("a page of history is incomplete. Raise --messages.")
        times: list[float] = []
        page: Figures = {"token": "", "more": True}
        while page["more"] and len(times) < SEARCH_REQUESTS:
            milliseconds, page = timed("search", text="0000", token=page["token"])
            times.append(milliseconds)
    per_page = statistics.median(milliseconds for milliseconds, _ in pages)
    return {"page of history, ms": per_page, "search request, ms": statistics.mean(times)}


def durations(site: AgedSite) -> dict[str, float]:
    found: dict[str, float] = {}
    if "reads" in site.options.parts:
        with site.server.case():
            found |= reads(site)
    for name in (name for name in aged.JOBS if name in site.options.parts):
        with site.server.case(), aged.JOBS[name].prepared(site) as work:
            site.evict()
            found[f"{name}, s"] = aged.timed(name, work)
    return found


def growth(site: AgedSite) -> Values:
    """Adds old messages in rounds, packs after each, and measures the second half."""
    site.databases[0].sql(f"ALTER SYSTEM SET autovacuum_naptime = {NAP_SECONDS}")
    site.databases[0].sql("SELECT pg_reload_conf()")
    accounts, count = Accounts("steady", 2 * GROWTH_PAIRS), max(1, site.options.messages // 20 // GROWTH_PAIRS)
    site.server.seed(accounts.records())
    pairs = [Conversation(accounts, (2 * number, 2 * number + 1), "", 0) for number in range(GROWTH_PAIRS)]
    start, sizes = time.time() - YEAR_SECONDS, []
    for first in range(0, GROWTH_ROUNDS * count, count):
        numbers = range(first, first + count)
        send(site.server, (pair.message(n, start + n + random.random()) for n in numbers for pair in pairs))
        site.restart(PACKING)
        await_scan(site)
        time.sleep(3 * NAP_SECONDS)
        sizes.append(table_bytes(site, "tim_message", "tim_message_block"))
    rounds = GROWTH_ROUNDS // 2
    return {"Growth per message, bytes": (sizes[-1] - sizes[-1 - rounds]) / (rounds * count * GROWTH_PAIRS)}


def chat_p99(site: AgedSite, config: Figures) -> list[float]:
    """Restarts the node, and returns the delivery p99 of each phase that ends before a first packing does."""
    options, has_ended = site.options, list[bool]()
    site.evict()
    site.restart(config)

    def begin_phase() -> None:
        has_ended.append(config == PACKING and bool(tally(site)))

    steps = [Step("Chat", options.rate, f"{options.seconds}s", begin_phase)] * BESIDE_PHASES
    last = Step("End", options.rate, "1s", begin_phase)
    phases = run_app(site.server, "--clients app", [Step("Warm-up", options.rate, RAMP_WARM_UP), *steps, last])
    if failed := sum(phase.figures["refused"] + phase.requests("errors") for phase in phases):
        site.server.fail(f"{failed} requests failed")
    return [phase.p99() for phase, is_late in zip(phases[1:-1], has_ended[1:], strict=True) if not is_late]


def beside(site: AgedSite) -> Rows:
    """Runs the same chat without packing, and during the first packing, which begins with the node's start."""
    usual, during = chat_p99(site, NO_PACKING), chat_p99(site, PACKING)
    if not during:
        sys.exit("packing ended before it could be measured. Raise --messages.")
    yield compared("delivery p99 during the first packing, ms", statistics.median(usual), statistics.median(during))


def traffic(site: AgedSite, config: Figures) -> dict[str, float]:
    """Measures new messages in the steady state of a setting."""
    options, users = site.options, direct.pairs(site.options)
    site.restart(config)
    if config == PACKING:
        await_scan(site)
    site.server.seed(users.records(), users.friendships(2))
    steps = [Step("Warm-up", options.rate, RAMP_WARM_UP), Step("App", options.busy_rate, f"{options.seconds}s")]
    _, app = run_app(site.server, "--clients app", steps)
    return {
        "CPU per app message, ms": app.cpu_milliseconds("node", "database"),
        "bare messages/s": direct.send(site.server, "--window 1")["Messages/s"],
    }


def compared(title: str, unpacked: float, in_blocks: float) -> tuple[str, Values]:
    return title, {"Unpacked": unpacked, "Packed": in_blocks, "Ratio": in_blocks / unpacked}


def packed(options: argparse.Namespace, root: Path) -> None:
    unpacked, servers = cached_history(options, root), list[Server]()
    print(chat_text.describe())

    def on_a_copy(cache: Path, config: Figures) -> dict[str, float]:
        found: dict[str, float] = {}
        for parts, part in ((DURATIONS, durations), (("traffic",), partial(traffic, config=config))):
            if any(name in options.parts for name in parts):
                with aged_site(options, root, cache) as site, site.server.case():
                    servers.append(site.server)
                    found |= part(site)
        return found

    def measure() -> Rows:
        in_blocks = root / "packed"
        with closing(AgedSite(options, root, 0)) as site:
            run("cp", "--archive", "--reflink=auto", f"{unpacked}/.", site.directory)
            site.start()
            yield "packing", pack(site)
        run("mv", site.directory, in_blocks)
        as_rows = on_a_copy(unpacked, NO_PACKING)
        for title, value in on_a_copy(in_blocks, PACKING).items():
            yield compared(title, as_rows.get(title, math.nan), value)
        if "growth" in options.parts:
            with aged_site(options, root, in_blocks) as site, site.server.case():
                servers.append(site.server)
                yield "growth", growth(site)
        if "beside" in options.parts:
            with aged_site(options, root, unpacked) as site, site.server.case():
                servers.append(site.server)
                yield from beside(site)
        shutil.rmtree(in_blocks)

    repeat(options.runs, measure)
    require_success(servers)
