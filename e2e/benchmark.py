#!/usr/bin/env python3
"""Benchmarks nodes and clusters with `tim bench` and prints Markdown tables. docs/benchmarks.md describes the method."""

import argparse
import os
import resource
import signal
import statistics
import sys
import tempfile
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

from benchmarks.aged import JOBS, JOBS_BESIDE, aged
from benchmarks.app import app, choice
from benchmarks.app_load import CLIENTS
from benchmarks.bots import send_hook
from benchmarks.clusters import clusters
from benchmarks.counts import counts
from benchmarks.databases import DATABASES
from benchmarks.datacenters import datacenters
from benchmarks.deployment import THREADS_MAX
from benchmarks.distant_sites import distant_sites
from benchmarks.encryption import encryption
from benchmarks.faults import FAULTS, faults, overload, reconnect
from benchmarks.federation import federation
from benchmarks.friendships import friendships
from benchmarks.growth import cost, growth, scale_out
from benchmarks.history import history
from benchmarks.idle import idle
from benchmarks.interference import QUERIES
from benchmarks.large_room import large_room
from benchmarks.messenger import messenger
from benchmarks.node import fresh_site
from benchmarks.private_contacts import private_contacts
from benchmarks.push import push
from benchmarks.repartition import repartition
from benchmarks.soak import soak
from benchmarks.streams import streams
from benchmarks.support import Figures, free_port, rate, run, spread
from benchmarks.syncs import syncs
from benchmarks.tenants import tenants

MANIFEST = "{apiVersion: timcluster.io/v1alpha1, kind: TimCluster, metadata: {name: bench}, spec: {replicas: 1}}"


@dataclass(frozen=True)
class Workload:
    title: str
    arguments: str
    result: Callable[[Figures], float]
    lower_is_better: bool = False


WORKLOADS = {
    "many": Workload("1,000 pairs, window 1, messages/s", "direct --pairs 1000 --window 1", rate),
    "8": Workload("8 pairs, window 32, messages/s", "direct --pairs 8", rate),
    "32": Workload("32 pairs, window 32, messages/s", "direct --pairs 32", rate),
    "latency": Workload(
        "Delivery p99 at 4,000 messages/s, ms",
        "direct --pairs 8 --rate 4000",
        lambda figures: figures["delivery"]["p99Milliseconds"],
        lower_is_better=True,
    ),
    "paced": Workload(
        "Delivery p99 of 1,000 pairs at 1 message/s each, ms",
        "direct --pairs 1000 --rate 1000",
        lambda figures: figures["delivery"]["p99Milliseconds"],
        lower_is_better=True,
    ),
    "idle": Workload(
        "Bytes per idle session, 5,000 sessions",
        "idle --sessions 5000 --duration 1s",
        lambda figures: figures["bytesPerSession"],
        lower_is_better=True,
    ),
}


def cpu_microseconds(figures: Figures) -> float:
    return float(1e6 * figures["server"]["processorSeconds"] / figures["operations"])


def measure(options: argparse.Namespace, root: Path, node: Path, name: str) -> Iterator[Figures]:
    arguments = WORKLOADS[name].arguments
    if name == "idle":
        with fresh_site(options, root, options.database) as site:
            # Registers the accounts first. Otherwise sessions would reuse memory that registration has freed.
            site.bench(node, arguments)
            yield from (site.bench(node, arguments) for _ in range(options.runs))
        return
    for _ in range(options.runs):
        with fresh_site(options, root, options.database) as site:
            figures = site.bench(node, arguments)
        yield figures


def ratio(options: argparse.Namespace, root: Path) -> None:
    print("| Workload | Baseline | Current | Improvement | Node CPU per message, µs |")
    print("|---|---|---|---|---|")
    for name in options.workloads:
        workload = WORKLOADS[name]
        baseline, current = (measure(options, root, node, name) for node in (options.baseline, options.node))
        # The inner zip alternates between the two builds.
        runs = list(zip(*zip(baseline, current, strict=True), strict=True))
        before, after = ([workload.result(figures) for figures in results] for results in runs)
        gain = (statistics.median(after) / statistics.median(before)) ** (-1 if workload.lower_is_better else 1)
        cpu = " → ".join(f"{statistics.median(map(cpu_microseconds, results)):.0f}" for results in runs)
        cells = [workload.title, spread(before), spread(after), f"{gain:.2f}×", "" if name == "idle" else cpu]
        print(f"| {' | '.join(cells)} |", flush=True)


def scale(options: argparse.Namespace, root: Path) -> None:
    print("| Database | Stored messages | Conversations | Messages/s | Node CPU per message, µs | Node memory, MiB |")
    print("|---|---|---|---|---|---|")
    for engine in options.databases:
        with fresh_site(options, root, engine) as site:
            database = site.database
            load = "direct --chain --window 1 --pairs"
            site.bench(options.node, f"{load} {max(options.conversations)} --duration 1s")
            for wanted in sorted(options.messages):
                missing = wanted - database.count("tim_message")
                database.fill(max(1, missing // database.count("tim_conversation")))
                for conversations in options.conversations:
                    stored = database.count("tim_message")
                    os.sync()
                    figures = site.bench(options.node, f"{load} {conversations} --no-friends")
                    memory = figures["server"]["residentBytes"][0] / 2**20
                    numbers = [stored, conversations, rate(figures), cpu_microseconds(figures), memory]
                    print(f"| {database.title} | {' | '.join(f'{n:,.0f}' for n in numbers)} |", flush=True)


def program(text: str) -> Path:
    if not os.access(text, os.X_OK):
        raise argparse.ArgumentTypeError(f"{text} is not an executable file")
    return Path(text).resolve()


def positive(text: str) -> int:
    if int(text) < 1:
        raise argparse.ArgumentTypeError("must be at least 1")
    return int(text)


def add_cluster_parts(add_parser: Callable[..., argparse.ArgumentParser], cli: argparse.ArgumentParser) -> None:
    def add(measurement: Callable[[argparse.Namespace, Path], None], text: str) -> argparse.ArgumentParser:
        name, formatter = measurement.__name__.replace("_", "-"), argparse.ArgumentDefaultsHelpFormatter
        part = add_parser(name, parents=[cli], help=text, formatter_class=formatter)
        part.set_defaults(part=measurement, has_own_keys=True)
        part.add_argument("--node", type=program, required=True, help="the tim-node to measure")
        part.add_argument("--baseline", type=program, help="a tim-node to compare with")
        if measurement in (faults, reconnect, overload, counts):
            part.add_argument("--clients", choices=CLIENTS, default="app", help="as in tim bench app")
        return part

    def add_other_users(part: argparse.ArgumentParser, sessions: int, offered: int, after: str) -> None:
        part.add_argument("--databases", type=positive, default=1, help="PostgreSQL servers")
        part.add_argument("--sessions", type=positive, default=sessions, help="on the other nodes, a multiple of 32")
        part.add_argument("--rate", type=positive, default=offered, help="messages/s of those sessions")
        part.add_argument("--before", default="15s", help="duration of the healthy phase")
        part.add_argument("--after", default=after, help="duration of the phase after a fault")

    part = add(faults, "kill, drain and add a node beside the users of two others")
    add_other_users(part, 1_024, 205, "60s")
    part.add_argument("--faults", nargs="+", choices=FAULTS, default=FAULTS, help="always in this order")
    part.add_argument("--detection", default="5s", help="time after each fault that is reported separately")
    part = add(reconnect, "kill a node with many sessions beside the users of two others")
    add_other_users(part, 256, 50, "30s")
    part.add_argument("--lost", type=positive, default=5_000, help="sessions of the killed node")
    part = add(overload, "offer twice the sustainable rate, and then half of it")
    part.add_argument("--units", type=positive, default=2, help="each is a CPU-limited node and database")
    part.add_argument("--sessions", type=positive, default=256, help="per unit, a multiple of 32")
    part.add_argument("--seconds", type=positive, default=60, help="of the overload")
    part.add_argument("--recovery-seconds", type=positive, default=20, help="after the overload")
    part.add_argument("--sustainable", nargs="+", type=positive, default=[], help="messages/s of --node and --baseline")
    part.add_argument("--start", type=positive, default=50, help="without that, search from this rate per unit")
    part.add_argument("--duration", default="5s", help="of each step of the search")
    part.add_argument("--p99-millis", type=positive, default=500, help="delivery p99 limit of the search")
    part = add(counts, "count statements, peer items and conversation reads")
    part.add_argument("--nodes", nargs="+", type=int, choices=range(3, 65), default=[4, 8], metavar="N", help="3 to 64")
    part.add_argument("--nodes-per-database", type=positive, default=4, help="sets the number of databases")
    part.add_argument("--sessions", type=positive, default=128, help="per node, a multiple of 32")
    part.add_argument("--rate", type=positive, default=40, help="messages/s per node")
    part.add_argument("--seconds", type=positive, default=30, help="of each phase")
    part = add(large_room, "write to a room on three nodes, with and without offline members")
    part.add_argument("--online", type=positive, default=5_000, help="members of both rooms")
    part.add_argument("--offline", type=positive, default=95_000, help="further members of the large room")
    part.add_argument("--rate", type=positive, default=1, help="messages/s")
    part.add_argument("--duration", default="20s", help="of each run")
    part = add(tenants, "flood a node beside a quiet tenant")
    part.add_argument("--runs", type=positive, default=3, help="of the quiet tenant")
    part.add_argument("--rate", type=positive, default=25, help="messages/s of the quiet tenant")
    part.add_argument("--seconds", type=positive, default=12, help="of each phase")
    part = add(friendships, "request and accept friendships")
    part.add_argument("--nodes", nargs="+", type=positive, default=[1, 4], help="each with a database")
    threads = range(1, THREADS_MAX + 1)
    part.add_argument("--concurrency", type=int, choices=threads, default=32, metavar="N", help="friendships in flight")
    part.add_argument("--seconds", type=positive, default=5, help="limit of each run")
    part.add_argument("--limits", action="store_true", help="give each node and database a CPU share (needs root)")
    part.add_argument("--runs", type=positive, default=3, help="of each build and size")


def parse() -> argparse.Namespace:
    cli = argparse.ArgumentParser(add_help=False)
    cli.add_argument("--tim", type=program, required=True, help="the CLI, with a tim-node beside it")
    common = argparse.ArgumentParser(add_help=False, parents=[cli])
    common.add_argument("--duration", default="5s", help="of each run (default: 5s)")
    one_node = argparse.ArgumentParser(add_help=False, parents=[common])
    one_node.add_argument("--node", type=program, required=True, help="the tim-node to measure")
    database = argparse.ArgumentParser(add_help=False)
    database.add_argument("--database", choices=DATABASES, default="sqlite")
    database.add_argument("--database-delay", type=positive, metavar="MILLIS", help="added to each round trip")
    parser = argparse.ArgumentParser(description=__doc__)
    parts = parser.add_subparsers(required=True)
    part = parts.add_parser("ratio", parents=[one_node, database], help="compare two builds in alternating runs")
    part.set_defaults(part=ratio)
    part.add_argument("--baseline", type=program, required=True, help="the tim-node to compare with")
    part.add_argument("--runs", type=positive, default=3)
    part.add_argument("--workloads", nargs="+", choices=WORKLOADS, default=list(WORKLOADS))
    part = parts.add_parser("scale", parents=[one_node], help="vary conversations and stored messages")
    part.set_defaults(part=scale)
    part.add_argument("--databases", nargs="+", choices=DATABASES, default=list(DATABASES))
    part.add_argument("--conversations", nargs="+", type=positive, default=[1_000, 10_000])
    part.add_argument("--messages", nargs="+", type=positive, default=[1_000_000, 10_000_000])
    sizes = argparse.ArgumentParser(add_help=False, parents=[one_node])
    sizes.add_argument("--baseline", type=program, help="a tim-node to compare with")
    sizes.add_argument("--runs", type=positive, default=3, help="of each build and size")
    part = parts.add_parser("growth", parents=[sizes], help="vary the number of CPU-limited nodes and databases")
    part.set_defaults(part=growth)
    part.add_argument("--units", nargs="+", type=positive, default=[1, 2, 4], help="each is a node and a database")
    part = parts.add_parser("cost", parents=[sizes], help="vary the number of nodes on one database, without limits")
    part.set_defaults(part=cost)
    part.add_argument("--nodes", nargs="+", type=positive, default=[1, 3, 6])
    part.add_argument("--conversations", type=positive, default=1_000)
    part.add_argument("--rate", type=positive, help="messages/s (default: one message in flight per conversation)")
    part = parts.add_parser("history", parents=[cli, database], help="read pages of history")
    part.set_defaults(part=history)
    part.add_argument("--node", type=program, required=True, help="the tim-node to measure")
    part.add_argument("--baseline", type=program, help="a tim-node to compare with")
    part.add_argument("--runs", type=positive, default=3, help="of each build")
    part.add_argument("--seconds", type=positive, default=5, help="of each run")
    part = parts.add_parser("app", parents=[sizes, database], help="add an app's typing, read receipts and list syncs")
    part.set_defaults(part=app)
    part.add_argument("--sessions", type=positive, default=1_024, help="online accounts per node, a multiple of 32")
    part.add_argument("--units", nargs="+", type=positive, help="use clusters of CPU-limited units, as growth does")
    part.add_argument("--no-limits", action="store_true", help="run the units without their CPU limits")
    part.add_argument("--keep", type=Path, metavar="DIRECTORY", help="keep the databases here, and reuse them")
    part.add_argument("--rates", nargs="+", type=positive, help="fixed messages/s (default: 300)")
    for flag, parser_of_choice, form, text in (
        ("--clients", choice(CLIENTS), "CLIENTS", "to measure at the fixed rates (default: bare and app of each build)"),
        ("--highest-rate", choice(CLIENTS, True), "CLIENTS=RATE", "raise the rate in steps, from RATE per node"),
        ("--beside", choice(QUERIES), "QUERIES", f"measure others' latency beside {', '.join(QUERIES)}"),
    ):
        part.add_argument(flag, nargs="+", type=parser_of_choice, default=[], metavar=f"[baseline:]{form}", help=text)
    part.add_argument("--p99-millis", type=positive, default=100, help="delivery p99 limit of the highest rate")
    part.add_argument("--top-statements", type=positive, metavar="N", help="list the N most frequent SQL statements")
    add_cluster_parts(parts.add_parser, cli)
    part = parts.add_parser("scale-out", parents=[common], help="grow from two units to four under load")
    part.set_defaults(part=scale_out)
    part.add_argument("--node", type=program, help="the tim-node to measure (default: the one beside the CLI)")
    part.add_argument("--runs", type=positive, default=3, help="before and after")
    part = parts.add_parser("clusters", help="measure the operator with many TimClusters and simulated pods")
    part.set_defaults(part=clusters)
    part.add_argument("--operator", type=program, required=True, help="the tim-operator to measure")
    part.add_argument("--clusters", type=positive, default=1_000)
    part.add_argument("--replicas", type=positive, default=3, help="simulated pods per cluster")
    part.add_argument("--idle-seconds", type=positive, default=120)
    part = parts.add_parser("idle", parents=[one_node], help="measure idle sessions, or a wave of logins")
    part.set_defaults(part=idle)
    part.add_argument("--baseline", type=program, help="a tim-node to compare with")
    part.add_argument("--conversations", type=positive, default=200, help="of each session")
    part.add_argument("--check-seconds", type=positive, default=2, help="the interval between checks")
    part.add_argument("--logins", type=positive, help="measure a wave of this many logins instead")
    part = parts.add_parser("syncs", parents=[cli], help="measure unchanged list syncs and idle SDK sessions")
    part.set_defaults(part=syncs)
    part.add_argument("--node", type=program, required=True, help="the tim-node to measure")
    part.add_argument("--lists", nargs="*", type=positive, default=[30, 2_000], help="sizes of the unchanged lists")
    part.add_argument("--sessions", type=positive, default=20_000, help="that are idle")
    part.add_argument("--conversations", type=positive, default=50, help="of each idle session")
    part.add_argument("--seconds", type=positive, default=15, help="of each measurement")
    part.add_argument("--runs", type=positive, default=3, help="of the idle measurement")
    part = parts.add_parser("repartition", parents=[cli], help="split, roll back and move a range under load")
    part.set_defaults(part=repartition)
    part.add_argument("--databases", nargs="+", choices=DATABASES, default=list(DATABASES))
    part.add_argument("--workloads", nargs="+", choices=["cutovers", "saturated"], default=["cutovers", "saturated"])
    part.add_argument("--rate", type=positive, default=1_000, help="messages/s sent during the cutovers")
    part.add_argument("--cutovers", type=positive, default=30, help="samples of the write pause")
    part.add_argument("--pairs", type=positive, default=500, help="that saturate a PostgreSQL source")
    part.add_argument("--source-percent", type=positive, default=25, help="of a core, for that source")
    part.add_argument("--seconds", type=positive, default=180, help="for which they go on after the split has begun")
    old = argparse.ArgumentParser(add_help=False, parents=[cli])
    old.add_argument("--node", type=program, required=True, help="the tim-node to measure")
    old.add_argument("--messages", type=positive, default=10_000_000, help="in the history")
    old.add_argument("--cache", type=Path, default=Path.home() / ".cache/timcluster/aged", help="keeps the history")
    old.add_argument("--database-delay", type=float, default=2, metavar="MILLIS", help="per round trip (default: 2)")
    old.add_argument("--sessions", type=positive, default=256, help="of the app, a multiple of 32")
    old.add_argument("--rate", type=positive, default=100, help="messages/s of the app")
    part = parts.add_parser("aged", parents=[old], help="split, back up and delete in a year of history")
    part.set_defaults(part=aged, nodes=1, has_own_keys=True)
    part.add_argument("--alone", nargs="*", choices=JOBS, default=list(JOBS), help="jobs to run without clients")
    part.add_argument("--beside", nargs="*", choices=JOBS_BESIDE, default=JOBS_BESIDE, help="jobs to run beside the app")
    part.add_argument("--seconds", type=positive, default=5, help="of each phase of the app's traffic")
    part.add_argument("--highest-rate", type=positive, metavar="RATE", help="compare with an empty database, from RATE")
    part.add_argument("--p99-millis", type=positive, default=100, help="delivery p99 limit of the highest rate")
    part = parts.add_parser("soak", parents=[old], help="check that memory and latency stay level for an hour")
    part.set_defaults(part=soak, nodes=3, has_own_keys=True)
    part.add_argument("--minutes", type=positive, default=60)
    part = parts.add_parser("datacenters", parents=[common], help="replicate between two data centres")
    part.set_defaults(part=datacenters)
    part.add_argument("--messages", nargs="+", type=positive, default=[100_000, 1_000_000], help="sizes of the backlog")
    part.add_argument("--runs", type=positive, default=3, help="of each latency and throughput measurement")
    part = parts.add_parser("distant-sites", parents=[common], help="chat across five data centres, and cut them")
    part.set_defaults(part=distant_sites, has_own_keys=True)
    part.add_argument("--round-trip-millis", type=positive, default=200, help="between any two data centres")
    part.add_argument("--pairs", type=positive, default=8, help="of a sender and a receiver")
    part.add_argument("--rate", type=positive, default=100, help="messages/s, on each side of a partition")
    part.add_argument("--runs", type=positive, default=3, help="of the latency while all links work")
    part.add_argument("--partitions", type=positive, default=3, help="each as long as a run")
    part = parts.add_parser("federation", parents=[cli], help="look up addresses, chat across clusters and move")
    part.set_defaults(part=federation)
    workloads = ["chat", "lookups", "rooms"]
    part.add_argument("--workloads", nargs="+", choices=workloads, default=workloads, help="the last two run cargo")
    part.add_argument("--runs", type=positive, default=3, help="of the first contact, failover and move")
    part.add_argument("--messages", type=positive, default=300, help="samples of the delivery latency per run")
    part = parts.add_parser("messenger", parents=[cli], help="list, search, write to rooms and transfer a file")
    part.set_defaults(part=messenger)
    part.add_argument("--node", type=program, required=True, help="the tim-node to measure")
    workloads = ["list", "rooms", "search", "files"]
    part.add_argument("--workloads", nargs="+", choices=workloads, default=workloads)
    part.add_argument("--search-messages", type=positive, default=100_000, help="that one account can search")
    part.add_argument("--search-rooms", nargs="+", type=positive, default=[1, 500], help="that hold those messages")
    part.add_argument("--search-duration", default="5s", help="of the other accounts' load")
    part.add_argument("--databases", nargs="+", choices=DATABASES, default=list(DATABASES), help="for the list and search")
    part.add_argument("--conversations", nargs="+", type=positive, default=[2_000, 20_000], help="list sizes")
    part.add_argument("--unread", type=positive, default=100, help="messages in each conversation of the first page")
    part.add_argument("--read-positions", action="store_true", help="add two to each conversation")
    part.add_argument("--samples", type=positive, default=300, help="of each latency")
    part.add_argument("--members", nargs="+", type=positive, default=[10, 1_000], help="sizes of the rooms")
    part.add_argument("--megabytes", type=positive, default=100, help="size of the file")
    s3 = ("ENDPOINT", "BUCKET", "ACCESS_KEY_ID_FILE", "SECRET_ACCESS_KEY_FILE")
    part.add_argument("--s3", nargs=4, metavar=s3, help="also transfer the file through this existing bucket")
    part = parts.add_parser("push", parents=[one_node], help="wake offline devices, and send with push on")
    part.set_defaults(part=push)
    part.add_argument("--workloads", nargs="+", choices=["wake", "send"], default=["wake", "send"])
    part.add_argument("--databases", nargs="+", choices=DATABASES, default=list(DATABASES))
    part.add_argument("--devices", type=positive, default=10_000, help="that get one message each")
    part.add_argument("--rate", type=positive, default=1_100, help="messages/s to those devices")
    part.add_argument("--response-millis", type=positive, default=50, help="latency of the push service")
    part.add_argument("--runs", type=positive, default=3, help="of each throughput measurement")
    part = parts.add_parser("send-hook", parents=[one_node], help="send with and without a send hook")
    part.set_defaults(part=send_hook)
    part.add_argument("--database", choices=DATABASES, default="sqlite")
    part.add_argument("--loads", nargs="+", default=["1000x1", "32x32", "8x32"], metavar="PAIRSxWINDOW")
    part.add_argument("--response-millis", type=positive, default=5, help="latency of the hook")
    part.add_argument("--runs", type=positive, default=3, help="of each throughput measurement")
    part = parts.add_parser("streams", parents=[one_node], help="stream messages piece by piece")
    part.set_defaults(part=streams)
    part.add_argument("--streams", type=positive, default=1_000)
    part.add_argument("--rate", type=positive, default=30, help="pieces/s of each stream")
    part.add_argument("--writers", nargs="+", choices=["http", "websocket"], default=["http", "websocket"])
    part.add_argument("--timed-every", type=positive, default=10, help="time the pieces of every Nth reader")
    part = parts.add_parser("encryption", parents=[cli], help="send, read and export encrypted messages")
    part.set_defaults(part=encryption)
    part.add_argument("--workloads", nargs="+", choices=["targets", "export"], default=["targets", "export"])
    part.add_argument("--database", choices=DATABASES, default="sqlite")
    part.add_argument("--messages", type=positive, default=20_000, help="in the history that a new device reads")
    part.add_argument("--members", type=positive, default=1_000, help="of the encrypted room, 2 to 1,000")
    part.add_argument("--exported", nargs="+", type=positive, default=[10_000, 100_000], help="messages per export")
    part = parts.add_parser("private-contacts", parents=[cli], help="compare mailboxes with ordinary messages")
    part.set_defaults(part=private_contacts)
    part.add_argument("--database", choices=DATABASES, default="sqlite")
    part.add_argument("--pairs", type=positive, default=256)
    part.add_argument("--window", type=positive, default=1, help="messages in flight per pair")
    part.add_argument("--rate", type=positive, default=1_000, help="messages/s of the latency measurement")
    part.add_argument("--seconds", type=positive, default=4, help="of each measurement")
    part.add_argument("--runs", type=positive, default=3, help="of each throughput measurement")
    return parser.parse_args()


def main() -> None:
    options = parse()
    # Unwinds the stack, which stops the servers and removes the cgroups.
    signal.signal(signal.SIGTERM, lambda number, _: sys.exit(128 + number))
    _, files_max = resource.getrlimit(resource.RLIMIT_NOFILE)
    resource.setrlimit(resource.RLIMIT_NOFILE, (files_max, files_max))
    with tempfile.TemporaryDirectory(prefix="tim-benchmark-") as name:
        root = (getattr(options, "keep", None) or Path(name)).resolve()
        root.mkdir(parents=True, exist_ok=True)
        root.chmod(root.stat().st_mode | 0o711)
        has_own_keys = "has_own_keys" in options or getattr(options, "units", None)
        needs_keys = options.part not in (clusters, cost, scale_out) and not has_own_keys
        if needs_keys and not (root / ".tim/bench").exists():
            # `tim up` creates the keys and certificates.
            (root / "bench.yaml").write_text(MANIFEST)
            run(options.tim, "--dir", root, "up", root / "bench.yaml", "--detach", "--port", free_port())
            run(options.tim, "--dir", root, "down")
            os.sync()
        options.part(options, root)


if __name__ == "__main__":
    main()
