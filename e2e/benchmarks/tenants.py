"""Measures a flooding tenant and a quiet one, each alone and beside the other."""

import argparse
from pathlib import Path

from .app_load import Step, run_app
from .deployment import Shape
from .generator import generating
from .results import Rows
from .seed import Accounts
from .servers import Server, local_clusters, repeat_on
from .support import percentile, rate

ACCEPTED = "tim_message_accepted_total"
FLOOD = Accounts("flood", 32, "flood")
QUIET = Accounts("quiet", 2, "quiet")
FLOOD_WINDOW = 16
# Includes the flood's logins.
ONSET_SECONDS = 2


def flood(server: Server, seconds: int) -> float:
    arguments = f"direct --no-friends --pairs {FLOOD.count // 2} --window {FLOOD_WINDOW} --duration {seconds}s"
    with generating(server, server.nodes, FLOOD, arguments) as generator:
        return rate(generator.figures())


def flood_alone(server: Server) -> Rows:
    yield "the flood alone", {"Flood, messages/s": flood(server, server.options.seconds)}


def quiet_tenant(server: Server) -> Rows:
    offered, seconds = server.options.rate, server.options.seconds
    steps = [
        Step("the quiet tenant alone", offered, f"{seconds}s"),
        Step("at the flood's onset", offered, f"{ONSET_SECONDS}s", lambda: flood(server, ONSET_SECONDS + seconds)),
        Step("beside the flood", offered, f"{seconds}s"),
    ]
    for phase in run_app(server, "--clients bare --friends 1 --members 2", steps, users=QUIET):
        values = {f"Delivery {which}, ms": percentile(phase.figures["delivery"], which) for which in ("p50", "p99")}
        if phase.step is steps[-1]:
            values["Flood, messages/s"] = sum(phase.costs.by_label(ACCEPTED).values()) / seconds - phase.rate()
        yield phase.step.title, values


def tenants(options: argparse.Namespace, root: Path) -> None:
    with local_clusters(options, root, Shape(1, 1, config={"tenants": {"enabled": True}})) as servers:
        for server in servers:
            server.seed(FLOOD.records(), FLOOD.friendships(2), QUIET.records())
        # This comes first, because a tenant has no limit until another has logged in.
        repeat_on(servers, flood_alone)
        repeat_on(servers, quiet_tenant)
