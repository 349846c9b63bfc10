"""Measures bare one-to-one messages, and the memory of idle sessions."""

import argparse
import sys
from pathlib import Path

from .generator import generating
from .results import Rows, Values
from .seed import Accounts
from .servers import Server, local_clusters, repeat_on, single_node
from .support import Figures, percentile, rate


def bench(server: Server, accounts: Accounts, arguments: str) -> Figures:
    with generating(server, server.nodes, accounts, f"{arguments} --server-pid {server.nodes[0].pid}") as generator:
        figures = generator.figures()
    if figures["checks"]["refused"]:
        sys.exit(f"the node refused messages: {figures['checks']}")
    server.await_quiet()
    return figures


def pairs(options: argparse.Namespace) -> Accounts:
    return Accounts("pair", 2 * options.pairs)


def idlers(options: argparse.Namespace) -> Accounts:
    return Accounts("idle", options.sessions)


def send(server: Server, pace: str) -> Values:
    options = server.options
    arguments = f"direct --no-friends --pairs {options.pairs} {pace} --duration {options.seconds}s"
    figures = bench(server, pairs(options), arguments)
    return {
        "Messages/s": rate(figures),
        "Delivery p99, ms": percentile(figures["delivery"]),
        "Node CPU per message, µs": 1e6 * figures["server"]["processorSeconds"] / figures["operations"],
    }


def paced(server: Server) -> Rows:
    yield "one message a second per pair", send(server, f"--rate {server.options.pairs}")


def saturated(server: Server) -> Rows:
    yield "one message in flight per pair", send(server, "--window 1")


def idle(server: Server) -> Rows:
    """Restarts the node, because the sessions would otherwise reuse memory that it has freed."""
    server.host.stop_nodes()
    server.host.start_nodes()
    accounts = idlers(server.options)
    # `tim bench` reads the memory right after the logins, so a longer run would have the same result.
    figures = bench(server, accounts, f"idle --sessions {accounts.count} --duration 1s")
    yield f"{accounts.count:,} idle sessions", {"Bytes per session": figures["bytesPerSession"]}


WORKLOADS = {"idle": idle, "paced": paced, "saturated": saturated}


def direct(options: argparse.Namespace, root: Path) -> None:
    with local_clusters(options, root, single_node(options), counts_statements=False) as servers:
        for server in servers:
            server.seed(pairs(options).records(), pairs(options).friendships(2))
            if "idle" in options.workloads:
                server.seed(idlers(options).records())
        for name in options.workloads:
            repeat_on(servers, WORKLOADS[name])
