"""Measures the deliveries of one busy room on one node."""

import argparse
from pathlib import Path

from .direct import bench
from .large_room import create_room
from .results import Rows
from .seed import Accounts
from .servers import Server, local_clusters, repeat_on, single_node
from .support import percentile, rate

ENCODINGS = ("thrift", "json")


def measure(server: Server, members: Accounts) -> Rows:
    options = server.options
    pace = f"--rate {options.rate}" if options.rate else f"--window {options.window}"
    for encoding in options.encodings:
        arguments = f"rooms --members {members.count} --encoding {encoding} {pace} --duration {options.seconds}s"
        figures = bench(server, members, arguments)
        deliveries = figures["operations"] * members.count
        yield (
            encoding,
            {
                "Deliveries/s": rate(figures) * members.count,
                "Last member's p99, ms": percentile(figures["lastDelivery"]),
                "Node CPU per delivery, ns": 1e9 * figures["server"]["processorSeconds"] / deliveries,
            },
        )


def room(options: argparse.Namespace, root: Path) -> None:
    with local_clusters(options, root, single_node(options), counts_statements=False) as servers:
        rooms = {server.name: create_room(server, Accounts("member", options.members)) for server in servers}
        repeat_on(servers, lambda server: measure(server, rooms[server.name]))
