"""Delivery between five distant data centres, and their convergence after a network partition."""

import argparse
import time
from contextlib import ExitStack, closing
from itertools import permutations
from pathlib import Path

from .client import register
from .delay import Delay
from .deployment import Deployment, Shape, deployed, in_parallel, install
from .results import Rows, Values, repeat
from .seed import PASSWORD, Accounts
from .support import Figures, free_port, percentile, until

MINORITY, MAJORITY = ("east", "west"), ("north", "south", "centre")
NAMES = MINORITY + MAJORITY
# `tim bench` takes a redelivered message for its own if it is less than 5 s older than the run.
PAUSE_SECONDS = 6

# The relay through which one data centre reaches another.
Links = dict[tuple[str, str], Delay]


def spec(name: str, port: int, links: Links) -> Figures:
    ports = {peer: port if peer == name else links[name, peer].port for peer in NAMES}
    members = [
        {"name": peer, "number": number, "address": f"127.0.0.1:{ports[peer]}"} for number, peer in enumerate(NAMES, 1)
    ]
    return {
        "dataCenter": {"name": name, "secretRef": {"name": "bench-dc"}, "members": members},
        "listeners": [{"name": "border", "port": port}],
    }


def until_converged(deployment: Deployment) -> float:
    """Returns the seconds until no data centre owes anything to another."""

    def has_converged() -> bool:
        peers = (peer for node in deployment.nodes for peer in node.status()["dataCenter"]["peers"])
        return all(peer["state"] == "InSync" and peer["owed"] == 0 for peer in peers)

    started = time.monotonic()
    until("the data centres to converge", has_converged)
    return time.monotonic() - started


def create_accounts(deployment: Deployment, accounts: Accounts) -> Path:
    """Returns the file for `tim bench --accounts`, without which each data centre would get accounts of its own."""
    for number in range(accounts.count):
        register(deployment.nodes[0].ports["client"], accounts.named(number)["name"], PASSWORD)
    # The nodes sample their backlogs.
    time.sleep(1)
    file = deployment.directory / "accounts.json"
    file.write_text(accounts.document())
    return file


def latencies(figures: Figures) -> Values:
    return {
        f"{kind.title()} {which}, ms": percentile(figures[kind], which)
        for kind in ("echo", "delivery")
        for which in ("p50", "p99")
    }


def measure(options: argparse.Namespace, deployment: Deployment, links: Links) -> None:
    accounts = create_accounts(deployment, Accounts("user", 2 * options.pairs))
    load = f"direct --pairs {options.pairs} --rate {options.rate} --duration {options.seconds}s --accounts {accounts}"
    crossing = [link for (one, other), link in links.items() if (one in MINORITY) != (other in MINORITY)]

    def chat(names: tuple[str, ...]) -> Figures:
        """Senders use the first data centre, and receivers the second."""
        urls = " ".join(f"--url {deployment.nodes[NAMES.index(name)].client_url}" for name in names)
        return deployment.bench(f"{load} {urls}")

    def connected() -> Rows:
        until_converged(deployment)
        yield "All connected", latencies(chat((NAMES[1], NAMES[-1])))

    def partitioned() -> Rows:
        """Both sides write to the same conversations while they are apart."""
        time.sleep(PAUSE_SECONDS)
        until_converged(deployment)
        for link in crossing:
            link.cut()
        sides = in_parallel(chat, (MINORITY, MAJORITY[:2]))
        for link in crossing:
            link.heal()
        seconds = until_converged(deployment)
        for figures in sides:
            yield "Within each side of a partition", latencies(figures)
        yield "After it", {"Messages": sum(figures["operations"] for figures in sides), "Convergence, s": seconds}

    repeat(options.runs, connected)
    repeat(options.runs, partitioned)


def distant_sites(options: argparse.Namespace, root: Path) -> None:
    ports = {name: free_port() for name in NAMES}
    with ExitStack() as stack:
        links: Links = {}
        for one, other in permutations(NAMES, 2):
            link = Delay(ports[other], options.round_trip_millis, is_symmetric=True)
            links[one, other] = stack.enter_context(closing(link))
        shape = Shape(1, 0, clusters={name: spec(name, ports[name], links) for name in NAMES})
        with deployed(root, [(install(root, options.tim, options.node), shape)]) as (deployment,):
            measure(options, deployment, links)
