"""Measures repartitions under checked load: duration, rollback, memory, cost to chat, and write pause."""

import argparse
import json
import math
import statistics
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from pathlib import Path

from .cluster import NAME, Cluster, fresh_cluster
from .support import Figures, rate, spread

# Every slot but the first moves, so that the range holds all stored messages.
SPLIT = f"split {NAME} --at 1 --to d1 --yes"
HALF = 2**19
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


def split_and_roll_back(cluster: Cluster, options: argparse.Namespace) -> None:
    title = f"{cluster.source.count('tim_message'):,} messages"
    before = cluster.bench(f"{LOAD} --rate {options.rate} --duration {options.duration}")
    memory_before = cluster.peak_mebibytes()
    with steady_load(cluster, options) as runs:
        started = time.monotonic()
        cluster.tim(f"{SPLIT} --rollback-window 1h")
        cluster.until(lambda status: phase(status) not in ("", "preparing"))
        copy_started = time.monotonic()
        cluster.until(lambda status: phase(status) != "copying")
        copy_seconds = time.monotonic() - copy_started
        split = cluster.until(lambda status: phase(status) in ("switched", ""))["repartition"]
        if split is None:
            sys.exit(f"the split failed:\n{cluster.tim(f'repartition status {NAME}')}")
        split_seconds = time.monotonic() - started
        cluster.tim(f"repartition status {NAME} --wait")

        started = time.monotonic()
        cluster.tim(f"repartition rollback {NAME} --yes")
        cluster.until(lambda status: all(each["database"] == "d0" for each in status["partitions"]["ranges"]))
        rollback_seconds = time.monotonic() - started
        cluster.until(lambda status: phase(status) == "")
        cleanup_seconds = time.monotonic() - started - rollback_seconds
    verified = f"{split_seconds:.1f} s, {split['rowsVerified']:,} rows verified"
    row(f"{title}: split at {options.rate:,} messages/s, until the cutover", verified, "300 s")
    row(f"{title}: copy rate with default pacing", f"{split['rowsCopied'] / copy_seconds:,.0f} rows/s")
    row(f"{title}: rollback, until the source serves", f"{rollback_seconds:.1f} s", "5 s")
    row(f"{title}: cleanup after the rollback", f"{cleanup_seconds:.1f} s")
    row(f"{title}: echo p99 before → during, ms", f"{echo([before], 'p99')[0]:.1f} → {spread(echo(runs, 'p99'))}", "2×")
    row(f"{title}: node peak memory before → after", f"{memory_before:.0f} → {cluster.peak_mebibytes():.0f} MiB")


def copy_at_full_speed(cluster: Cluster) -> None:
    """Copies an idle cluster with a rate limit that is never reached, then cancels the split."""
    cluster.tim(f"{SPLIT} --cutover manual --rows-per-second 10000000")
    cluster.until(lambda status: phase(status) not in ("", "preparing"))
    started = time.monotonic()
    copied = cluster.until(lambda status: phase(status) != "copying")["repartition"]["rowsCopied"]
    row("Idle, copy at full speed", f"{copied / (time.monotonic() - started):,.0f} rows/s", "20,000 (PostgreSQL)")
    cluster.tim(f"repartition cancel {NAME} --yes")
    cluster.until(lambda status: phase(status) == "")


def runs_while_copying(cluster: Cluster, options: argparse.Namespace) -> tuple[list[Figures], float]:
    """Returns the saturated runs that ended before the copy did, and the copy rate during them."""
    runs: list[Figures] = []
    started, first = time.monotonic(), cluster.status()["repartition"]["rowsCopied"]
    rows_per_second = 0.0
    for _ in range(options.runs):
        figures = cluster.bench(f"{LOAD} --duration {options.duration}")
        status = cluster.status()
        if phase(status) != "copying":
            break
        runs.append(figures)
        rows_per_second = (status["repartition"]["rowsCopied"] - first) / (time.monotonic() - started)
    return runs, rows_per_second


def throttle(cluster: Cluster, limit: int) -> None:
    cluster.tim(f"repartition throttle {NAME} --rows-per-second {limit}")
    cluster.until(lambda status: status["repartition"]["rowsPerSecondLimit"] == limit)


def saturate(cluster: Cluster, options: argparse.Namespace) -> None:
    before = [cluster.bench(f"{LOAD} --duration {options.duration}") for _ in range(options.runs)]
    row("Saturated, no repartition: messages/s", spread([rate(figures) for figures in before]))
    row("Saturated, no repartition: echo p99, ms", spread(echo(before, "p99")))
    cluster.tim(f"{SPLIT} --cutover manual --rows-per-second {options.rows_per_second}")
    cluster.until(lambda status: phase(status) not in ("", "preparing"))
    for limit in (options.rows_per_second, 0):
        throttle(cluster, limit)
        runs, rows_per_second = runs_while_copying(cluster, options)
        title = "Saturated, " + (f"copy limited to {limit:,} rows/s" if limit else "default pacing")
        if not runs:
            row(title, "the copy ended during the first run; raise --messages")
            continue
        rates = [rate(figures) for figures in runs]
        share = statistics.median(rates) / statistics.median(map(rate, before))
        growth = statistics.median(echo(runs, "p99")) / statistics.median(echo(before, "p99"))
        row(f"{title}: messages/s", f"{spread(rates)}, {share:.0%}, {len(runs)} runs", "80%")
        row(f"{title}: echo p99, ms", f"{spread(echo(runs, 'p99'))}, {growth:.1f}×", "2×")
        row(f"{title}: copy rate", f"{rows_per_second:,.0f} rows/s")


def write_pauses(cluster: Cluster, options: argparse.Namespace) -> None:
    cluster.tim(f"split {NAME} --at {HALF} --to d1 --yes --wait")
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
        for messages in sorted(options.messages):
            with fresh_cluster(options, root, engine) as cluster:
                cluster.fill(messages, options.conversations)
                split_and_roll_back(cluster, options)
                if messages == max(options.messages):
                    copy_at_full_speed(cluster)
                    saturate(cluster, options)
        with fresh_cluster(options, root, engine) as cluster:
            write_pauses(cluster, options)
