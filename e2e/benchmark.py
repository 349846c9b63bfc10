#!/usr/bin/env python3
"""Benchmarks nodes and clusters with `tim bench` and prints Markdown tables. docs/benchmarks.md describes the method."""

import argparse
import os
import resource
import signal
import sys
import tempfile
from collections.abc import Callable
from functools import partial
from pathlib import Path

from benchmarks.aged import JOBS, JOBS_BESIDE, aged
from benchmarks.app import app
from benchmarks.app_load import CLIENTS
from benchmarks.audience import PARTS as AUDIENCE_PARTS
from benchmarks.audience import audience
from benchmarks.clusters import clusters
from benchmarks.declarations import declarations
from benchmarks.deployment import THREADS_MAX
from benchmarks.direct import WORKLOADS, direct
from benchmarks.distant_sites import distant_sites
from benchmarks.faults import faults, overload, reconnect
from benchmarks.friendships import friendships
from benchmarks.growth import growth
from benchmarks.history import history
from benchmarks.idle import idle
from benchmarks.interference import QUERIES
from benchmarks.large_data import PARTS as LARGE_PARTS
from benchmarks.large_data import large_data
from benchmarks.large_room import large_room
from benchmarks.many_databases import many_databases
from benchmarks.packed import PARTS, packed
from benchmarks.refill import refill
from benchmarks.repartition import repartition
from benchmarks.results import RUN_SECONDS, RUNS
from benchmarks.room import ENCODINGS, room
from benchmarks.scale_out import scale_out
from benchmarks.search import FORMS, search
from benchmarks.small_move import small_move
from benchmarks.soak import soak
from benchmarks.syncs import PING_SECONDS, syncs
from benchmarks.tenants import tenants

AddParser = Callable[..., argparse.ArgumentParser]


def program(text: str) -> Path:
    if not os.access(text, os.X_OK):
        raise argparse.ArgumentTypeError(f"{text} is not an executable file")
    return Path(text).resolve()


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def several(text: str) -> int:
    if int(text) < 2:
        raise argparse.ArgumentTypeError("must be at least 2")
    return int(text)


def build_flags(has_baseline: bool = False) -> argparse.ArgumentParser:
    flags = argparse.ArgumentParser(add_help=False)
    flags.add_argument("--tim", type=program, required=True, help="the CLI")
    flags.add_argument("--node", type=program, required=True, help="the tim-node to measure")
    if has_baseline:
        flags.add_argument("--baseline", type=program, help="another tim-node to compare with")
    return flags


def client_flags() -> argparse.ArgumentParser:
    flags = argparse.ArgumentParser(add_help=False)
    flags.add_argument("--clients", choices=CLIENTS, default="app", help="as in tim bench app")
    return flags


def add_repeated(
    add_parser: AddParser, measure: Callable[[argparse.Namespace, Path], None], text: str, *flags: argparse.ArgumentParser
) -> argparse.ArgumentParser:
    name, formatter = measure.__name__.replace("_", "-"), argparse.ArgumentDefaultsHelpFormatter
    part = add_parser(name, parents=flags, help=text, formatter_class=formatter)
    part.set_defaults(part=measure)
    part.add_argument("--runs", type=positive, default=RUNS, help="of each measurement")
    part.add_argument("--seconds", type=positive, default=RUN_SECONDS, help="of each run")
    return part


def add_node_parts(add: AddParser) -> None:
    builds, database = build_flags(has_baseline=True), argparse.ArgumentParser(add_help=False)
    database.add_argument("--database", choices=["sqlite", "postgres", "mariadb"], default="sqlite", help="of a single node")
    database.add_argument("--database-delay", type=positive, metavar="MILLIS", help="added to each round trip")
    part = add(app, "send messages with an app's typing, read receipts and list syncs", builds, database, client_flags())
    part.add_argument("--sessions", type=positive, default=1_024, help="online accounts per node, a multiple of 32")
    part.add_argument("--nodes", type=positive, default=1, help="without CPU limits")
    part.add_argument("--databases", type=positive, default=1, help="on one PostgreSQL server")
    part.add_argument("--also-clients", nargs="+", choices=CLIENTS, default=[], help="for the current build at fixed rates")
    part.add_argument("--units", nargs="+", type=positive, help="use clusters of CPU-limited nodes and databases")
    part.add_argument("--no-limits", action="store_true", help="run the units without their CPU limits")
    part.add_argument("--rates", nargs="+", type=positive, help="fixed messages/s per node")
    part.add_argument("--beside", nargs="+", choices=QUERIES, default=[], help="measure others' latency beside these")
    part.add_argument("--highest-rate", type=positive, metavar="RATE", help="search for it, from RATE per node")
    part.add_argument("--p99-millis", type=positive, default=100, help="delivery p99 limit of the highest rate")
    part.add_argument("--top-statements", type=positive, metavar="N", help="list the N most frequent SQL statements")
    part = add(many_databases, "compare a node's cost on few databases and on many", builds, client_flags())
    part.add_argument("--databases", nargs="+", type=positive, default=[4, 64], help="each is compared with the first")
    part.add_argument("--rate", type=positive, default=300, help="messages/s")
    part.add_argument("--sessions", type=positive, default=1_024, help="online accounts, a multiple of 32")
    part.add_argument("--database-delay", type=positive, metavar="MILLIS", help="added to each round trip")
    part.add_argument("--top-statements", type=positive, metavar="N", help="list the N most frequent SQL statements")
    part = add(direct, "send bare one-to-one messages, and measure memory per session", builds, database)
    part.add_argument("--workloads", nargs="+", choices=WORKLOADS, default=list(WORKLOADS), help="in this order")
    part.add_argument("--pairs", type=positive, default=1_000, help="of a sender and a receiver")
    part.add_argument("--sessions", type=positive, default=5_000, help="that are idle")
    part = add(room, "write to one room whose members are all online", builds, database)
    part.add_argument("--members", type=several, default=500, help="of the room")
    part.add_argument("--encodings", nargs="+", choices=ENCODINGS, default=list(ENCODINGS), help="of the clients, in turn")
    pace = part.add_mutually_exclusive_group()
    pace.add_argument("--window", type=positive, default=32, help="messages in flight")
    pace.add_argument("--rate", type=positive, help="messages/s")
    add(history, "read pages of history", builds, database)
    part = add(search, "search a long history on PostgreSQL for a rare word, unpacked and packed", builds)
    part.add_argument("--messages", type=positive, default=1_000_000, help="in the account's four rooms")
    part.add_argument("--forms", nargs="+", choices=FORMS, default=list(FORMS), help="of the history")
    part = add(declarations, "declare users and a room on PostgreSQL, and compare with tim bulk-import", builds)
    part.add_argument("--users", type=positive, default=10_000, help="that each run creates in both ways")
    part.add_argument("--members", type=positive, default=1_000, help="of the room")
    part = add(syncs, "measure the CPU time of idle SDK sessions", builds)
    part.add_argument("--sessions", type=positive, default=16_000, help="that are idle")
    part.add_argument("--conversations", type=positive, default=50, help="of each idle session")
    part = add(tenants, "flood a node beside a quiet tenant", builds)
    part.add_argument("--rate", type=positive, default=50, help="messages/s of the quiet tenant")


def add_cluster_parts(add: AddParser) -> None:
    def add_other_users(part: argparse.ArgumentParser, sessions: int, offered: int) -> None:
        part.add_argument("--databases", type=positive, default=1, help="PostgreSQL servers")
        part.add_argument("--sessions", type=positive, default=sessions, help="on the other nodes, a multiple of 32")
        part.add_argument("--rate", type=positive, default=offered, help="messages/s of those sessions")

    builds, clients = build_flags(has_baseline=True), client_flags()
    part = add(faults, "kill, drain and add a node beside the users of two others", builds, clients)
    add_other_users(part, 1_024, 205)
    part.add_argument("--detection", default="5s", help="time after each fault that is reported separately")
    part = add(reconnect, "kill a node with many sessions beside the users of two others", builds, clients)
    add_other_users(part, 256, 50)
    part.add_argument("--lost", type=positive, default=5_000, help="sessions of the killed node")
    part = add(overload, "offer twice the sustainable rate, and then half of it", builds, clients)
    part.add_argument("--units", type=positive, default=1, help="each is a CPU-limited node and database")
    part.add_argument("--sessions", type=positive, default=256, help="per unit, a multiple of 32")
    part.add_argument("--sustainable", type=positive, required=True, help="messages/s, from app --units --highest-rate")
    part = add(large_room, "write to a room on three nodes, with and without offline members", builds)
    part.add_argument("--online", type=positive, default=5_000, help="members of both rooms")
    part.add_argument("--offline", type=positive, default=95_000, help="further members of the large room")
    part.add_argument("--rate", type=positive, default=1, help="messages/s")
    part = add(audience, "let guests watch a room on three nodes, and compare with the targets", build_flags())
    part.set_defaults(seconds=10, baseline=None)
    part.add_argument("--parts", nargs="+", choices=AUDIENCE_PARTS, default=list(AUDIENCE_PARTS), help="to measure")
    part.add_argument("--watchers", type=positive, default=15_000, help="in the part fan-out")
    part.add_argument("--members", type=several, default=3_000, help="of each room in the part cpu")
    part.add_argument("--rate", type=positive, default=5, help="messages/s in those two parts")
    part.add_argument("--guests", type=positive, default=5_000, help="in the parts arrivals and churn")
    part.add_argument("--arrival-seconds", type=positive, default=5, help="for all guests to arrive")
    part.add_argument("--churn", type=positive, default=100, help="guests replaced per second")
    part = add(friendships, "request and accept friendships", builds)
    part.add_argument("--nodes", nargs="+", type=positive, default=[1, 4], help="each with a database")
    threads = range(1, THREADS_MAX + 1)
    part.add_argument("--concurrency", type=int, choices=threads, default=32, metavar="N", help="friendships in flight")
    part.add_argument("--group-size", type=positive, default=80, help="online accounts per friendship in flight")
    part.add_argument("--limits", action="store_true", help="give each node and database a CPU share (needs root)")
    part = add(refill, "refill one lost database beside chat, and compare with a restore of all", build_flags())
    part.add_argument("--databases", type=several, default=8, help="on one PostgreSQL server")
    part.add_argument("--messages", type=positive, default=1_000_000, help="in all databases")
    part.add_argument("--sessions", type=positive, default=256, help="accounts of the app, a multiple of 32")
    part = add(repartition, "split a database that clients have saturated for --seconds", build_flags())
    part.add_argument("--pairs", type=positive, default=500, help="that saturate the source")
    part.add_argument("--source-percent", type=positive, default=25, help="of a core, for the source")
    part.add_argument("--split-seconds", type=positive, default=180, help="of load after the split has begun")
    part = add(distant_sites, "chat across five data centres, and cut them", build_flags())
    part.add_argument("--round-trip-millis", type=positive, default=200, help="between any two data centres")
    part.add_argument("--pairs", type=positive, default=8, help="of a sender and a receiver")
    part.add_argument("--rate", type=positive, default=100, help="messages/s, on each side of a partition")
    part = add(clusters, "measure the operator with many TimClusters and simulated pods")
    part.add_argument("--operator", type=program, required=True, help="the tim-operator to measure")
    part.add_argument("--clusters", type=positive, default=1_000, help="TimClusters")
    part.add_argument("--replicas", type=positive, default=1, help="simulated pods per cluster")


def add_presence_parts(add: AddParser) -> None:
    def add_with_pings(measure: Callable[[argparse.Namespace, Path], None], text: str, nodes: int) -> argparse.ArgumentParser:
        part = add(measure, text, build_flags(has_baseline=True))
        part.add_argument("--nodes", type=several, default=nodes, help="that hold the sessions")
        part.add_argument("--ping-seconds", type=positive, default=PING_SECONDS, help="between a session's pings")
        return part

    part = add_with_pings(idle, "measure what sessions that only ping cost a large cluster", 16)
    part.add_argument("--sessions", nargs="+", type=positive, default=[10_000, 100_000], help="on all nodes together")
    part = add_with_pings(scale_out, "add nodes to a cluster with many sessions, and log in meanwhile", 10)
    part.set_defaults(runs=1)
    part.add_argument("--to", type=several, default=20, metavar="NODES", help="after the scale-out")
    part.add_argument("--sessions", type=positive, default=86_400, help="on all nodes together")
    part.add_argument("--busy-percent", type=int, choices=range(1, 100), metavar="N", help="ping so that the machine is this busy")
    part.add_argument("--login-rate", type=positive, default=5, help="logins/s during the scale-out")
    part.add_argument("--timeout", type=positive, default=120, metavar="SECONDS", help="for all sessions to register")


def add_aged_parts(add_parser: AddParser) -> None:
    old = argparse.ArgumentParser(add_help=False, parents=[build_flags()])
    old.add_argument("--messages", type=positive, default=10_000_000, help="in the history")
    old.add_argument("--cache", type=Path, default=Path.home() / ".cache/timcluster/aged", help="keeps the history")
    old.add_argument("--database-delay", type=float, default=2, metavar="MILLIS", help="per round trip")
    old.add_argument("--sessions", type=positive, default=256, help="of the app, a multiple of 32")
    part = add_parser("small-move", parents=[old], help="compare the move of a sixteenth of the history with that of a half")
    part.set_defaults(part=small_move, nodes=1)
    part.add_argument("--runs", type=positive, default=RUNS, help="of each move")
    old.add_argument("--rate", type=positive, default=100, help="messages/s of the app")
    part = add_repeated(add_parser, aged, "split, back up and delete in a year of history", old)
    part.set_defaults(nodes=1, clients="app")
    part.add_argument("--alone", nargs="*", choices=JOBS, default=list(JOBS), help="jobs to run without clients")
    part.add_argument("--beside", nargs="*", choices=JOBS_BESIDE, default=JOBS_BESIDE, help="jobs to run beside the app")
    part.add_argument("--highest-rate", type=positive, metavar="RATE", help="compare with an empty database, from RATE")
    part.add_argument("--p99-millis", type=positive, default=100, help="delivery p99 limit of the highest rate")
    part = add_repeated(add_parser, packed, "compare a year of history in blocks with the same history as rows", old)
    part.set_defaults(nodes=1, clients="app")
    part.add_argument("--parts", nargs="*", choices=PARTS, default=list(PARTS), help="to measure besides packing itself")
    part.add_argument("--busy-rate", type=positive, default=500, help="messages/s of the app in the part traffic")
    part.add_argument("--pairs", type=positive, default=200, help="that send bare messages in the part traffic")
    part = add_parser("soak", parents=[old], help="check that memory and latency stay level for an hour")
    part.set_defaults(part=soak, nodes=3)
    part.add_argument("--minutes", type=positive, default=60)


def add_growth(add_parser: AddParser) -> None:
    text = "grow from 3 CPU-limited databases to 6, with one move at a time and with several"
    part = add_parser("growth", parents=[build_flags()], help=text, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    part.set_defaults(part=growth)
    part.add_argument("--runs", type=positive, default=RUNS, help="of each measurement")
    part.add_argument("--messages", type=positive, default=300_000, help="in all databases")
    # The kernel accepts no quota below 1 ms per period.
    percents = range(5, 101)
    part.add_argument("--server-percent", type=int, choices=percents, default=5, metavar="N", help="of a core, for each server")
    part.add_argument("--concurrent-moves", nargs="+", type=positive, default=[1, 3], help="each is compared with the first")


def add_large_data(add_parser: AddParser) -> None:
    text = "measure requests on the largest account, room, message and tenant, on PostgreSQL"
    flags, formatter = [build_flags(has_baseline=True)], argparse.ArgumentDefaultsHelpFormatter
    part = add_parser("large-data", parents=flags, help=text, formatter_class=formatter)
    part.set_defaults(part=large_data)
    part.add_argument("--runs", type=positive, default=RUNS, help="of each measurement but the declaration and the reactions")
    part.add_argument("--parts", nargs="+", choices=LARGE_PARTS, default=list(LARGE_PARTS), help="to measure")
    part.add_argument("--rooms", nargs=2, type=positive, default=[1_000, 100_000], metavar="N", help="of the two accounts")
    part.add_argument("--orders", nargs=2, type=positive, default=[1_000, 100_000], metavar="N", help="before a new order")
    part.add_argument("--members", type=several, default=100_000, help="of the room")
    part.add_argument("--reactions", type=positive, default=10_000, help="to the message")


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    add_parser = parser.add_subparsers(required=True).add_parser
    add_node_parts(partial(add_repeated, add_parser))
    add_cluster_parts(partial(add_repeated, add_parser))
    add_presence_parts(partial(add_repeated, add_parser))
    add_aged_parts(add_parser)
    add_growth(add_parser)
    add_large_data(add_parser)
    return parser.parse_args()


def main() -> None:
    options = parse()
    # Unwinds the stack, which stops the servers and removes the cgroups.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    with tempfile.TemporaryDirectory(prefix="tim-benchmark-") as name:
        root = Path(name).resolve()
        root.chmod(0o711)
        options.part(options, root)


if __name__ == "__main__":
    main()
