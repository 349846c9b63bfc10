"""Measures what sessions that only ping cost a large cluster."""

import argparse
import sys
import time
from collections import Counter
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from pathlib import Path

from . import usage
from .costs import clocks, gains
from .deployment import Node, Shape, in_parallel
from .idle_load import PREFIX, Load
from .results import Results, Values, header, row
from .seed import Accounts
from .servers import BASELINE, CURRENT, Server, builds, one_cluster, require_success
from .support import times

# Each session has an entry at two owners.
PRESENCE_COPIES = 2
HEARTBEAT_SECONDS = 5
REGISTER_SECONDS_MAX = 120
PRESENCE_ITEMS = 'tim_peer_items_total{tim_peer_item_kind="presence"}'
READS = "tim_database_read_duration_seconds_count"
UNREGISTERED = "tim_session_unregistered_count"
NODE_CPU, PEER_BYTES = "Node CPU, % of a core", "Peer kB/s"


def shape(options: argparse.Namespace) -> Shape:
    # No session pings until the last one has logged in.
    return Shape(options.nodes, 1, config={"sessions": {"ping_timeout_seconds": 3_600}})


def log(server: Server, text: str) -> None:
    print(f"{time.strftime('%X')} {server.name}: {text}", file=sys.stderr)


def total(series: Mapping[str, float], name: str) -> float:
    """Sums a metric over its labels."""
    return sum(value for key, value in series.items() if key.partition("{")[0] == name)


def summed_series(nodes: list[Node]) -> Counter[str]:
    sums: Counter[str] = Counter()
    for series in in_parallel(Node.series, nodes):
        sums.update(series)
    return sums


def has_all_entries(series: Mapping[str, float], sessions: int) -> bool:
    return total(series, "tim_presence_entry_count") >= PRESENCE_COPIES * sessions


@contextmanager
def loaded(server: Server, capacity: int, spare_accounts: int = 0) -> Iterator[Load]:
    """Imports the accounts, and starts load processes that have no sessions yet."""
    most = int(min(node.metrics()["tim_session_limit"] for node in server.nodes)) * len(server.nodes)
    if capacity > most:
        sys.exit(f"Set --sessions to at most {most}, or raise --nodes or the hard limit of open files.")
    log(server, f"importing {capacity:,} accounts")
    server.seed(Accounts(PREFIX, capacity + spare_accounts).records())
    with closing(Load(capacity, server.options.ping_seconds)) as load:
        yield load
        if lost := load.totals()["lost"]:
            sys.exit(f"the nodes closed {lost} session(s)")
    log(server, "stopping")


def connect(server: Server, load: Load, sessions: int) -> None:
    """Logs in further sessions, and waits until they are registered and have searched for undelivered messages."""
    log(server, f"logging in {sessions - load.sessions:,} sessions")
    load.grow(sessions, [node.ports["client"] for node in server.nodes])
    log(server, f"waiting for their registration, after {load.totals()['retries']} retried logins")
    deadline = time.monotonic() + REGISTER_SECONDS_MAX
    while True:
        series = summed_series(server.nodes)
        is_busy = total(series, UNREGISTERED) or total(series, "tim_database_queue_length")
        if has_all_entries(series, sessions) and not is_busy:
            break
        if time.monotonic() > deadline:
            sys.exit(f"the cluster did not settle within {REGISTER_SECONDS_MAX} s of the last login")
        time.sleep(1)
    time.sleep(HEARTBEAT_SECONDS)


def measure(server: Server, load: Load) -> Values:
    """Reads the clocks last and first, so that the CPU times exclude the sampling."""
    nodes, pids = server.nodes, [process.pid for process in load.processes]

    def counters() -> dict[str, float]:
        series, counts = summed_series(nodes), load.totals()
        return {
            "items": series[PRESENCE_ITEMS],
            "reads": total(series, READS),
            "pings": counts["pings"],
            "late": counts["late"],
            "wall": time.monotonic(),
        }

    def cpu() -> dict[str, float]:
        return clocks(server, nodes, pids) | {"machine": usage.machine_busy_seconds()}

    ports = [node.ports["peer"] for node in nodes]
    counted = counters()
    sent, sent_at = usage.bytes_sent(ports), time.monotonic()
    used = cpu()
    time.sleep(server.options.seconds)
    used = gains(cpu(), used)
    sent_per_second = sum(gains(usage.bytes_sent(ports), sent).values()) / (time.monotonic() - sent_at)
    counted = gains(counters(), counted)
    return {
        NODE_CPU: 100 * used["node"] / used["wall"],
        "Database CPU, %": 100 * used["database"] / used["wall"],
        "Load CPU, %": 100 * used["generator"] / used["wall"],
        "Machine busy, %": 100 * used["machine"] / used["wall"],
        "Memory of all nodes, MiB": sum(usage.resident_bytes(node.pid) for node in nodes) / 2**20,
        PEER_BYTES: sent_per_second / 1e3,
        "Presence messages/s per node": counted["items"] / counted["wall"] / len(nodes),
        "Database reads/s per node": counted["reads"] / counted["wall"] / len(nodes),
        "Pings/s": counted["pings"] / counted["wall"],
        "Late pings": counted["late"],
    }


def case_of(build: str, sessions: int) -> str:
    return f"{build}, {sessions:,} sessions"


def compare(results: Results, sizes: list[int]) -> None:
    pairs = [(case_of(CURRENT, size), case_of(BASELINE, size)) for size in sizes]
    pairs += [(case_of(build, size), case_of(build, sizes[0])) for build in (CURRENT, BASELINE) for size in sizes[1:]]
    if pairs := [pair for pair in pairs if all(case in results.cases for case in pair)]:
        header("Ratio of the medians", "Against", "Node CPU", "Peer bytes")
    for case, base in pairs:
        row(case, base, *(times(results.median(case, each), results.median(base, each)) for each in (NODE_CPU, PEER_BYTES)))


def idle(options: argparse.Namespace, root: Path) -> None:
    """Measures one build after the other, because an idle cluster of this size would slow the other."""
    sizes, results, servers = sorted(set(options.sessions)), Results(), []
    for build, node in builds(options):
        with one_cluster(options, root, build, node, shape(options)) as server, server.case():
            servers.append(server)
            with loaded(server, sizes[-1]) as load:
                for size in sizes:
                    connect(server, load, size)
                    for _ in range(options.runs):
                        results.add(case_of(build, size), measure(server, load))
    results.report()
    compare(results, sizes)
    require_success(servers)
