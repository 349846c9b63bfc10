"""Measures the cutovers of repartitions under checked load: rollback, write pause, and a saturated source."""

import argparse
import json
import math
import statistics
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from pathlib import Path

from .cgroups import Cgroup
from .cluster import NAME, Cluster, fresh_cluster
from .databases import Postgres
from .support import Figures, rate
from .usage import children

HALF = 2**19
SPLIT = f"split {NAME} --at {HALF} --to d1 --yes"
SATURATED_SECONDS = 20
PAIRS = 32
LOAD = f"direct --pairs {PAIRS}"


def row(title: str, result: str, target: str = "") -> None:
    print(f"| {title} | {result} | {target} |", flush=True)


def phase(status: Figures) -> str:
    return str((status["repartition"] or {}).get("phase", ""))


def echo(runs: list[Figures], percentile: str) -> list[float]:
    return [figures["echo"][f"{percentile}Milliseconds"] for figures in runs]


@contextmanager
def steady_load(cluster: Cluster, options: argparse.Namespace) -> Iterator[list[Figures]]:
    """Repeats checked runs at a fixed rate. The list is complete when the block has ended."""
    runs: list[Figures] = []
    stop = threading.Event()

    def repeat() -> None:
        while not stop.is_set():
            runs.append(cluster.bench(f"{LOAD} --rate {options.rate} --duration 10s"))

    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(repeat)
        try:
            cluster.until(lambda status: status["sessions"] >= 2 * PAIRS or running.done())
            yield runs
        finally:
            stop.set()
            running.result()


def roll_back(cluster: Cluster, options: argparse.Namespace) -> None:
    with steady_load(cluster, options):
        cluster.tim(f"{SPLIT} --rollback-window 1h --wait")
        started = time.monotonic()
        cluster.tim(f"repartition rollback {NAME} --yes")
        cluster.until(lambda status: all(each["database"] == "d0" for each in status["partitions"]["ranges"]))
        row("Rollback, until the source serves", f"{time.monotonic() - started:.1f} s", "5 s")
        cluster.until(lambda status: phase(status) == "")


def split_saturated(cluster: Cluster, options: argparse.Namespace, group: Cgroup) -> None:
    """Splits what clients wrote in 20 s, while they go on sending as fast as the limited source allows."""
    assert isinstance(cluster.source, Postgres)
    load = f"direct --pairs {options.pairs} --window 1"
    cluster.bench(f"{load} --duration 1s")
    for pid in (cluster.source.pid, *children(cluster.source.pid)):
        group.add(pid)
    seen: list[Figures] = []

    def has_moved(status: Figures) -> bool:
        seen.extend(filter(None, [status["repartition"]]))
        return len(status["partitions"]["ranges"]) > 1

    with ThreadPoolExecutor(1) as pool:
        running = pool.submit(cluster.bench, f"{load} --no-friends --duration {SATURATED_SECONDS + options.seconds}s")
        cluster.until(lambda status: status["sessions"] >= 2 * options.pairs or running.done())
        group.limit(options.source_percent)
        time.sleep(SATURATED_SECONDS)
        started = time.monotonic()
        cluster.tim(SPLIT)
        cluster.until(lambda status: has_moved(status) or running.done())
        seconds = time.monotonic() - started
        result = f"{seconds:.0f} s" if seconds < options.seconds else "not before the load ended"
    group.limit(None)
    rows, backlog = (max((each[key] for each in seen), default=0) for key in ("rowsCopied", "changesPending"))
    is_slowed = any("TIM-R131" in (each["waitsFor"] or "") for each in seen)
    row(f"Saturated source: split of {rows:,} rows, until the cutover", result, "180 s")
    row("Saturated source: largest backlog", f"{backlog:,}{', writers slowed' * is_slowed}")
    figures = running.result()
    row("Saturated source: chat", f"{rate(figures):,.0f} messages/s, slowest echo {echo([figures], 'max')[0]:,.0f} ms")


def write_pauses(cluster: Cluster, options: argparse.Namespace) -> None:
    cluster.tim(f"{SPLIT} --wait")
    pauses: list[float] = []
    with steady_load(cluster, options) as runs:
        for number in range(options.cutovers):
            cluster.tim(f"move {NAME} --from {HALF} --to d{number % 2} --yes --wait")
            pauses.append(json.loads(cluster.tim(f"repartition status {NAME} -o json"))["writePauseMillis"])
    p99 = sorted(pauses)[math.ceil(0.99 * len(pauses)) - 1]
    result = f"median {statistics.median(pauses):.0f}, p99 {p99}, max {max(pauses)}"
    row(f"Write pause of {len(pauses)} cutovers at {options.rate:,} messages/s, ms", result, "p99 100")
    row("Slowest echo during these moves, ms", f"{max(echo(runs, 'max')):.0f}")


def repartition(options: argparse.Namespace, root: Path) -> None:
    for engine in options.databases:
        print(f"\n| Workload ({engine}) | Result | Target |\n|---|---|---|")
        if "cutovers" in options.workloads:
            with fresh_cluster(options, root, engine) as cluster:
                roll_back(cluster, options)
                write_pauses(cluster, options)
        if "saturated" in options.workloads and engine == "postgres":
            with closing(Cgroup()) as group, fresh_cluster(options, root, engine) as cluster:
                split_saturated(cluster, options, group)
