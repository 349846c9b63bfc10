"""Times the search for a rare word in a long history, as rows and in blocks."""

import argparse
import time
from collections.abc import Iterator
from contextlib import closing
from functools import partial
from pathlib import Path

from . import chat_text
from .aged_data import YEAR_SECONDS, send
from .aged_jobs import wait
from .aged_site import EARLY_NOTICES
from .client import Session
from .deployment import Shape, in_parallel
from .results import Rows
from .seed import LANES, PASSWORD, Accounts
from .servers import Server, local_clusters, repeat_on
from .support import Figures

SEARCHER = Accounts("searcher", 1)
ROOMS = 4
# Drawing a line takes longer than importing it, so the lines repeat. No segment has one twice.
LINES = 20_011
RARE_WORD = "tenatoseria"
MATCHES_PER_ROOM = 2
ROWS: Figures = {"search": {"requests_per_minute": 0}}
BLOCKS: Figures = ROWS | {"storage": {"pack_after_days": 1}}
FORMS = {"unpacked": ROWS, "packed": BLOCKS}
SEGMENT = 256


def messages(room: int, count: int, lines: list[str]) -> Iterator[Figures]:
    # The history ends a week ago, so that all of it is packed.
    start, span = time.time() - YEAR_SECONDS, YEAR_SECONDS - 7 * 86_400
    rare = {count * (number + 1) // (MATCHES_PER_ROOM + 1) for number in range(MATCHES_PER_ROOM)}
    fixed = {"type": "message", "from": SEARCHER.named(0), "room": SEARCHER.named(f"room{room}")}
    for number in range(count):
        text = RARE_WORD if number in rare else lines[(room * count + number) % LINES]
        yield fixed | {"id": number + 1, "sentAt": round(1e3 * (start + span * number / count)), "text": text}


def fill(server: Server, lines: list[str]) -> None:
    server.seed(SEARCHER.records(), (SEARCHER.room(f"room{room}", 0) for room in range(ROOMS)))
    count = server.options.messages // ROOMS

    def import_rooms(lane: int) -> None:
        for room in range(lane, ROOMS, LANES):
            send(server, messages(room, count, lines))

    # A node refuses a batch while too many others run.
    in_parallel(import_rooms, range(LANES))
    server.databases[0].sql(EARLY_NOTICES)


def has_all_filters(server: Server) -> bool:
    database = server.databases[0]
    if not database.sql("SELECT to_regclass('tim_search_filter')").strip():
        return True
    return database.count("tim_search_filter") >= int(database.sql(f"SELECT sum(head / {SEGMENT}) FROM tim_conversation"))


def run_jobs(server: Server, config: Figures) -> None:
    """A start runs the jobs, which would otherwise wait for hours."""
    server.host.restart(config)
    wait("the search filters", lambda: has_all_filters(server))
    if config == BLOCKS:
        wait("packing", lambda: server.nodes[0].status()["databases"][0].get("history"))
    server.databases[0].sql("VACUUM ANALYZE")


def measure(server: Server, form: str) -> Rows:
    with closing(Session(server.nodes[0].ports["client"], SEARCHER.named(0)["name"], PASSWORD)) as session:
        started, requests, found = time.perf_counter(), 0, 0
        page: Figures = {"token": "", "more": True}
        while page["more"]:
            page = session.call("search", text=RARE_WORD, token=page["token"])
            requests, found = requests + 1, found + len(page["messages"])
        milliseconds = 1e3 * (time.perf_counter() - started)
    if found != ROOMS * MATCHES_PER_ROOM:
        raise SystemExit(f"the search found {found} messages, not {ROOMS * MATCHES_PER_ROOM}")
    yield form, {"Search, ms": milliseconds, "Requests": requests}


def search(options: argparse.Namespace, root: Path) -> None:
    lines = [chat_text.line(str(number)) for number in range(LINES)]
    with local_clusters(options, root, Shape(1, 1, config=ROWS), counts_statements=False) as servers:
        in_parallel(partial(fill, lines=lines), servers)
        for form, config in FORMS.items():
            if form in options.forms:
                in_parallel(partial(run_jobs, config=config), servers)
                repeat_on(servers, partial(measure, form=form))
