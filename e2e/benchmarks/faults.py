"""Measures what a kill, a drain, a scale, an overload and a wave of reconnects cost the other users."""

import argparse
import sys
from functools import partial
from pathlib import Path

from .app_load import COLUMNS, Step, cells, ramp, run_app, sustained_rate
from .deployment import Deployment, Shape, in_parallel
from .generator import generating
from .growth import header, row
from .seed import Accounts
from .servers import Server, local_clusters
from .support import percentile, times

FAULTS = ("kill", "drain", "scale")
OVERLOAD_PHASES = 3
RECOVERY_PHASES = 4


def fault_steps(options: argparse.Namespace, cluster: Deployment) -> list[Step]:
    steps, replicas = [Step("Before", options.rate, options.before)], len(cluster.nodes)
    for fault in (each for each in FAULTS if each in options.faults):
        replicas += {"drain": -1, "scale": 1}.get(fault, 0)
        action = cluster.kill_last if fault == "kill" else partial(cluster.scale, replicas)
        steps.append(Step(f"During the {fault}", options.rate, options.detection, action))
        steps.append(Step(f"After the {fault}", options.rate, options.after))
    return steps


def faults(options: argparse.Namespace, root: Path) -> None:
    """The users are on two nodes, and the faults happen to the third."""
    users = Accounts("user", options.sessions)
    with local_clusters(options, root, Shape(3, options.databases)) as servers:
        in_parallel(lambda server: server.seed(*users.of_app()), servers)
        header("Build", "Phase", "Database CPU ÷ before", "p99 ÷ before", *COLUMNS)
        for server in servers:
            with server.case():
                assert isinstance(server.host, Deployment)
                server.await_caches()
                steps = [Step("Warm-up", options.rate, options.before), *fault_steps(options, server.host)]
                phases = run_app(server, f"--clients {options.clients}", steps, server.nodes[:-1], users)[1:]
                for phase in phases:
                    cpu = times(phase.cpu_milliseconds("database"), phases[0].cpu_milliseconds("database"))
                    row(server.name, phase.step.title, cpu, times(phase.p99(), phases[0].p99()), *cells(phase))


def overload_one(options: argparse.Namespace, server: Server, rate: float) -> None:
    server.await_caches()
    rate = rate or sustained_rate(ramp(server, options.clients, options.start * options.units), options.p99_millis)
    if not rate:
        sys.exit("No rate was sustainable. Lower --start.")
    half, twice = max(1, round(rate / 2)), round(2 * rate)
    steps = [Step("Half, before", half, f"{2 * options.recovery_seconds * 1_000 // RECOVERY_PHASES}ms")]
    for title, offered, seconds, count in (
        ("Twice", twice, options.seconds, OVERLOAD_PHASES),
        ("Half", half, options.recovery_seconds, RECOVERY_PHASES),
    ):
        length = seconds / count
        steps += [Step(f"{title}, from {n * length:.0f} s", offered, f"{length * 1e3:.0f}ms") for n in range(count)]
    for phase in run_app(server, f"--clients {options.clients}", steps):
        row(server.name, f"{phase.step.title}: {phase.rate() / rate:.0%} of {rate:,.0f}/s", *cells(phase))


def overload(options: argparse.Namespace, root: Path) -> None:
    """Limits the CPU time, because an overload of the machine would slow the generator too."""
    with local_clusters(options, root, Shape(options.units, options.units, has_limits=True)) as servers:
        in_parallel(Server.seed_users, servers)
        header("Build", "Phase", *COLUMNS)
        rates = iter(options.sustainable)
        for server in servers:
            with server.case():
                overload_one(options, server, next(rates, 0))


def reconnect_one(options: argparse.Namespace, server: Server, lost: Accounts, others: Accounts) -> list[object]:
    assert isinstance(server.host, Deployment)
    server.await_caches()
    with generating(server, server.nodes[::-1], lost, f"reconnect --sessions {lost.count} --sync-lists") as generator:
        generator.expect("stop that server now")
        kill = Step("After the kill", options.rate, options.after, server.host.kill_last)
        steps = [Step("Before", options.rate, options.before), kill]
        for phase in run_app(server, f"--clients {options.clients}", steps, server.nodes[:-1], others):
            row(server.name, phase.step.title, *cells(phase))
        figures = generator.figures()["reconnects"]
    server.await_quiet()
    seconds = [f"{percentile(figures['times'], which) / 1e3:.1f}" for which in ("p50", "p99", "max")]
    return [server.name, f"{figures['back']:,} of {figures['sessions']:,}", *seconds, f"{figures['failedLogins']:,}"]


def reconnect(options: argparse.Namespace, root: Path) -> None:
    lost, others = Accounts("lost", options.lost), Accounts("user", options.sessions)
    with local_clusters(options, root, Shape(3, options.databases)) as servers:
        in_parallel(lambda server: server.seed(*lost.of_app(), *others.of_app()), servers)
        header("Build", "Users of the other nodes", *COLUMNS)
        results = []
        for server in servers:
            with server.case():
                results.append(reconnect_one(options, server, lost, others))
        header("Build", "Logged in and synced", "p50, s", "p99, s", "Last, s", "Failed logins")
        for result in results:
            row(*result)
