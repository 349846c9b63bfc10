"""Measures a backup and its restore: duration, write pause, memory, and the cost to a saturated node."""

import argparse
import json
import os
import shutil
import statistics
import subprocess
import sys
import tempfile
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from dataclasses import dataclass
from pathlib import Path

from .cluster import NAME, Cluster, fresh_cluster
from .databases import DATABASES
from .repartition import HALF, LOAD, echo, row
from .support import Figures, rate, spread


@dataclass(frozen=True)
class Run:
    manifest: Figures
    seconds: float
    mebibytes: float


def timed(cluster: Cluster, *arguments: object) -> Run:
    """Runs `tim`. Its peak memory includes that of the `tim-node` process that does the work."""
    words = [str(word) for word in (cluster.program, "--dir", cluster.directory, *arguments, "-o", "json")]
    with tempfile.TemporaryFile("w+") as output, tempfile.TemporaryFile("w+") as errors:
        started = time.monotonic()
        process = subprocess.Popen(words, stdout=output, stderr=errors)
        _, status, usage = os.wait4(process.pid, 0)
        seconds = time.monotonic() - started
        process.returncode = os.waitstatus_to_exitcode(status)
        output.seek(0)
        errors.seek(0)
        if process.returncode != 0:
            sys.exit(f"{' '.join(words)} failed:\n{errors.read()[-2000:]}")
        return Run(json.load(output), seconds, usage.ru_maxrss / 1024)


def fill(cluster: Cluster, options: argparse.Namespace, messages: int) -> int:
    """Fills two databases, because a single one needs no write pause. Returns the number of stored messages."""
    cluster.tim(f"split {NAME} --at {HALF} --to d1 --yes --wait")
    cluster.bench(f"direct --chain --pairs {options.conversations} --window 1 --rate 1000 --duration 1s")
    cluster.down()
    databases = (cluster.source, cluster.target)
    missing = messages - sum(database.count("tim_message") for database in databases)
    conversations = sum(database.count("tim_conversation") for database in databases)
    for database in databases:
        database.fill(max(1, -(-missing // conversations)))
    os.sync()
    cluster.up()
    return sum(database.count("tim_message") for database in databases)


def restore(cluster: Cluster, root: Path, engine: str, place: Path, messages: int) -> Run:
    """Restores the two ranges into one database."""
    with tempfile.TemporaryDirectory(dir=root) as name:
        directory = Path(name)
        directory.chmod(0o711)
        (directory / "unused").mkdir()
        with closing(DATABASES[engine](directory)) as database:
            copy = Cluster(cluster.program, directory, database, DATABASES["sqlite"](directory / "unused"))
            key = cluster.directory / ".tim" / NAME / "keys" / "storage.key"
            result = timed(copy, "restore", place, directory / "bench.yaml", "--storage-key-file", key)
            if (found := database.count("tim_message")) != messages:
                sys.exit(f"restored {found} of {messages} messages")
            return result


def saturate(cluster: Cluster, options: argparse.Namespace, place: Path) -> None:
    """Takes one backup after another while the load runs."""
    load = f"{LOAD} --duration {options.duration}"
    before = [cluster.bench(load) for _ in range(options.runs)]
    stop = threading.Event()

    def back_up() -> list[Run]:
        runs: list[Run] = []
        while not runs or not stop.is_set():
            runs.append(timed(cluster, "backup", "--to", place))
            shutil.rmtree(place)
        return runs

    with ThreadPoolExecutor(1) as pool:
        backups = pool.submit(back_up)
        try:
            during = [cluster.bench(load) for _ in range(options.runs)]
        finally:
            stop.set()
        pauses = [float(run.manifest["writePauseMs"]) for run in backups.result()]
    rates = [[rate(figures) for figures in runs] for runs in (before, during)]
    share = statistics.median(rates[1]) / statistics.median(rates[0])
    row("Saturated: messages/s before → during", f"{spread(rates[0])} → {spread(rates[1])}, {share:.0%}", "80%")
    row("Saturated: echo p99 before → during, ms", f"{spread(echo(before, 'p99'))} → {spread(echo(during, 'p99'))}")
    row("Saturated: write pause, ms", f"{spread(pauses)}, {len(pauses)} backups", "100")


def backup(options: argparse.Namespace, root: Path) -> None:
    for engine in options.databases:
        for wanted in options.messages:
            with fresh_cluster(options, root, engine) as cluster:
                started = time.monotonic()
                messages = fill(cluster, options, wanted)
                print(f"\n| Workload ({engine}, {messages:,} messages) | Result | Target |\n|---|---|---|")
                row("Preparation", f"{time.monotonic() - started:.0f} s")
                place = cluster.directory / "backup"
                taken = timed(cluster, "backup", "--to", place)
                size = taken.manifest["bytes"] / 2**20
                row("Idle: backup", f"{taken.seconds:.1f} s, {size:,.0f} MiB", "120 s per million")
                row("Idle: write pause, ms", str(taken.manifest["writePauseMs"]), "100")
                row("Peak memory of the backup, MiB", f"{taken.mebibytes:.0f}", "independent of the size")
                if "restore" in options.workloads:
                    restored = restore(cluster, root, engine, place, messages)
                    row("Restore", f"{restored.seconds:.1f} s", "300 s per million")
                    row("Peak memory of the restore, MiB", f"{restored.mebibytes:.0f}", "independent of the size")
                shutil.rmtree(place)
                if "load" in options.workloads:
                    saturate(cluster, options, place)
