"""Measures how throughput and the cost of a message change with the number of nodes and databases."""

import argparse
import itertools
import statistics
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from .cluster import NAME
from .deployment import SLOTS, Deployment, Shape, deployed, install
from .load import (
    Run,
    await_load,
    differences,
    fill,
    generating,
    measure,
    sample,
    server_cpu_seconds,
)
from .support import Figures, rate, spread
from .usage import connections

CONVERSATIONS_PER_UNIT = 250
IDLE_SECONDS = 2

# The title and format of each field of Run.
COLUMNS = {
    "messages_per_second": ("Messages/s", ",.0f"),
    "p99_milliseconds": ("Delivery p99, ms", ",.1f"),
    "node_microseconds": ("Node CPU per message, µs", ",.0f"),
    "database_microseconds": ("Database CPU per message, µs", ",.0f"),
    "messages_per_commit": ("Messages per commit", ".1f"),
    "packets_per_message": ("Peer packets per message", ".2f"),
    "connections": ("Connections per database", ".0f"),
    "busiest_node_percent": ("Busiest node, %", ".0f"),
    "busiest_database_percent": ("Busiest database, %", ".0f"),
    "generator_microseconds": ("Generator CPU per message, µs", ",.0f"),
    "generator_percent": ("Generator, %", ".0f"),
    "machine_percent": ("Machine, %", ".0f"),
}
COMPARED = list(COLUMNS)[:4]

# A build's name and a number of nodes.
Case = tuple[str, int]


def row(*cells: object) -> None:
    print(f"| {' | '.join(map(str, cells))} |", flush=True)


def header(*titles: str) -> None:
    print()
    row(*titles)
    print("|---" * len(titles) + "|", flush=True)


def median(runs: list[Run], field: str) -> float:
    return float(statistics.median(getattr(run, field) for run in runs))


def medians(runs: list[Run]) -> list[str]:
    return [format(median(runs, field), form) for field, (_, form) in COLUMNS.items()]


def report_idle(size: str, clusters: dict[Case, Deployment]) -> None:
    header("Build", size, "Idle CPU per node, %", "Idle CPU per database, %", "Idle connections per database")
    started, before = time.monotonic(), [server_cpu_seconds(each) for each in clusters.values()]
    time.sleep(IDLE_SECONDS)
    seconds, after = time.monotonic() - started, [server_cpu_seconds(each) for each in clusters.values()]
    for (case, cluster), first, last in zip(clusters.items(), before, after, strict=True):
        shares = [statistics.mean(differences(*pair)) / seconds for pair in zip(last, first, strict=True)]
        most = max(connections(database.port) for database in cluster.databases)
        row(*case, *(f"{100 * share:.2f}" for share in shares), most)


def report_medians(size: str, results: dict[Case, list[Run]]) -> None:
    header("Build", f"{size} (medians)", *(title for title, _ in COLUMNS.values()))
    for case, runs in results.items():
        row(*case, spread([run.messages_per_second for run in runs]), *medians(runs)[1:])


def report_ratios(results: dict[Case, list[Run]]) -> None:
    """Compares the sizes of each build, and the builds at each size."""
    pairs = [(old, new) for old, new in itertools.combinations(results, 2) if old[0] == new[0] or old[1] == new[1]]
    if pairs:
        header("Ratio of medians", *(COLUMNS[field][0].partition(",")[0] for field in COMPARED))
    for old, new in sorted(pairs, key=lambda pair: (pair[0][0] != pair[1][0], pair)):
        ratios = [median(results[new], field) / median(results[old], field) for field in COMPARED]
        row("{} {} ÷ {} {}".format(*new, *old), *(f"{ratio:.2f}×" for ratio in ratios))


def compare(options: argparse.Namespace, root: Path, size: str, shapes: list[Shape], load: str) -> None:
    """Keeps all clusters running and measures them in turn, so that a change in the machine's speed affects all."""
    builds = {"Baseline": options.baseline, "Current": options.node}
    programs = {name: install(root, options.tim, node) for name, node in builds.items() if node}
    plans = {(name, shape.nodes): (program, shape) for shape in shapes for name, program in programs.items()}
    with deployed(root, list(plans.values())) as deployments:
        clusters = dict(zip(plans, deployments, strict=True))
        report_idle(size, clusters)
        for deployment in deployments:
            fill(deployment)
        header("Build", size, "Run", *(title for title, _ in COLUMNS.values()))
        results: dict[Case, list[Run]] = {case: [] for case in clusters}
        for number in range(1, options.runs + 1):
            for case, cluster in clusters.items():
                results[case].append(measure(cluster, f"--duration {options.duration} {load}"))
                row(*case, number, *medians(results[case][-1:]))
        report_medians(size, results)
        report_ratios(results)


def growth(options: argparse.Namespace, root: Path) -> None:
    shapes = [Shape(n, n, n * CONVERSATIONS_PER_UNIT, has_limits=True) for n in sorted(options.units)]
    compare(options, root, "Units", shapes, "")


def cost(options: argparse.Namespace, root: Path) -> None:
    shapes = [Shape(n, 1, options.conversations, has_limits=False) for n in sorted(options.nodes)]
    compare(options, root, "Nodes", shapes, f"--rate {options.rate}" if options.rate else "")


def saturate(cluster: Deployment, options: argparse.Namespace) -> float:
    """Returns the median rate under the CPU limits."""
    runs = [measure(cluster, f"--duration {options.duration}") for _ in range(options.runs)]
    rates, p99 = [run.messages_per_second for run in runs], [run.p99_milliseconds for run in runs]
    busiest = [f"{median(runs, f'busiest_{kind}_percent'):.0f}" for kind in ("node", "database")]
    row(f"{len(cluster.nodes)} units, saturated", spread(rates), spread(p99), *busiest)
    return statistics.median(rates)


def change_under_load(cluster: Deployment, command: str, load: str) -> None:
    """Starts the command during a checked run without CPU limits, and repeats the run until the command has ended."""

    def timed() -> float:
        started = time.monotonic()
        cluster.tim(f"{command} --wait --timeout 10m")
        return time.monotonic() - started

    base = sample(cluster)
    runs: list[Figures] = []
    with ThreadPoolExecutor(1) as pool:
        with generating(cluster, load) as generator:
            await_load(cluster, generator, base)
            change = pool.submit(timed)
            runs.append(generator.figures())
        while not change.done():
            with generating(cluster, load) as generator:
                runs.append(generator.figures())
    p99 = [figures["delivery"]["p99Milliseconds"] for figures in runs]
    row(f"`tim {command}`, {change.result():.1f} s", spread(list(map(rate, runs))), spread(p99), "", "")
    cluster.settle()


def scale_out(options: argparse.Namespace, root: Path) -> None:
    """Uses the same conversations before and after, so that only the added units can raise the rate."""
    shape = Shape(2, 2, 4 * CONVERSATIONS_PER_UNIT, has_limits=True, empty_databases=2)
    program = install(root, options.tim, options.node or options.tim.with_name("tim-node"))
    with deployed(root, [(program, shape)]) as (cluster,):
        fill(cluster)
        header("Phase", "Messages/s", "Delivery p99, ms", "Busiest node, %", "Busiest database, %")
        before = saturate(cluster, options)
        load = f"--no-friends --rate {max(1, round(before))} --duration {options.duration}"
        change_under_load(cluster, f"scale {NAME} --replicas 4", load)
        change_under_load(cluster, f"split {NAME} --at {SLOTS // 4} --to d2 --yes", load)
        change_under_load(cluster, f"split {NAME} --at {SLOTS * 3 // 4} --to d3 --yes", load)
        row("4 units ÷ 2 units", f"{saturate(cluster, options) / before:.2f}×", "", "", "")
