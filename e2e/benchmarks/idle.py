"""Measures what idle sessions and a wave of logins cost PostgreSQL."""

import argparse
import json
import re
import sys
import time
from contextlib import ExitStack, closing
from pathlib import Path

from .client import MESSAGE, REQUEST, SYNC_BIT, Session, connect, frame, register
from .databases import Postgres
from .messenger import ADD_FRIEND, direct, in_parallel, until
from .node import Site, fresh_site
from .usage import cpu_seconds

# `checks_per_search` of a session. Any window of this many checks holds exactly one search of each session.
CHECKS_PER_SEARCH = 20
BASELINE_CHECKS = 5
# A node searches at every check for 30 s after it has started and joined the control group.
STARTUP_SECONDS = 33
DEFAULT_CHECK_SECONDS = 60
UNREAD_CONVERSATIONS = 5
IDLE_COLUMNS = (
    "Searches per check",
    "Database CPU per conversation and check, µs",
    "Node CPU, µs",
    "Database CPU, ms/s",
    "Of that without sessions",
)
WAVE_COLUMNS = ("Logged in, s", "Backlog delivered, s", "Database CPU, s", "Node CPU, s", "Searches")
SESSIONS_CONFIG = """
accounts.allow_non_friend_messages = true
sessions.per_account_max = 1000
sessions.per_device_class_max = 1000
sessions.login_interval_seconds = 0
sessions.offline_notices = false
"""
# Both builds use the same database, so the level is held at one that every release knows.
CONFIG = f"{SESSIONS_CONFIG}upgrade.hold_feature_level = 1\n"


def connect_everyone(site: Site, count: int) -> list[str]:
    """Gives each account a conversation with every other one, and returns the accounts."""
    port = site.ports["client"]
    accounts = in_parallel(lambda number: register(port, f"idle-{number}"), count)
    for number in range(1, count):
        with closing(Session(port, f"idle-{number}")) as session:
            for peer in accounts[:number]:
                session.write(frame(REQUEST, {"rtype": ADD_FRIEND, "node": peer, "reqStr": ""}))
            session.catch_up()
    until("all conversations", lambda: site.database.count("tim_conversation") == count * (count - 1) // 2)
    return accounts


def log_in(site: Site, stack: ExitStack, count: int, accounts: int) -> list[Session]:
    sessions: list[Session] = []

    def open_session(number: int) -> str:
        sessions.append(stack.enter_context(closing(Session(site.ports["client"], f"idle-{number % accounts}"))))
        return ""

    in_parallel(open_session, count)
    return sessions


def searches(site: Site) -> int | None:
    """Returns the node's number of searches, which 0.2.0 does not report."""
    with connect(site.ports["admin"]) as connection:
        connection.request("GET", "/metrics")
        found = re.search(r"^tim_session_searches\w* (\d+)", connection.getresponse().read().decode(), re.MULTILINE)
    return int(found[1]) if found else None


def load(pids: tuple[int, int], seconds: float) -> list[float]:
    """Returns each process's CPU seconds per second."""
    before = [cpu_seconds(pid) for pid in pids]
    time.sleep(seconds)
    return [(cpu_seconds(pid) - start) / seconds for pid, start in zip(pids, before, strict=True)]


def measure_idle(site: Site, pids: tuple[int, int], count: int) -> str:
    """Subtracts the load without sessions, which does not depend on the check interval."""
    settled = time.monotonic() + STARTUP_SECONDS
    interval = site.options.check_seconds
    time.sleep(interval)
    background = load(pids, 5 * interval)
    with ExitStack() as stack:
        for session in log_in(site, stack, count, count):
            session.catch_up()
        skips_checks = searches(site) is not None
        time.sleep(max(settled - time.monotonic() if skips_checks else 0, 0) + interval)
        checks = CHECKS_PER_SEARCH if skips_checks else BASELINE_CHECKS
        before = searches(site) or 0
        total = load(pids, checks * interval)
        made = (searches(site) or 0) - before if skips_checks else checks * count
    conversations = count * (count - 1)
    costs = [1e6 * (each - idle) * interval / conversations for each, idle in zip(total, background, strict=True)]
    figures = [made / (checks * count), *costs, 1e3 * total[0], 1e3 * background[0]]
    return " | ".join(f"{figure:.2f}" for figure in figures)


def catch_up(site: Site, count: int) -> None:
    """Confirms everything, so that no measurement includes the friend requests."""

    def confirm(number: int) -> str:
        with closing(Session(site.ports["client"], f"idle-{number}")) as session:
            session.catch_up()
        return ""

    in_parallel(confirm, count)


def await_messages(session: Session, count: int, echoes: bool) -> None:
    """Reads that many distinct echoes or deliveries. Confirms none: an account's sessions share their cursors."""
    seen: set[tuple[str, str]] = set()
    while len(seen) < count:
        data = session.read()
        is_delivery = bool(data[0] & SYNC_BIT)
        value = json.loads(data[5 if is_delivery else 1 :] or b"{}")
        if value.get("error"):
            sys.exit(f"the node returned an error: {value}")
        if data[0] & ~SYNC_BIT == MESSAGE and is_delivery != echoes:
            seen.add((value["fromTid"]["node"], value["toTid"]["node"]))


def leave_unread(site: Site, accounts: list[str]) -> int:
    """Leaves each account a few conversations with an unread message, and returns their number."""
    unread = min(UNREAD_CONVERSATIONS, (len(accounts) - 1) // 2)
    for number in range(len(accounts)):
        with closing(Session(site.ports["client"], f"idle-{number}")) as session:
            for distance in range(1, unread + 1):
                message = direct(accounts[(number + distance) % len(accounts)])
                session.write(frame(MESSAGE, {"odType": 1, "id": distance} | message))
            await_messages(session, unread, echoes=True)
    return unread


def measure_wave(site: Site, pids: tuple[int, int], accounts: int, unread: int) -> str:
    """Sessions share the accounts, because encrypted lists cannot be filled through SQL. Each searches on its own."""
    before, started = [cpu_seconds(pid) for pid in pids], time.monotonic()
    with ExitStack() as stack:
        sessions = log_in(site, stack, site.options.logins, accounts)
        logged_in = time.monotonic() - started
        for session in sessions:
            await_messages(session, unread, echoes=False)
        seconds = [cpu_seconds(pid) - start for pid, start in zip(pids, before, strict=True)]
        figures = [logged_in, time.monotonic() - started, *seconds]
        return " | ".join(f"{figure:.1f}" for figure in figures) + f" | {searches(site) or 'unknown'}"


def idle(options: argparse.Namespace, root: Path) -> None:
    count = options.conversations + 1
    if options.logins and (count < 3 or options.logins > 1000 * count):
        sys.exit("--logins needs at least 2 --conversations, and one per 1,000 logins")
    interval = DEFAULT_CHECK_SECONDS if options.logins else options.check_seconds
    with fresh_site(options, root, "postgres", f"{CONFIG}sessions.undelivered_check_seconds = {interval}\n") as site:
        assert isinstance(site.database, Postgres)
        with site.running(options.baseline or options.node):
            accounts = connect_everyone(site, count)
            catch_up(site, count)
            unread = leave_unread(site, accounts) if options.logins else 0
        site.database.sql("VACUUM ANALYZE")
        columns = WAVE_COLUMNS if options.logins else IDLE_COLUMNS
        print(f"| Build | {' | '.join(columns)} |\n|---|{'---|' * len(columns)}")
        for name, program in (("Baseline", options.baseline), ("Current", options.node)):
            if program:
                with site.running(program) as node:
                    pids = (site.database.pid, node)
                    row = measure_wave(site, pids, count, unread) if options.logins else measure_idle(site, pids, count)
                print(f"| {name} | {row} |", flush=True)
