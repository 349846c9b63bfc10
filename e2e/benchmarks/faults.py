"""Measures what a kill, a drain, a scale, an overload and a wave of reconnects cost the other users."""

import argparse
from functools import partial
from pathlib import Path

from .app_load import Step, run_app
from .deployment import Shape, in_parallel
from .generator import generating
from .results import Rows
from .seed import Accounts
from .servers import Server, local_clusters, repeat_on
from .support import percentile

NODES = 3
RECOVERY_PHASES = 4


def short_phase(options: argparse.Namespace) -> str:
    """Returns the duration of a warm-up, and of a step of the recovery from an overload."""
    return f"{1_000 * options.seconds // RECOVERY_PHASES}ms"


def faults(options: argparse.Namespace, root: Path) -> None:
    """The users are on two nodes, and the faults happen to the third."""
    users, duration = Accounts("user", options.sessions), f"{options.seconds}s"

    def measure(server: Server) -> Rows:
        cluster = server.host
        cluster.settle()
        steps = [Step("warm-up", options.rate, short_phase(options)), Step("before", options.rate, duration)]
        for fault, action in (
            ("kill", cluster.kill_last),
            ("drain", partial(cluster.scale, NODES - 1)),
            ("scale", partial(cluster.scale, NODES)),
        ):
            steps.append(Step(f"during the {fault}", options.rate, options.detection, action))
            steps.append(Step(f"after the {fault}", options.rate, duration))
        phases = run_app(server, f"--clients {options.clients}", steps, server.nodes[:-1], users)[1:]
        for phase in phases:
            cpu = phase.cpu_milliseconds("database") / phases[0].cpu_milliseconds("database")
            yield phase.step.title, {"Database CPU ÷ before": cpu, **phase.values()}

    with local_clusters(options, root, Shape(NODES, options.databases)) as servers:
        in_parallel(lambda server: server.seed(*users.of_app()), servers)
        repeat_on(servers, measure)


def overload(options: argparse.Namespace, root: Path) -> None:
    """Limits the CPU time, because an overload of the machine would slow the generator too."""
    half, short = max(1, options.sustainable // 2), short_phase(options)
    steps = [
        Step("warm-up", half, short),
        Step("half, before", half, short),
        Step("twice", 2 * options.sustainable, f"{options.seconds}s"),
        *(Step(f"half, from {n * options.seconds / RECOVERY_PHASES:g} s", half, short) for n in range(RECOVERY_PHASES)),
    ]

    def measure(server: Server) -> Rows:
        for phase in run_app(server, f"--clients {options.clients}", steps)[1:]:
            yield phase.step.title, phase.values()

    with local_clusters(options, root, Shape(options.units, options.units, has_limits=True)) as servers:
        in_parallel(Server.seed_users, servers)
        repeat_on(servers, measure)


def reconnect(options: argparse.Namespace, root: Path) -> None:
    lost, others = Accounts("lost", options.lost), Accounts("user", options.sessions)

    def measure(server: Server) -> Rows:
        server.host.settle()
        kill = Step("after the kill", options.rate, f"{options.seconds}s", server.host.kill_last)
        steps = [Step("warm-up", options.rate, short_phase(options)), kill]
        arguments = f"reconnect --sessions {lost.count} --sync-lists"
        with generating(server, server.nodes[::-1], lost, arguments) as generator:
            generator.expect("stop that server now")
            _, phase = run_app(server, f"--clients {options.clients}", steps, server.nodes[:-1], others)
            figures = generator.figures()["reconnects"]
        server.await_quiet()
        counts = {"Logged in and synced": figures["back"], "Failed logins": figures["failedLogins"]}
        seconds = {f"Synced: {which}, s": percentile(figures["times"], which) / 1e3 for which in ("p50", "p99", "max")}
        yield kill.title, {**counts, **seconds, **phase.values()}

    with local_clusters(options, root, Shape(NODES, options.databases)) as servers:
        in_parallel(lambda server: server.seed(*lost.of_app(), *others.of_app()), servers)
        repeat_on(servers, measure)
