"""Samples what a server has used: CPU time, statements, packets, metrics and memory."""

import time
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass

from . import usage
from .deployment import Node, in_parallel
from .servers import Server


def gains(after: Mapping[str, float], before: Mapping[str, float]) -> dict[str, float]:
    return {key: value - before.get(key, 0) for key, value in after.items()}


@dataclass(frozen=True)
class Costs:
    """Totals at one moment, or their gains between two."""

    # The `wall` clock, and the CPU time of `node`, `database` and `generator`.
    seconds: Mapping[str, float]
    # By the statement's text.
    calls: Mapping[str, float]
    milliseconds: Mapping[str, float]
    # By connection: between nodes, to clients and to databases.
    packets: Mapping[str, float]
    client_packets: Mapping[str, float]
    database_packets: Mapping[str, float]
    # By name and labels.
    metrics: Mapping[str, float]
    # Of the largest node, at the later moment.
    resident_bytes: int

    def since(self, before: "Costs") -> "Costs":
        # A closed connection takes its count with it.
        have_clients_stayed = before.client_packets.keys() <= self.client_packets.keys()
        return Costs(
            gains(self.seconds, before.seconds),
            gains(self.calls, before.calls),
            gains(self.milliseconds, before.milliseconds),
            gains(self.packets, before.packets),
            gains(self.client_packets, before.client_packets) if have_clients_stayed else {},
            gains(self.database_packets, before.database_packets),
            gains(self.metrics, before.metrics),
            self.resident_bytes,
        )

    def total(self, prefix: str) -> float:
        """Returns the sum of the series that begin with this."""
        return sum(value for key, value in self.metrics.items() if key.startswith(prefix))

    def by_label(self, metric: str) -> dict[str, float]:
        """Returns the values of a metric that has one label."""
        return {key.split('"')[1]: value for key, value in self.metrics.items() if key.startswith(metric + "{")}


def clocks(server: Server, nodes: list[Node], generators: list[int]) -> dict[str, float]:
    databases = [database.pid for database in server.host.database_servers()]
    pids = {"node": [node.pid for node in nodes], "database": databases, "generator": generators}
    return {"wall": time.monotonic()} | {name: sum(map(usage.cpu_seconds, each)) for name, each in pids.items()}


def sample(server: Server, nodes: list[Node], seconds: dict[str, float]) -> Costs:
    """Completes the result of `clocks`. This is slow while the server is overloaded."""
    calls: Counter[str] = Counter()
    milliseconds: Counter[str] = Counter()
    metrics: Counter[str] = Counter()
    for statements in in_parallel(lambda counter: counter.read(), server.counters):
        for each in statements:
            calls[each.text] += each.calls
            milliseconds.update({each.text: each.milliseconds})
    packets = usage.packets_sent([node.ports["peer"] for node in nodes])
    to_clients = usage.packets_from([node.ports["client"] for node in nodes])
    to_databases = usage.packets_to([database.port for database in server.host.database_servers()])
    for series in in_parallel(Node.series, nodes):
        metrics.update(series)
    resident_bytes = max(usage.resident_bytes(node.pid) for node in nodes)
    return Costs(seconds, calls, milliseconds, packets, to_clients, to_databases, metrics, resident_bytes)
