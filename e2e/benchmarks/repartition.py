"""Splits a database while clients send as fast as its limited CPU time allows."""

import argparse
import math
import time
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

from .cgroups import Cgroup
from .deployment import NAME, SLOTS, Deployment, Shape, deployed, install
from .results import Rows, Values, repeat
from .support import Figures, percentile, rate, until
from .usage import children


def split_saturated(cluster: Deployment, options: argparse.Namespace, group: Cgroup) -> Values:
    """The time until the cutover is infinite if the load ends first."""
    node, source = cluster.nodes[0], cluster.databases[0]
    load = f"direct --pairs {options.pairs} --window 1"
    cluster.bench(f"{load} --duration 1s")
    for pid in (source.pid, *children(source.pid)):
        group.add(pid)
    seen: list[Figures] = []

    def has_moved() -> bool:
        status = node.status()
        seen.extend(filter(None, [status["repartition"]]))
        return len(status["partitions"]["ranges"]) > 1

    until("the logouts", lambda: not node.status()["sessions"])
    with ThreadPoolExecutor(1) as pool:
        duration = options.seconds + options.split_seconds
        running = pool.submit(cluster.bench, f"{load} --no-friends --duration {duration}s")
        until("the logins", lambda: node.status()["sessions"] >= 2 * options.pairs or running.done())
        group.limit(options.source_percent)
        time.sleep(options.seconds)
        started = time.monotonic()
        cluster.tim(f"split {NAME} --at {SLOTS // 2} --to d1 --yes")
        until("the cutover", lambda: has_moved() or running.done())
        seconds = time.monotonic() - started
    group.limit(None)
    figures = running.result()
    return {
        "Until the cutover, s": seconds if seconds < options.split_seconds else math.inf,
        "Rows copied": max((each["rowsCopied"] for each in seen), default=0),
        "Largest backlog": max((each["changesPending"] for each in seen), default=0),
        "Writers slowed (1 is yes)": any("TIM-R131" in (each["waitsFor"] or "") for each in seen),
        "Messages/s": rate(figures),
        "Slowest echo, ms": percentile(figures["echo"], "max"),
    }


def repartition(options: argparse.Namespace, root: Path) -> None:
    plan = install(root, options.tim, options.node), Shape(1, 1, empty_databases=1)

    def measure() -> Rows:
        with closing(Cgroup()) as group, deployed(root, [plan]) as (cluster,):
            yield "Split of a saturated source", split_saturated(cluster, options, group)

    repeat(options.runs, measure)
