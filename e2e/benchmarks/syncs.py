"""Measures what unchanged list syncs and idle SDK sessions cost a node and PostgreSQL."""

import argparse
import random
import resource
import sys
import time
from collections import deque
from contextlib import ExitStack, closing
from pathlib import Path

from .client import PING, Session, frame, register
from .databases import Postgres
from .growth import header, row
from .idle import SESSIONS_CONFIG, catch_up, connect_everyone
from .messenger import NEW_ROOM, in_parallel, serving, synced_token
from .node import Site, fresh_site
from .statements import StatementCounter, counting_statements
from .support import sleep_until, spread
from .usage import cpu_seconds

# The intervals and the page size of the TypeScript SDK.
PING_SECONDS = 15
SYNC_SECONDS = 60
PAGE = 100
UNCHANGED_SYNCS = 40
# Responses are read this many syncs later, so that a slow one does not delay the schedule.
PENDING_MAX = 32
# For the node's listeners, files and database connections.
SPARE_FILES = 100
SESSIONS_PER_ACCOUNT_MAX = 1_000


def create_list(site: Site, size: int) -> None:
    register(site.ports["client"], f"list-{size}")
    with closing(Session(site.ports["client"], f"list-{size}")) as session:
        session.catch_up()
        for _ in range(size):
            session.request(rtype=NEW_ROOM, node="topic", reqInt=1)


def unchanged_token(session: Session) -> str:
    page = session.response()
    if page.get("conversations") or page["more"]:
        sys.exit(f"an unchanged list has returned {str(page)[:2000]}")
    return str(page["token"])


def unchanged_syncs(site: Site, counter: StatementCounter, size: int) -> None:
    """The counts include the node's background statements."""
    with closing(Session(site.ports["client"], f"list-{size}")) as session:
        session.catch_up()
        token, counts = synced_token(session, size), []
        for _ in range(UNCHANGED_SYNCS):
            counter.reset()
            session.start_call("conversations", limit=PAGE, token=token)
            token = unchanged_token(session)
            counts.append(counter.calls())
    row(f"{size:,}", f"{counts.count(0)} of {len(counts)}", f"{sum(counts) / len(counts):.2f}", max(counts))


def keep_idle(sessions: list[tuple[int, Session]], tokens: list[str], seconds: int) -> int:
    """Pings and syncs at random phases, and returns the number of syncs. An account's sessions share its last token."""
    schedule = sorted(
        (due, index, period)
        for index in range(len(sessions))
        for period in (PING_SECONDS, SYNC_SECONDS)
        for phase in [random.uniform(0, period)]
        for start in range(0, seconds, period)
        if (due := start + phase) < seconds
    )
    pending: deque[tuple[int, Session]] = deque()

    def finish_oldest() -> None:
        account, session = pending.popleft()
        tokens[account] = unchanged_token(session)

    started = time.monotonic()
    for due, index, period in schedule:
        sleep_until(started + due)
        account, session = sessions[index]
        if period == PING_SECONDS:
            session.write(frame(PING))
            continue
        while len(pending) >= PENDING_MAX or sessions[index] in pending:
            finish_oldest()
        session.start_call("conversations", limit=PAGE, token=tokens[account])
        pending.append(sessions[index])
    while pending:
        finish_oldest()
    sleep_until(started + seconds)
    return sum(period == SYNC_SECONDS for _, _, period in schedule)


def idle_sessions(site: Site, counter: StatementCounter, pids: tuple[int, int]) -> None:
    options, accounts = site.options, site.options.conversations + 1
    sessions: list[tuple[int, Session]] = []
    with ExitStack() as stack:

        def open_session(number: int) -> str:
            session = stack.enter_context(closing(Session(site.ports["client"], f"idle-{number % accounts}")))
            session.catch_up()
            sessions.append((number % accounts, session))
            return ""

        in_parallel(open_session, options.sessions)
        tokens = [synced_token(each, options.conversations) for _, each in sorted(dict(sessions).items())]
        runs = []
        for _ in range(options.runs):
            counter.reset()
            started, before = time.monotonic(), [cpu_seconds(pid) for pid in pids]
            count = keep_idle(sessions, tokens, options.seconds)
            seconds = time.monotonic() - started
            shares = [100 * (cpu_seconds(pid) - start) / seconds for pid, start in zip(pids, before, strict=True)]
            runs.append([count / seconds, sum(shares), *shares, counter.calls() / max(1, count)])
    header("Idle sessions", "Syncs/s", "CPU, % of a core", "Of that node", "Of that database", "Statements per sync")
    row(f"{options.sessions:,}", *(spread(list(values)) for values in zip(*runs, strict=True)))


def syncs(options: argparse.Namespace, root: Path) -> None:
    accounts, files_max = options.conversations + 1, resource.getrlimit(resource.RLIMIT_NOFILE)[0]
    most = min(files_max - SPARE_FILES, SESSIONS_PER_ACCOUNT_MAX * accounts)
    if options.sessions > most:
        sys.exit(f"Set --sessions to at most {most}, or raise the limit of {files_max} open files and --conversations.")
    with fresh_site(options, root, "postgres", SESSIONS_CONFIG) as site:
        assert isinstance(site.database, Postgres)
        with counting_statements(site.database) as counter, serving(site, options.node) as node:
            connect_everyone(site, accounts)
            catch_up(site, accounts)
            for size in set(options.lists):
                create_list(site, size)
            site.database.sql("CHECKPOINT")
            header("Conversations", "Unchanged syncs without a statement", "Statements per sync", "Most statements")
            for size in options.lists:
                unchanged_syncs(site, counter, size)
            idle_sessions(site, counter, (node, site.database.pid))
