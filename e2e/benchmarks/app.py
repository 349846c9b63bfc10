"""Measures what an app's typing, read receipts and list syncs cost, beside bare messages."""

import argparse
import itertools
import math
import statistics
import sys
from collections import defaultdict
from collections.abc import Callable, Mapping
from contextlib import ExitStack
from pathlib import Path

from .app_load import Run, Server, prepared_server
from .growth import header, row
from .rate_search import PRECISION, STEP_MAX, RateSearch
from .support import Figures, rate, spread

START_RATES = {"bare": 2_000, "app": 200}
STATEMENT_CHARACTERS_MAX = 160

# A build's name, the clients, and in a table of fixed rates the rate.
Case = tuple[str, ...]
# The value of a run, and its format.
Column = tuple[Callable[[Run], float], str]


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
    "Statements per message": (lambda run: run.per_message(sum(each.calls for each in run.statements)), ".1f"),
    "Transactions per message": (transactions, ".2f"),
}


def columns(options: argparse.Namespace) -> dict[str, Column]:
    return COLUMNS | (POSTGRES_COLUMNS if options.database == "postgres" else {})


def medians(options: argparse.Namespace, runs: list[Run]) -> dict[str, str]:
    """Leaves a cell empty if no run has a value for it."""
    cells = {}
    for title, (value, form) in columns(options).items():
        values = [each for each in map(value, runs) if not math.isnan(each)]
        cells[title] = format(statistics.median(values), form) if values else ""
    return cells


def measure(options: argparse.Namespace, server: Server, case: Case, offered: int, number: int) -> Run:
    run = server.measure(case[1], offered, options.duration)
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
    numbers = range(1, options.runs + 1)
    for number, offered, clients, build in itertools.product(numbers, options.rates, options.clients, servers):
        case = (build, clients, str(offered))
        results[case].append(measure(options, servers[build], case, offered, number))
    header("Build", "Clients", "Rate (medians)", *columns(options))
    for each, runs in results.items():
        delivery = spread([p99(run.figures["delivery"]) for run in runs])
        row(*each, *(medians(options, runs) | {DELIVERY: delivery}).values())
    report_ratios("CPU per message", {each: list(map(COLUMNS[CPU][0], runs)) for each, runs in results.items()})
    if options.top_statements:
        for each, runs in results.items():
            report_statements(each, runs[-1], options.top_statements)


def highest_rates(options: argparse.Namespace, servers: dict[str, Server]) -> None:
    """Alternates between the builds' searches. A repeated search starts at the previous result, in small steps."""
    results: dict[Case, list[float]] = defaultdict(list)
    for number, clients in itertools.product(range(1, options.runs + 1), options.clients):
        searches = {}
        for build in servers:
            earlier = results[build, clients]
            start = options.start_rate or START_RATES[clients]
            is_repeated = earlier and earlier[-1]
            searches[build] = RateSearch(int(earlier[-1]), PRECISION) if is_repeated else RateSearch(start, STEP_MAX)
        while rates := {build: offered for build, search in searches.items() if (offered := search.next_rate())}:
            for build, offered in rates.items():
                run = measure(options, servers[build], (build, clients), offered, number)
                searches[build].record(offered, p99(run.figures["delivery"]) < options.p99_millis and not run.errors())
        for build, search in searches.items():
            results[build, clients].append(search.passed)
    header("Build", "Clients", f"Highest rate with a delivery p99 under {options.p99_millis} ms, messages/s")
    for case, found in results.items():
        row(*case, spread(found))
    report_ratios("Highest rate", results)


def app(options: argparse.Namespace, root: Path) -> None:
    """Keeps one node per build running, and measures them in turn."""
    if options.top_statements and (options.database != "postgres" or options.p99_millis):
        sys.exit("--top-statements applies only to fixed rates on PostgreSQL. Use --database postgres and --rates.")
    if options.start_rate and not options.p99_millis:
        sys.exit("--start-rate applies only to the search. Add --highest-rate, or use --rates.")
    with ExitStack() as stack:
        builds = {"Baseline": options.baseline, "Current": options.node}
        nodes = {name: node for name, node in builds.items() if node}
        servers = {name: stack.enter_context(prepared_server(options, root, node)) for name, node in nodes.items()}
        header("Build", "Clients", "Rate", "Run", *columns(options))
        (highest_rates if options.p99_millis else fixed_rates)(options, servers)
