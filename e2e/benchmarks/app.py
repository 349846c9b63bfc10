"""Measures what an app's typing, read receipts and list syncs cost, beside bare messages."""

import argparse
import itertools
import math
import statistics
import sys
from collections import defaultdict
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from .app_load import Run, Server, limited_cluster, single_node
from .deployment import Shape, deployed, in_parallel, install
from .growth import header, row
from .interference import report_interference
from .rate_search import PRECISION, STEP_FIRST, RateSearch
from .support import Figures, rate, spread

CLIENTS = ("bare", "app", "predicting")
STATEMENT_CHARACTERS_MAX = 160

# A server's name, the clients, and in a table of fixed rates the rate.
Case = tuple[str, ...]
# The value of a run, and its format.
Column = tuple[Callable[[Run], float], str]


@dataclass(frozen=True)
class Choice:
    """An argument of the form `[baseline:]NAME[=RATE]`."""

    build: str
    name: str
    rate: int = 0


def choice(names: tuple[str, ...], has_rate: bool = False) -> Callable[[str], Choice]:
    def parse(text: str) -> Choice:
        name, _, number = text.removeprefix("baseline:").partition("=")
        if name not in names or not (number.isdecimal() and int(number) if has_rate else not number):
            form = f"[baseline:]{{{','.join(names)}}}{'=RATE' * has_rate}"
            raise argparse.ArgumentTypeError(f"{text} does not have the form {form}")
        return Choice("Baseline" if text.startswith("baseline:") else "Current", name, int(number or 0))

    return parse


def chosen(choices: list[Choice], servers: dict[str, Server]) -> dict[Case, int]:
    """Returns each case with its rate, which a choice gives per unit."""
    return {
        (name, each.name): each.rate * len(server.addresses)
        for name, server in servers.items()
        for each in choices
        if name.startswith(each.build)
    }


def p99(latency: Figures | None) -> float:
    return float(latency["p99Milliseconds"]) if latency else math.nan


def transactions(run: Run) -> float:
    return run.per_message(sum(each.calls for each in run.statements if each.begins_transaction()))


DELIVERY = "Delivery p99, ms"
CPU = "CPU per message, ms"
COLUMNS: dict[str, Column] = {
    "Messages/s": (lambda run: rate(run.figures), ",.0f"),
    DELIVERY: (lambda run: p99(run.figures["delivery"]), ",.1f"),
    "Read p99, ms": (lambda run: p99(run.request("read")["latency"]), ",.1f"),
    "Sync p99, ms": (lambda run: p99(run.request("sync")["latency"]), ",.1f"),
    "Requests per message": (lambda run: sum(each["perMessage"] for each in run.figures["app"]["requests"]), ".2f"),
    "Errors": (Run.errors, ",.0f"),
    "Generator CPU per message, ms": (lambda run: run.cpu_milliseconds("generator"), ".2f"),
    CPU: (lambda run: run.cpu_milliseconds("node", "database"), ".2f"),
}
POSTGRES_COLUMNS: dict[str, Column] = {
    "Of that node": (lambda run: run.cpu_milliseconds("node"), ".2f"),
    "Of that database": (lambda run: run.cpu_milliseconds("database"), ".2f"),
}
STATEMENT_COLUMNS: dict[str, Column] = {
    "Statements per message": (lambda run: run.per_message(sum(each.calls for each in run.statements)), ".1f"),
    "Transactions per message": (transactions, ".2f"),
}


def columns(options: argparse.Namespace) -> dict[str, Column]:
    if options.units:
        return COLUMNS | POSTGRES_COLUMNS
    return COLUMNS | (POSTGRES_COLUMNS | STATEMENT_COLUMNS if options.database == "postgres" else {})


def medians(options: argparse.Namespace, runs: list[Run]) -> dict[str, str]:
    """Leaves a cell empty if no run has a value for it."""
    cells = {}
    for title, (value, form) in columns(options).items():
        values = [each for each in map(value, runs) if not math.isnan(each)]
        cells[title] = format(statistics.median(values), form) if values else ""
    return cells


def measure(options: argparse.Namespace, server: Server, case: Case, offered: int, number: int) -> Run:
    run = server.measure(case[1], offered)
    row(*case[:2], offered, number, *medians(options, [run]).values())
    return run


def report_ratios(title: str, values: Mapping[Case, list[float]]) -> None:
    """Compares the cases that differ only in their build or only in their clients."""
    pairs = [
        (old, new)
        for old, new in itertools.combinations(values, 2)
        if old[2:] == new[2:] and (old[0] == new[0] or old[1] == new[1])
    ]
    if pairs:
        header("Ratio of medians", title)
    for old, new in pairs:
        before, after = statistics.median(values[old]), statistics.median(values[new])
        row(f"{' '.join(new)} ÷ {' '.join(old)}", f"{after / before:.2f}×" if before else "")


def report_statements(case: Case, run: Run, count: int) -> None:
    header("Calls per message", "Execution time per message, µs", f"Statement ({' '.join(case)}, last run)")
    for each in run.statements[:count]:
        text = " ".join(each.text.split())[:STATEMENT_CHARACTERS_MAX].replace("|", "\\|")
        row(f"{run.per_message(each.calls):.2f}", f"{run.per_message(1e3 * each.milliseconds):.0f}", f"`{text}`")


def fixed_rates(options: argparse.Namespace, servers: dict[str, Server]) -> None:
    results: dict[Case, list[Run]] = defaultdict(list)
    numbers, cases = range(1, options.runs + 1), chosen(options.clients, servers)
    header("Build", "Clients", "Rate", "Run", *columns(options))
    for number, offered, case in itertools.product(numbers, options.rates, cases):
        results[(*case, str(offered))].append(measure(options, servers[case[0]], case, offered, number))
    header("Build", "Clients", "Rate (medians)", *columns(options))
    for each, runs in results.items():
        delivery = spread([p99(run.figures["delivery"]) for run in runs])
        row(*each, *(medians(options, runs) | {DELIVERY: delivery}).values())
    report_ratios("CPU per message", {each: list(map(COLUMNS[CPU][0], runs)) for each, runs in results.items()})
    if options.top_statements:
        for each, runs in results.items():
            report_statements(each, runs[-1], options.top_statements)


def highest_rates(options: argparse.Namespace, servers: dict[str, Server]) -> None:
    """Alternates between the searches. A repeated search starts at the previous result, in small steps."""
    starts = chosen(options.highest_rate, servers)
    results: dict[Case, list[float]] = {case: [] for case in starts}
    header("Build", "Clients", "Rate", "Run", *columns(options))
    for number in range(1, options.runs + 1):
        searches = {
            case: RateSearch(int(found[-1]), PRECISION) if found and found[-1] else RateSearch(starts[case], STEP_FIRST)
            for case, found in results.items()
        }
        while rates := {case: offered for case, search in searches.items() if (offered := search.next_rate())}:
            for case, offered in rates.items():
                run = measure(options, servers[case[0]], case, offered, number)
                searches[case].record(offered, p99(run.figures["delivery"]) < options.p99_millis and not run.errors())
        for case, search in searches.items():
            results[case].append(search.passed)
    header("Build", "Clients", f"Highest rate with a delivery p99 under {options.p99_millis} ms, messages/s")
    for case, found in results.items():
        row(*case, spread(found))
    report_ratios("Highest rate", results)


def start_servers(
    options: argparse.Namespace, root: Path, stack: ExitStack, nodes: dict[str, Path]
) -> dict[str, Server]:
    if not options.units:
        return {
            build: stack.enter_context(single_node(options, root / f"{build.lower()}-{options.database}", node))
            for build, node in nodes.items()
        }
    plans = {
        f"{build}, {n} unit(s)": (install(root, options.tim, node), Shape(n, n, 0, True, has_offline_notices=False))
        for build, node in nodes.items()
        for n in sorted(options.units)
    }
    clusters = stack.enter_context(deployed(root, list(plans.values())))
    return {name: limited_cluster(options, cluster) for name, cluster in zip(plans, clusters, strict=True)}


def app(options: argparse.Namespace, root: Path) -> None:
    """Keeps all servers running, and measures them in turn."""
    builds = {name: node for name, node in (("Baseline", options.baseline), ("Current", options.node)) if node}
    if options.clients or not (options.highest_rate or options.beside):
        options.rates = options.rates or [300]
    if options.rates and not options.clients:
        options.clients = [Choice(build, clients) for build in builds for clients in ("bare", "app")]
    used = {each.build for each in options.clients + options.highest_rate + options.beside}
    if not used <= builds.keys():
        sys.exit("The prefix baseline: needs a node to compare with. Add --baseline.")
    if options.top_statements and (options.database != "postgres" or not options.rates):
        sys.exit("--top-statements applies only to fixed rates on PostgreSQL. Use --database postgres and --rates.")
    if options.units and (options.keep or options.beside or options.top_statements):
        sys.exit("--keep, --beside and --top-statements apply only to a single node. Remove them, or --units.")
    with ExitStack() as stack:
        servers = start_servers(options, root, stack, {build: builds[build] for build in sorted(used)})
        in_parallel(Server.prepare, servers.values())
        if options.rates:
            fixed_rates(options, servers)
        if options.highest_rate:
            highest_rates(options, servers)
        if options.beside:
            report_interference(options, {case: servers[case[0]] for case in chosen(options.beside, servers)})
