"""Measures an app's messages together with its typing, read receipts and list syncs."""

import argparse
import sys
from dataclasses import replace
from pathlib import Path

from .app_load import (
    COLUMNS,
    DELIVERY_P99,
    RAMP_FACTOR,
    RAMP_STEPS_MAX,
    RAMP_WARM_UP,
    TOTAL_CPU,
    Phase,
    Step,
    ramp,
    run_app,
)
from .deployment import Shape, in_parallel
from .interference import report_interference
from .results import Results, Rows, header, row
from .servers import BASELINE, CURRENT, Server, local_clusters, repeat_on, single_node
from .support import times

DEFAULT_RATES = [100, 300]
STATEMENT_CHARACTERS_MAX = 160
# The steps that find the start of the search for the highest rate are this much shorter than a run.
ESTIMATE_DIVISOR = 10
# Keeps the clients' last syncs and logouts out of the last sample.
COOL_DOWN = "1s"
FURTHER_CLIENTS = " with --clients "


def run_at(server: Server, rates: list[int], arguments: str = "", clients: str = "") -> list[Phase]:
    """Runs one phase at each rate, with the same sessions."""
    options = server.options
    steps = [Step(f"{rate:,}/s", rate, f"{options.seconds}s") for rate in rates]
    warm_up = [Step("Warm-up", max(1, rates[0] // 2), RAMP_WARM_UP)] if server.host.limits else []
    cool_down = Step("Cool-down", rates[-1], COOL_DOWN)
    phases = run_app(server, f"--clients {clients or options.clients} {arguments}", [*warm_up, *steps, cool_down])
    return phases[len(warm_up) : len(warm_up) + len(steps)]


def report_statements(server: Server, run: Phase) -> None:
    header("Calls per message", "Execution time per message, µs", f"Statement ({server.name}: {run.step.title})")
    for text, calls in sorted(run.costs.calls.items(), key=lambda item: -item[1])[: server.options.top_statements]:
        shown = " ".join(text.split())[:STATEMENT_CHARACTERS_MAX].replace("|", "\\|")
        row(f"{run.per_message(calls):.2f}", f"{run.per_message(1e3 * run.costs.milliseconds[text]):.0f}", f"`{shown}`")


def fixed_rates(server: Server) -> Rows:
    options = server.options
    further = options.also_clients if server.build == CURRENT else []
    for clients in ["", *further]:
        for phase in run_at(server, [rate * len(server.nodes) for rate in options.rates], clients=clients):
            if options.top_statements:
                report_statements(server, phase)
            yield phase.step.title + (f"{FURTHER_CLIENTS}{clients}" if clients else ""), phase.values()


def report_ratios(results: Results) -> None:
    """Compares the medians of the cases that both builds have completed."""
    columns = (TOTAL_CPU, DELIVERY_P99)
    header(f"{CURRENT} against {BASELINE.lower()}", "CPU time per message", "Delivery p99")
    for case in results.cases:
        name = case.removeprefix(f"{CURRENT}, ")
        baseline = f"{BASELINE}, {name.partition(FURTHER_CLIENTS)[0]}"
        if baseline in results.cases and all(results.values(each, column) for each in (case, baseline) for column in columns):
            row(name, *(times(results.median(case, column), results.median(baseline, column)) for column in columns))


def estimate(server: Server) -> int:
    """Returns a rate near the highest one. Short steps overstate it, so this is the step before their best."""
    options, start = server.options, server.options.highest_rate * len(server.nodes)
    header("Estimate from short steps", "Clients", *COLUMNS)
    phases = ramp(server, options.clients, start, f"{1_000 * options.seconds // ESTIMATE_DIVISOR}ms")
    best = max((phase.step.rate for phase in phases if phase.is_within(options.p99_millis)), default=start)
    return round(best / RAMP_FACTOR)


def highest_rate(server: Server, results: Results) -> int:
    """Returns a rate at which most runs are within the latency limit, while at the next step they are not."""
    options, start = server.options, estimate(server)
    # Two slow runs decide a majority of three.
    arguments = f"--stop-above {options.p99_millis}ms" if options.runs <= 3 else ""
    passed: dict[int, int] = {}
    tried: set[int] = set()
    step = 0
    while step not in tried:
        rate = round(start * RAMP_FACTOR**step)
        if len(tried) == RAMP_STEPS_MAX or not rate:
            sys.exit(f"the search gave up at {rate:,} messages/s. Change --highest-rate or --p99-millis.")
        tried.add(step)
        phases = run_at(server, [rate] * options.runs, arguments)
        for phase in phases:
            results.add(f"{server.name}: {phase.step.title}", phase.values())
        if 2 * sum(phase.is_within(options.p99_millis) for phase in phases) > options.runs:
            passed[step] = rate
        step += 1 if step in passed else -1
    return max(passed.values())


def highest_rates(options: argparse.Namespace, servers: list[Server]) -> None:
    results, rates = Results(), {}
    for server in servers:
        with server.case():
            rates[server.name] = highest_rate(server, results)
    results.report()
    header("Cluster", f"Highest rate with a median delivery p99 under {options.p99_millis} ms")
    for name, rate in rates.items():
        row(name, f"{rate:,}")


def app(options: argparse.Namespace, root: Path) -> None:
    """Keeps all servers running, and measures them in turn."""
    if not (options.rates or options.highest_rate or options.beside):
        options.rates = DEFAULT_RATES
    if options.top_statements and not (options.rates and (options.units or options.database == "postgres")):
        sys.exit("--top-statements applies only to fixed rates on PostgreSQL. Use --database postgres and --rates.")
    if options.units and (options.beside or options.database_delay):
        sys.exit("--beside and --database-delay apply only to a single node. Remove them, or --units.")
    is_cluster = options.nodes > 1 or options.databases > 1
    if is_cluster and (options.units or options.beside or options.database != "postgres"):
        sys.exit("--nodes and --databases need --database postgres, and do not apply to --units or --beside.")
    if options.also_clients and not options.rates:
        sys.exit("--also-clients applies only to fixed rates. Add --rates.")
    if is_cluster:
        shape = replace(single_node(options), nodes=options.nodes, databases=options.databases)
        shapes = [replace(shape, shares_server=options.databases > 1)]
    elif options.units:
        shapes = [Shape(n, n, has_limits=not options.no_limits) for n in sorted(options.units)]
    else:
        shapes = [replace(single_node(options), config={"search": {"requests_per_minute": 0}})]
    with local_clusters(options, root, *shapes) as servers:
        in_parallel(Server.seed_users, servers)
        if options.rates:
            results = repeat_on(servers, fixed_rates)
            if options.baseline:
                report_ratios(results)
        for queries in options.beside:
            report_interference(servers, queries)
        if options.highest_rate:
            highest_rates(options, servers)
