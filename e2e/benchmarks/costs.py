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
    # By peer connection.
    packets: Mapping[str, float]
    # By name and labels.
    metrics: Mapping[str, float]
    # Of the largest node, at the later moment.
    resident_bytes: int

    def since(self, before: "Costs") -> "Costs":
        return Costs(
            gains(self.seconds, before.seconds),
            gains(self.calls, before.calls),
            gains(self.milliseconds, before.milliseconds),
            gains(self.packets, before.packets),
            gains(self.metrics, before.metrics),
            self.resident_bytes,
        )

    def by_label(self, metric: str) -> dict[str, float]:
        """Returns the values of a metric that has one label."""
        return {key.split('"')[1]: value for key, value in self.metrics.items() if key.startswith(metric + "{")}


def clocks(server: Server, nodes: list[Node], generators: list[int]) -> dict[str, float]:
    pids = {"node": [n.pid for n in nodes], "database": [d.pid for d in server.databases], "generator": generators}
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
    for series in in_parallel(Node.series, nodes):
        metrics.update(series)
    return Costs(seconds, calls, milliseconds, packets, metrics, max(usage.resident_bytes(n.pid) for n in nodes))
