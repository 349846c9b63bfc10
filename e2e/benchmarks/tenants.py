"""Measures a flooding tenant and a quiet one, each alone and beside the other."""

import argparse
import statistics
from pathlib import Path

from .app_load import Step, run_app
from .deployment import Shape
from .generator import generating
from .growth import header, row
from .load import ACCEPTED
from .seed import Accounts
from .servers import Server, local_clusters
from .support import percentile, rate, times

FLOOD = Accounts("flood", 32, "flood")
QUIET = Accounts("quiet", 2, "quiet")
FLOOD_WINDOW = 16
# Includes the flood's logins.
ONSET_SECONDS = 2


def measure(options: argparse.Namespace, server: Server) -> None:
    def flood(seconds: int) -> float:
        arguments = f"direct --no-friends --pairs {FLOOD.count // 2} --window {FLOOD_WINDOW} --duration {seconds}s"
        with generating(server, server.nodes, FLOOD, arguments) as generator:
            return rate(generator.figures())

    server.seed(FLOOD.records(), FLOOD.friendships(2), QUIET.records())
    # A tenant has no limit until another has logged in.
    unlimited = flood(options.seconds)
    steps = [
        Step("Alone", options.rate, f"{options.seconds}s"),
        Step("Onset", options.rate, f"{ONSET_SECONDS}s", lambda: flood(ONSET_SECONDS + options.seconds)),
        Step("Beside", options.rate, f"{options.seconds}s"),
    ]
    runs = []
    for _ in range(options.runs):
        _, _, beside = phases = run_app(server, "--clients bare --friends 1 --members 2", steps, users=QUIET)
        accepted = sum(beside.costs.by_label(ACCEPTED).values()) / options.seconds - beside.rate()
        runs.append([accepted, *(percentile(each.figures["delivery"], p) for each in phases for p in ("p50", "p99"))])
    limited, *millis = map(statistics.median, zip(*runs, strict=True))
    latencies = [f"{p50:.1f}, {p99:.1f}" for p50, p99 in zip(millis[::2], millis[1::2], strict=True)]
    rates = (f"{unlimited:,.0f}", f"{limited:,.0f}", times(limited, unlimited))
    row(server.name, *rates, *latencies, times(millis[-1], millis[1]))


def tenants(options: argparse.Namespace, root: Path) -> None:
    with local_clusters(options, root, Shape(1, 1, config={"tenants": {"enabled": True}})) as servers:
        latencies = ("Quiet tenant's p50 and p99 alone, ms", "At the flood's onset", "Beside it", "Ratio of p99")
        header("Build", "Flood alone, messages/s", "Beside the quiet tenant", "Ratio", *latencies)
        for server in servers:
            with server.case():
                measure(options, server)
