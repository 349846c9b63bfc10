"""Measures guests who watch a declared room on three nodes, and compares the results with their targets."""

import argparse
import base64
import hmac
import json
import resource
import secrets
import sys
import time
from dataclasses import dataclass
from pathlib import Path

from .deployment import Shape
from .generator import Generator, generating
from .large_room import create_room
from .results import Results, Values, header, row
from .seed import Accounts
from .servers import Server, local_clusters
from .support import Figures, percentile, rate, spread
from .usage import resident_bytes

NODES = 3
CLAIMS = {"iss": "bench", "aud": "bench"}
TOKEN_SECONDS = 24 * 3_600
WRITER = Accounts("writer", 1)
# As many as a guest of `tim bench` loads.
PAGE_MESSAGES = 30
OTHER_MEMBERS, OTHER_RATE = 16, 50
# The audience's messages last this much longer than the other room's, whose members must first log in.
MARGIN_SECONDS = 5
# `tim bench` waits this long after each line that reports a step of the guests.
PAUSE_SECONDS = 1
# For the files of `tim bench` besides its sessions, and for the guests that it is replacing.
SPARE_FILES = 512
READS, WRITES = "tim_database_read_duration_seconds_count", "tim_database_write_duration_seconds_count"

LAST_P99 = "Last watcher's p99, ms"
OTHER_RATIO = "Other room's p99, with the audience against without"
MEMORY = "Memory per watcher beyond an idle guest, bytes"
CPU_RATIO = "Node CPU per delivery, watchers against members"
READ_RATIO = "Database reads, all arrivals against a tenth"
FURTHER_WRITES = "Write transactions per replaced guest, beyond background work"
# The highest acceptable medians. Background jobs vary, so the last is not 0.
TARGETS = {LAST_P99: 250, OTHER_RATIO: 2, MEMORY: 500, CPU_RATIO: 0.5, READ_RATIO: 2, FURTHER_WRITES: 0.01}


def encoded(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


def guest_token(secret: str, room: str) -> str:
    claims: Figures = {**CLAIMS, "exp": int(time.time()) + TOKEN_SECONDS, "tim_guest": [room]}
    signed = ".".join(encoded(json.dumps(part).encode()) for part in ({"alg": "HS256"}, claims))
    return f"{signed}.{encoded(hmac.digest(secret.encode(), signed.encode(), 'sha256'))}"


@dataclass(frozen=True)
class Site:
    """A cluster, and its two rooms of members."""

    server: Server
    secret: str
    compared: Accounts
    other: Accounts

    def declare(self) -> Accounts:
        """Returns the writer and the guests' token of a new room, whose page no node has cached."""
        name = secrets.token_hex(8)
        declaration = {"audience": "readers", "members": [f"name:{WRITER.named(0)['name']}"]}
        room = self.server.call("PUT", f"/rooms/name:{name}", declaration)["room"]
        for number in range(1, PAGE_MESSAGES + 1):
            self.server.call("POST", f"/rooms/name:{name}/messages", {"id": number, "text": f"message {number}"})
        return Accounts(WRITER.prefix, WRITER.count, room_ids=(room,), guest=guest_token(self.secret, name))

    def total(self, metric: str) -> float:
        return sum(node.metrics().get(metric, 0) for node in self.server.nodes)

    def memory(self) -> int:
        return sum(resident_bytes(node.pid) for node in self.server.nodes)


def report_of(generator: Generator) -> Figures:
    figures = generator.figures()
    if figures["checks"]["refused"]:
        sys.exit(f"the cluster refused messages: {figures['checks']}")
    return figures


def other_p99(site: Site) -> float:
    server = site.server
    arguments = f"rooms --members {OTHER_MEMBERS} --rate {OTHER_RATE} --duration {server.options.seconds}s"
    with generating(server, server.nodes, site.other, arguments) as generator:
        return percentile(report_of(generator)["delivery"])


def fan_out(site: Site) -> Values:
    """Restarts the nodes, because the watchers would otherwise reuse memory that they have freed."""
    server, options = site.server, site.server.options
    server.host.stop_nodes()
    server.host.start_nodes()
    alone = other_p99(site)
    seconds = options.seconds + MARGIN_SECONDS
    arguments = f"audience --sessions {options.watchers} --rate {options.rate} --duration {seconds}s"
    with generating(server, server.nodes, site.declare(), arguments) as generator:
        generator.expect("guests are idle")
        idle = site.memory()
        generator.expect("measurement started")
        end = time.monotonic() + seconds
        beside = other_p99(site)
        if time.monotonic() > end:
            server.fail("the other room's run outlasted the audience's messages. Lower --watchers or --rate.")
        generator.expect("phase ended")
        watching = site.memory()
        figures = report_of(generator)
    return {
        LAST_P99: percentile(figures["lastDelivery"]),
        "Other room's p99 without the audience, ms": alone,
        "Other room's p99 with the audience, ms": beside,
        OTHER_RATIO: beside / alone,
        MEMORY: (watching - idle) / options.watchers,
    }


def delivery_nanoseconds(server: Server, accounts: Accounts, workload: str) -> float:
    server.await_quiet()
    arguments = f"{workload} --rate {server.options.rate} --duration {server.options.seconds}s"
    with generating(server, server.nodes, accounts, arguments) as generator:
        (costs,), figures = generator.follow([None]), report_of(generator)
    return 1e9 * costs.seconds["node"] / max(1, int(figures["checks"]["delivered"]))


def cpu_time(site: Site) -> Values:
    count = site.compared.count
    # The writer is the audience's only member.
    watcher = delivery_nanoseconds(site.server, site.declare(), f"audience --sessions {count - 1}")
    member = delivery_nanoseconds(site.server, site.compared, f"rooms --members {count}")
    return {
        "Node CPU per delivery to a watcher, ns": watcher,
        "Node CPU per delivery to a member, ns": member,
        CPU_RATIO: watcher / member,
    }


def arrive(site: Site, count: int) -> tuple[float, float]:
    """Returns the database reads during the arrivals, and their duration."""
    server = site.server
    server.await_quiet()
    arguments = f"audience --sessions {count} --arrival {server.options.arrival_seconds}s --duration 1s"
    with generating(server, server.nodes, site.declare(), arguments) as generator:
        generator.expect("guests will arrive")
        start, before = time.monotonic() + PAUSE_SECONDS, site.total(READS)
        generator.expect("guests are watching")
        seconds, reads = time.monotonic() - start, site.total(READS) - before
        report_of(generator)
    return reads, seconds


def arrivals(site: Site) -> Values:
    count = site.server.options.guests
    few, _ = arrive(site, max(1, count // 10))
    many, seconds = arrive(site, count)
    return {
        "Duration of all arrivals, s": seconds,
        "Database reads during a tenth of the arrivals": few,
        "Database reads during all arrivals": many,
        READ_RATIO: many / max(1, few),
    }


def churn(site: Site) -> Values:
    server, options = site.server, site.server.options
    accounts = site.declare()
    server.await_quiet()
    before = site.total(WRITES)
    time.sleep(options.seconds)
    background = (site.total(WRITES) - before) / options.seconds
    arguments = f"audience --sessions {options.guests} --churn {options.churn} --duration {options.seconds}s"
    with generating(server, server.nodes, accounts, arguments) as generator:
        generator.expect("guests are watching")
        start, before = time.monotonic(), site.total(WRITES)
        generator.expect("phase ended")
        seconds, writes = time.monotonic() - start, site.total(WRITES) - before
        figures = report_of(generator)
    return {
        "Guests replaced/s": rate(figures),
        "Write transactions/s without guests": background,
        "Write transactions/s while guests change": writes / seconds,
        FURTHER_WRITES: (writes - background * seconds) / figures["operations"],
    }


PARTS = {"fan-out": fan_out, "cpu": cpu_time, "arrivals": arrivals, "churn": churn}


def report(results: Results) -> None:
    header("Result", "Runs", "Median (range)", "Target", "Met")
    for case, runs in results.cases.items():
        for column in dict.fromkeys(column for run in runs for column in run):
            values, verdict = results.values(case, column), ["", ""]
            if column in TARGETS:
                is_met = results.median(case, column) <= TARGETS[column]
                verdict = [f"at most {TARGETS[column]}", "yes" if is_met else "**no**"]
            row(column, len(values), spread(values), *verdict)


def require_room(sessions: int) -> None:
    """One process holds all sessions, and connects from one address to the port of each node."""
    files, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    if sessions + SPARE_FILES > files:
        sys.exit(f"{sessions:,} sessions need {sessions + SPARE_FILES:,} open files. Raise `ulimit -Hn` from {files:,}.")
    first, last = map(int, Path("/proc/sys/net/ipv4/ip_local_port_range").read_text().split())
    if sessions > NODES * (last - first):
        sys.exit(f"{sessions:,} sessions need more local ports. Widen net.ipv4.ip_local_port_range.")


def audience(options: argparse.Namespace, root: Path) -> None:
    require_room(max(options.watchers, options.members, options.guests))
    secret, path = secrets.token_hex(32), root / "jwt.secret"
    path.touch(0o600)
    path.write_text(secret)
    jwt = {"issuer": CLAIMS["iss"], "audience": CLAIMS["aud"], "algorithms": ["HS256"], "secret_file": str(path)}
    shape = Shape(NODES, 1, config={"accounts": {"jwt": jwt}})
    with local_clusters(options, root, shape, counts_statements=False) as (server,):
        server.seed(WRITER.records())
        compared = create_room(server, Accounts("member", options.members))
        site = Site(server, secret, compared, create_room(server, Accounts("other", OTHER_MEMBERS)))
        results = Results()
        for _ in range(options.runs):
            for name in options.parts:
                with server.case():
                    results.add(name, PARTS[name](site))
        report(results)
