"""Counts statements, peer items and conversation reads at equal load per node, when idle, and after a kill."""

import argparse
import time
from pathlib import Path

from .app_load import COLUMNS, Step, cells, run_app
from .costs import Costs, clocks, sample
from .deployment import Deployment, Shape, in_parallel
from .growth import header, row
from .servers import Server, local_clusters

PEER_ITEMS = "tim_peer_items_total"
CONVERSATIONS_READ = "tim_conversation_reads_total"
# Clients sync up to 5 s after the last message or read event.
LAST_SYNCS = "7s"


def breakdown(costs: Costs, metric: str, divisor: float) -> str:
    """Returns nothing for a build without the metric."""
    values = costs.by_label(metric)
    parts = [f"{label} {value / divisor:,.2f}" for label, value in sorted(values.items()) if value]
    return "; ".join([f"**{sum(values.values()) / divisor:,.2f}**", *parts]) if values else ""


def counted(server: Server, title: str, costs: Costs, messages: int) -> list[str]:
    seconds = costs.seconds["wall"]
    statements = sum(costs.calls.values()) / seconds / len(server.nodes) / len(server.databases)
    items = breakdown(costs, PEER_ITEMS, messages) if messages else ""
    return [server.name, title, f"{statements:.1f}", items, breakdown(costs, CONVERSATIONS_READ, seconds)]


def count(options: argparse.Namespace, server: Server) -> list[list[str]]:
    assert isinstance(server.host, Deployment)
    nodes, kill, clients = server.nodes, server.host.kill_last, f"--clients {options.clients}"
    rate, duration = options.rate * len(nodes), f"{options.seconds}s"
    server.await_caches()
    phases = run_app(server, clients, [Step("Load on all nodes", rate, duration)])
    before = sample(server, nodes, clocks(server, nodes, []))
    time.sleep(options.seconds)
    results = [counted(server, "No sessions", sample(server, nodes, clocks(server, nodes, [])).since(before), 0)]
    steps = [
        Step("Load on all but one", rate, duration),
        Step("Load, after its kill", rate, duration, kill),
        Step("Last syncs", 0, LAST_SYNCS),
        Step("Idle, after another kill", 0, duration, kill),
    ]
    for phase in phases + run_app(server, clients, steps, nodes[:-1]):
        if phase.step.rate:
            row(server.name, phase.step.title, *cells(phase))
        results.append(counted(server, phase.step.title, phase.costs, phase.step.rate and phase.figures["stored"]))
    return results


def counts(options: argparse.Namespace, root: Path) -> None:
    """Runs one size at a time, because idle nodes use CPU time too."""
    for size in options.nodes:
        with local_clusters(options, root, Shape(size, max(1, size // options.nodes_per_database))) as servers:
            in_parallel(Server.seed_users, servers)
            header("Build", "Phase", *COLUMNS)
            results = []
            for server in servers:
                with server.case():
                    results += count(options, server)
            titles = ("Statements/s per node and database", "Peer items per message", "Conversations read/s")
            header("Build", "Phase", *titles)
            for result in results:
                row(*result)
