"""Measures a storage key rotation: its cost to a saturated node, and the re-encryption rate."""

import argparse
import statistics
import time
from pathlib import Path

from .cluster import Cluster, fresh_cluster
from .repartition import LOAD, echo, row
from .support import Figures, rate, spread


def start(cluster: Cluster) -> int:
    """Returns the new generation once writes use it."""
    generation = int(cluster.status()["storageKey"]["loaded"]) + 1
    cluster.tim("rotate storage-key --yes")
    cluster.until(lambda status: status["storageKey"]["active"] == generation)
    return generation


def idle(cluster: Cluster) -> None:
    messages = cluster.source.count("tim_message")
    start(cluster)
    started = time.monotonic()
    cluster.until(lambda status: status["storageKey"]["completed"] == status["storageKey"]["loaded"])
    seconds = time.monotonic() - started
    row(f"Idle, re-encrypt {messages:,} messages", f"{seconds:.1f} s, {messages / seconds:,.0f} rows/s")


def saturate(cluster: Cluster, options: argparse.Namespace) -> None:
    load = f"{LOAD} --duration {options.duration}"
    before = [cluster.bench(load) for _ in range(options.runs)]
    row("Saturated, no rotation: messages/s", spread([rate(figures) for figures in before]))
    generation = start(cluster)
    runs: list[Figures] = []
    for _ in range(options.runs):
        figures = cluster.bench(load)
        if cluster.status()["storageKey"]["completed"] == generation:
            break
        runs.append(figures)
    if not runs:
        row("Saturated, re-encrypting", "the rotation ended during the first run; raise --messages")
        return
    rates = [rate(figures) for figures in runs]
    share = statistics.median(rates) / statistics.median(map(rate, before))
    row("Saturated, re-encrypting: messages/s", f"{spread(rates)}, {share:.0%}, {len(runs)} runs", "80%")
    row("Saturated: echo p99 before → during, ms", f"{spread(echo(before, 'p99'))} → {spread(echo(runs, 'p99'))}")


def rotation(options: argparse.Namespace, root: Path) -> None:
    for engine in options.databases:
        print(f"\n| Workload ({engine}) | Result | Target |\n|---|---|---|")
        with fresh_cluster(options, root, engine) as cluster:
            cluster.fill(options.messages, options.conversations)
            idle(cluster)
            saturate(cluster, options)
