"""Compares what the same app traffic, and no traffic, cost one node on few databases and on many."""

import argparse
import time
from functools import partial
from pathlib import Path

from .app import report_statements, run_at
from .costs import clocks, sample
from .deployment import Shape
from .results import Results, Rows, header, repeat, row
from .servers import CURRENT, Server, builds, one_cluster, require_success
from .support import times

CONNECTIONS = "SELECT count(*) FROM pg_stat_activity WHERE backend_type = 'client backend' AND datname <> 'template1'"
# Lets the pools close the connections that the start has opened.
QUIET_SECONDS = 45
CPU, P99 = "Node CPU, ms", "Delivery p99, ms"


def connections(server: Server) -> float:
    """Returns the open connections per database."""
    return int(server.counters[0].query(CONNECTIONS)) / server.host.shape.databases


def without_sessions(server: Server) -> Rows:
    time.sleep(QUIET_SECONDS)
    before = sample(server, server.nodes, clocks(server, server.nodes, []))
    time.sleep(server.options.seconds)
    costs = sample(server, server.nodes, clocks(server, server.nodes, [])).since(before)
    seconds = costs.seconds["wall"]
    yield (
        server.name,
        {
            "Node CPU, % of a core": 100 * costs.seconds["node"] / seconds,
            "Statements/s per database": sum(costs.calls.values()) / seconds / server.host.shape.databases,
            "Connections per database": connections(server),
        },
    )


def with_traffic(server: Server) -> Rows:
    (phase,) = run_at(server, [server.options.rate])
    if server.options.top_statements:
        report_statements(server, phase)
    yield server.name, {**phase.values(), "Connections per database": connections(server)}


def many_databases(options: argparse.Namespace, root: Path) -> None:
    """Runs one cluster at a time, because the databases of another would use CPU time."""
    loaded: dict[str, Results] = {}
    for build, node in builds(options):
        for count in options.databases:
            shape = Shape(
                nodes=1,
                databases=count,
                shares_server=True,
                counts_statements=True,
                database_delay_millis=options.database_delay or 0,
            )
            with one_cluster(options, root, build, node, shape) as server, server.case():
                server.name = f"{build}, {count} databases"
                repeat(1, partial(without_sessions, server))
                server.seed_users()
                loaded[server.name] = repeat(options.runs, partial(with_traffic, server))
            require_success([server])
    first = f"{CURRENT}, {options.databases[0]} databases"
    header("Cluster", f"Node CPU per message, relative to {first}", P99)
    for name, results in loaded.items():
        row(name, times(results.median(name, CPU), loaded[first].median(first, CPU)), f"{results.median(name, P99):.0f}")
