"""Measures what an app's typing, read receipts and list syncs cost, beside bare messages."""

import argparse
import itertools
import statistics
import sys
from collections import defaultdict
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from pathlib import Path

from .app_load import COLUMNS, Phase, Step, cells, ramp, run_app, sustained_rate
from .deployment import Shape, in_parallel
from .growth import header, row
from .interference import report_interference
from .servers import BASELINE, CURRENT, Server, builds, local_clusters, single_nodes
from .support import spread, times

STATEMENT_CHARACTERS_MAX = 160

# A server's name, the clients, and in a table of fixed rates the rate.
Case = tuple[str, ...]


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
        return Choice(BASELINE if text.startswith("baseline:") else CURRENT, name, int(number or 0))

    return parse


def chosen(choices: list[Choice], servers: dict[str, Server]) -> dict[Case, int]:
    """Returns each case with its rate, which a choice gives per unit."""
    return {
        (name, each.name): each.rate * len(server.nodes)
        for name, server in servers.items()
        for each in choices
        if server.build == each.build
    }


def report_ratios(title: str, values: Mapping[Case, list[float]]) -> None:
    """Compares the cases that differ only in their server or only in their clients."""
    pairs = [
        (old, new)
        for old, new in itertools.combinations(sorted(values), 2)
        if old[2:] == new[2:] and (old[0] == new[0] or old[1] == new[1])
    ]
    if pairs:
        header("Ratio of medians", title)
    for old, new in pairs:
        before, after = statistics.median(values[old]), statistics.median(values[new])
        row(f"{' '.join(new)} ÷ {' '.join(old)}", times(after, before))


def report_statements(case: Case, run: Phase, count: int) -> None:
    header("Calls per message", "Execution time per message, µs", f"Statement ({' '.join(case)}, last run)")
    for text, calls in sorted(run.costs.calls.items(), key=lambda item: -item[1])[:count]:
        shown = " ".join(text.split())[:STATEMENT_CHARACTERS_MAX].replace("|", "\\|")
        row(f"{run.per_message(calls):.2f}", f"{run.per_message(1e3 * run.costs.milliseconds[text]):.0f}", f"`{shown}`")


def fixed_rates(options: argparse.Namespace, servers: dict[str, Server]) -> None:
    results: dict[Case, list[Phase]] = defaultdict(list)
    cases = chosen(options.clients, servers)
    header("Build", "Clients", *COLUMNS)
    for _, offered, (name, clients) in itertools.product(range(options.runs), options.rates, cases):
        with servers[name].case():
            servers[name].await_caches()
            (run,) = run_app(servers[name], f"--clients {clients}", [Step(clients, offered, options.duration)])
            results[name, clients, str(offered)].append(run)
            row(name, clients, *cells(run))
    if options.runs > 1:
        header("Build", "Clients (medians)", *COLUMNS)
        for each, runs in results.items():
            row(*each[:2], *cells(*runs))
    cpu = {each: [run.cpu_milliseconds("node", "database") for run in runs] for each, runs in results.items()}
    report_ratios("CPU per message", cpu)
    if options.top_statements:
        for each, runs in results.items():
            report_statements(each, runs[-1], options.top_statements)


def highest_rates(options: argparse.Namespace, servers: dict[str, Server]) -> None:
    sustained: dict[Case, list[float]] = defaultdict(list)
    saturated: dict[Case, list[float]] = defaultdict(list)
    header("Build", "Clients", *COLUMNS)
    for _ in range(options.runs):
        for (name, clients), start in chosen(options.highest_rate, servers).items():
            with servers[name].case():
                servers[name].await_caches()
                phases = ramp(servers[name], clients, start)
                sustained[name, clients].append(sustained_rate(phases, options.p99_millis))
                saturated[name, clients].append(max(map(Phase.rate, phases)))
    header("Build", "Clients", f"Highest rate with a delivery p99 under {options.p99_millis} ms", "At any latency")
    for case, found in sustained.items():
        row(*case, spread(found), spread(saturated[case]))
    report_ratios("Highest rate within the limit", sustained)


def app(options: argparse.Namespace, root: Path) -> None:
    """Keeps all servers running, and measures them in turn."""
    if options.clients or not (options.highest_rate or options.beside):
        options.rates = options.rates or [300]
    if options.rates and not options.clients:
        options.clients = [Choice(build, clients) for build in builds(options) for clients in ("bare", "app")]
    if any(each.build not in builds(options) for each in options.clients + options.highest_rate + options.beside):
        sys.exit("The prefix baseline: needs a node to compare with. Add --baseline.")
    if options.top_statements and not (options.rates and (options.units or options.database == "postgres")):
        sys.exit("--top-statements applies only to fixed rates on PostgreSQL. Use --database postgres and --rates.")
    if options.units and (options.keep or options.beside or options.database_delay):
        sys.exit("--keep, --beside and --database-delay apply only to a single node. Remove them, or --units.")
    shapes = [Shape(n, n, has_limits=not options.no_limits) for n in sorted(options.units or [])]
    with local_clusters(options, root, *shapes) if shapes else single_nodes(options, root) as started:
        in_parallel(Server.seed_users, started)
        servers = {server.name: server for server in started}
        if options.rates:
            fixed_rates(options, servers)
        if options.highest_rate:
            highest_rates(options, servers)
        if options.beside:
            report_interference(options, {case: servers[case[0]] for case in chosen(options.beside, servers)})
