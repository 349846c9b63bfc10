"""Delivery between five distant data centres, and their convergence after a network partition."""

import argparse
import json
import socket
import sys
import tempfile
import threading
import time
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from itertools import permutations
from pathlib import Path
from urllib.parse import urlsplit

from .client import register
from .cluster import WAIT_SECONDS_MAX
from .datacenters import PAUSE_SECONDS, Deployment
from .delay import forward
from .support import Figures, free_port, percentile, sleep_until, spread

MINORITY, MAJORITY = ("east", "west"), ("north", "south", "centre")
NAMES = MINORITY + MAJORITY


class Link:
    """Forwards `self.port` to a border listener on loopback, with a delay in each direction."""

    def __init__(self, target: int) -> None:
        self.target = target
        self.seconds = 0.0
        self.listener = socket.create_server(("127.0.0.1", 0))
        self.port: int = self.listener.getsockname()[1]
        self.is_cut = False
        self.clients: list[socket.socket] = []
        threading.Thread(target=self.accept, daemon=True).start()

    def accept(self) -> None:
        while True:
            client = self.listener.accept()[0]
            self.clients.append(client)
            if self.is_cut:
                client.close()
            else:
                threading.Thread(target=self.relay, args=(client,), daemon=True).start()

    def relay(self, client: socket.socket) -> None:
        with suppress(OSError), client, socket.create_connection(("127.0.0.1", self.target)) as server:
            for each in (client, server):
                each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            requests = threading.Thread(target=forward, args=(client, server, self.seconds), daemon=True)
            requests.start()
            forward(server, client, self.seconds)
            requests.join()

    def cut(self) -> None:
        self.is_cut = True
        while self.clients:
            with suppress(OSError):
                self.clients.pop().shutdown(socket.SHUT_RDWR)

    def heal(self) -> None:
        self.is_cut = False

    def delay(self, seconds: float) -> None:
        """Closes the connections, because each keeps the delay with which it began."""
        self.seconds = seconds
        self.cut()
        self.heal()


Links = dict[tuple[str, str], Link]


def manifest(name: str, port: int, links: Links) -> str:
    ports = {peer: port if peer == name else links[name, peer].port for peer in NAMES}
    members = [
        {"name": peer, "number": number, "address": f"127.0.0.1:{ports[peer]}"} for number, peer in enumerate(NAMES, 1)
    ]
    config = {
        "accounts": {"passwords": {"memory_kib": 64, "iterations": 1}},
        "limits": {
            "session_requests_per_second": 0,
            "account_requests_per_second": 0,
            "registrations_per_address_per_minute": 0,
        },
    }
    spec = {
        "dataCenter": {"name": name, "secretRef": {"name": "bench-dc"}, "members": members},
        "listeners": [{"name": "border", "port": port}],
        "config": {"inline": config},
    }
    kind = {"apiVersion": "timcluster.io/v1alpha1", "kind": "TimCluster"}
    return json.dumps({**kind, "metadata": {"name": name}, "spec": spec})


def until_converged(deployment: Deployment) -> float:
    """Returns the seconds until no data centre owes anything to another."""
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    started = time.monotonic()
    while time.monotonic() < started + WAIT_SECONDS_MAX:
        peers = []
        for node in deployment.nodes.values():
            with opener.open(f"{node['adminUrl'].rstrip('/')}/status", timeout=30) as response:
                peers += json.load(response)["dataCenter"]["peers"]
        if all(peer["state"] == "InSync" and peer["owed"] == 0 for peer in peers):
            return time.monotonic() - started
        time.sleep(0.1)
    sys.exit(f"timed out; the data centres report {json.dumps(peers)}")


def create_accounts(deployment: Deployment, count: int) -> Path:
    """Returns the file for `tim bench --accounts`, without which each data centre would get accounts of its own."""
    port = urlsplit(deployment.nodes[NAMES[0]]["clientUrl"]).port or 80
    for number in range(count):
        register(port, f"user{number}", "secret")
    file = deployment.directory / "accounts.json"
    file.write_text(json.dumps({"prefix": "user", "password": "secret"}))
    return file


def print_latencies(title: str, runs: list[Figures]) -> None:
    for kind in ("echo", "delivery"):
        for which in ("p50", "p99"):
            print(f"| {title}: {kind} {which}, ms | {spread([percentile(run[kind], which) for run in runs])} |")


def partitions(deployment: Deployment, links: Links, load: str, options: argparse.Namespace) -> None:
    """Both sides write to the same conversations while they are apart."""
    crossing = [link for (one, other), link in links.items() if (one in MINORITY) != (other in MINORITY)]
    runs: list[Figures] = []
    ended = time.monotonic()
    for _ in range(options.partitions):
        sleep_until(ended + PAUSE_SECONDS)
        for link in crossing:
            link.cut()
        with ThreadPoolExecutor() as pool:
            runs += pool.map(deployment.bench, (MINORITY, MAJORITY[:2]), (load, load))
        ended = time.monotonic()
        for link in crossing:
            link.heal()
        messages = sum(run["operations"] for run in runs[-2:])
        print(f"| Convergence after a partition with {messages:,} messages, s | {until_converged(deployment):.1f} |")
    print_latencies("Within each side of a partition", runs)


def distant_sites(options: argparse.Namespace, root: Path) -> None:
    ports = {name: free_port() for name in NAMES}
    links = {(one, other): Link(ports[other]) for one, other in permutations(NAMES, 2)}
    manifests = {name: manifest(name, ports[name], links) for name in NAMES}
    load = f"--pairs {options.pairs} --rate {options.rate} --duration {options.duration}"
    print("\n| Workload | Result |\n|---|---|")
    with tempfile.TemporaryDirectory(dir=root) as directory:
        deployment = Deployment(options.tim, Path(directory), manifests)
        try:
            deployment.up()
            load += f" --accounts {create_accounts(deployment, 2 * options.pairs)}"
            for link in links.values():
                link.delay(options.round_trip_millis / 2e3)
            # The nodes sample their links and backlogs.
            time.sleep(1)
            until_converged(deployment)
            runs = []
            for _ in range(options.runs):
                runs.append(deployment.bench((NAMES[1], NAMES[-1]), load))
                until_converged(deployment)
            print_latencies("Between two of five data centres", runs)
            partitions(deployment, links, load, options)
        finally:
            deployment.tim("down --all")
