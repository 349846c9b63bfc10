"""Measures what the pings and list syncs of idle SDK sessions cost a node and PostgreSQL."""

import argparse
import random
import sys
import time
from collections import deque
from contextlib import ExitStack, closing
from pathlib import Path

from .client import ADD_FRIEND, PING, REQUEST, Session, frame, register
from .costs import clocks, gains
from .deployment import Shape, in_parallel
from .results import Rows, repeat
from .servers import Server, local_clusters
from .support import Figures, sleep_until, until

# The intervals and the page size of the TypeScript SDK.
PING_SECONDS = 15
SYNC_SECONDS = 60
PAGE = 100
# Responses are read this many syncs later, so that a slow one does not delay the schedule.
PENDING_MAX = 32
# Each logs in one session at a time.
LOGIN_THREADS = 16
SESSIONS_PER_ACCOUNT_MAX = 1_000
CONFIG = {
    "accounts": {"allow_non_friend_messages": True},
    "sessions": {
        "per_account_max": SESSIONS_PER_ACCOUNT_MAX,
        "per_device_class_max": SESSIONS_PER_ACCOUNT_MAX,
        "login_interval_seconds": 0,
        "offline_notices": False,
    },
}


def connect_everyone(server: Server, count: int) -> None:
    """Gives each account a conversation with every other one."""
    port = server.nodes[0].ports["client"]
    accounts = [register(port, f"idle-{number}") for number in range(count)]
    for number in range(1, count):
        with closing(Session(port, f"idle-{number}")) as session:
            for peer in accounts[:number]:
                session.write(frame(REQUEST, {"rtype": ADD_FRIEND, "node": peer, "reqStr": ""}))
            session.catch_up()
    until("all conversations", lambda: server.databases[0].count("tim_conversation") == count * (count - 1) // 2)
    # Confirms the friend requests, so that no measurement includes them.
    for number in range(count):
        with closing(Session(port, f"idle-{number}")) as session:
            session.catch_up()


def synced_token(session: Session, count: int) -> str:
    """Pages through the whole list, which must have that many conversations."""
    page: Figures = {"token": "", "more": True}
    while page["more"]:
        page = session.call("conversations", limit=PAGE, token=page["token"])
        count -= len(page.get("conversations", []))
    if count != 0:
        sys.exit(f"the list lacks {count} conversations")
    return str(page["token"])


def unchanged_token(session: Session) -> str:
    page = session.response()
    if page.get("conversations") or page["more"]:
        sys.exit(f"an unchanged list has returned {str(page)[:2000]}")
    return str(page["token"])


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


def idle_sessions(server: Server, stack: ExitStack) -> None:
    options, (node,), (counter,) = server.options, server.nodes, server.counters
    accounts = options.conversations + 1
    most = min(int(node.metrics()["tim_session_limit"]), SESSIONS_PER_ACCOUNT_MAX * accounts)
    if options.sessions > most:
        sys.exit(f"Set --sessions to at most {most}, or raise the hard limit of open files and --conversations.")
    sessions: list[tuple[int, Session]] = []

    def log_in(first: int) -> None:
        for number in range(first, options.sessions, LOGIN_THREADS):
            session = stack.enter_context(closing(Session(node.ports["client"], f"idle-{number % accounts}")))
            session.catch_up()
            sessions.append((number % accounts, session))

    connect_everyone(server, accounts)
    server.databases[0].sql("CHECKPOINT")
    in_parallel(log_in, range(LOGIN_THREADS))
    tokens = [synced_token(each, options.conversations) for _, each in sorted(dict(sessions).items())]

    def measure() -> Rows:
        counter.reset()
        before = clocks(server, [node], [])
        count = keep_idle(sessions, tokens, options.seconds)
        seconds = gains(clocks(server, [node], []), before)
        values = {
            "Syncs/s": count / seconds["wall"],
            "CPU, % of a core": 100 * (seconds["node"] + seconds["database"]) / seconds["wall"],
            "Of that node": 100 * seconds["node"] / seconds["wall"],
            "Statements per sync": counter.calls() / max(1, count),
        }
        yield f"{server.name}: {options.sessions:,} idle sessions", values

    repeat(options.runs, measure)


def syncs(options: argparse.Namespace, root: Path) -> None:
    """Measures one build after the other, because their sessions share this process's open files."""
    with local_clusters(options, root, Shape(1, 1, config=CONFIG)) as servers:
        for server in servers:
            with server.case(), ExitStack() as stack:
                idle_sessions(server, stack)
