"""Throughput, latency and backlog between two local data centres."""

import argparse
import json
import math
import os
import re
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

from .cluster import WAIT_SECONDS_MAX
from .repartition import echo, row
from .support import Figures, free_port, rate, run, spread

MANIFEST = """
apiVersion: timcluster.io/v1alpha1
kind: TimCluster
metadata: {name: NAME}
spec:
  dataCenter:
    name: NAME
    secretRef: {name: bench-dc}
    members: [{name: east, number: 1}, {name: west, number: 2}]
  config:
    inline:
      accounts: {passwords: {memory_kib: 64, iterations: 1}}
      limits: {session_requests_per_second: 0, account_requests_per_second: 0}
"""
NAMES = ("east", "west")
# `tim bench` takes a redelivered message for its own if it is less than 5 s older than the run.
PAUSE_SECONDS = 6


class Deployment:
    """One-node clusters on SQLite, from a manifest for each name."""

    def __init__(self, program: Path, directory: Path, manifests: dict[str, str]) -> None:
        self.program, self.directory, self.port = program, directory, free_port()
        self.nodes: dict[str, Figures] = {}
        self.names = list(manifests)
        (directory / "bench.yaml").write_text("\n---\n".join(manifests.values()))

    def tim(self, arguments: str) -> str:
        environment = {**os.environ, "XDG_DATA_HOME": str(self.directory)}
        return run(self.program, "--dir", self.directory, *arguments.split(), env=environment)

    def up(self) -> None:
        self.tim(f"up {self.directory / 'bench.yaml'} --detach --port {self.port}")
        for name in self.names:
            self.nodes[name] = json.loads(self.tim(f"status {name} -o json"))["nodes"][0]

    def bench(self, names: tuple[str, ...], arguments: str) -> Figures:
        """Senders use the first data centre, and receivers the last. Exits if a message is lost, duplicated or reordered."""
        urls = " ".join(f"--url {self.nodes[name]['clientUrl']}" for name in names)
        figures: Figures = json.loads(self.tim(f"bench direct {urls} {arguments} -o json"))["figures"]
        return figures

    def until_level(self) -> None:
        """Waits until east has sent everything to west."""
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        deadline = time.monotonic() + WAIT_SECONDS_MAX
        while time.monotonic() < deadline:
            with opener.open(f"{self.nodes['east']['adminUrl'].rstrip('/')}/status", timeout=30) as response:
                (peer,) = json.load(response)["dataCenter"]["peers"]
            if peer["state"] == "InSync" and peer["owed"] == 0:
                return
            time.sleep(0.1)
        sys.exit(f"timed out; east reports {json.dumps(peer)}")

    def peak_mebibytes(self, name: str) -> float:
        status = Path(f"/proc/{self.nodes[name]['pid']}/status").read_text()
        return int(re.findall(r"VmHWM:\s+(\d+) kB", status)[0]) / 1024


def across(deployment: Deployment, options: argparse.Namespace) -> None:
    for title, load, target in (
        ("32 pairs at 2,000 messages/s", "--pairs 32 --rate 2000", "2,000"),
        ("256 pairs at 2,000 messages/s", "--pairs 256 --rate 2000", "2,000"),
    ):
        runs = []
        for _ in range(options.runs):
            runs.append(deployment.bench(NAMES, f"{load} --duration {options.duration}"))
            deployment.until_level()
        row(f"East to west, {title}: acknowledged/s", spread([rate(figures) for figures in runs]), target)
        row(f"East to west, {title}: delivery p99, ms", spread([each["delivery"]["p99Milliseconds"] for each in runs]))


def acknowledgements(deployment: Deployment, options: argparse.Namespace) -> None:
    load = f"--pairs 32 --rate 500 --duration {options.duration}"
    connected, cut = [], []
    for _ in range(options.runs):
        connected.append(deployment.bench(NAMES[:1], load))
        deployment.tim("down west")
        cut.append(deployment.bench(NAMES[:1], load))
        deployment.up()
        deployment.until_level()
    result = f"{spread(echo(connected, 'p99'))} → {spread(echo(cut, 'p99'))}"
    row("Echo p99 at 500 messages/s, peer connected → down, ms", result, "within 10%")


def backlog(deployment: Deployment, messages: int) -> None:
    deployment.tim("down west")
    sent, seconds = 0, 1.0
    while sent < messages:
        time.sleep(PAUSE_SECONDS)
        figures = deployment.bench(NAMES[:1], f"--pairs 128 --window 8 --duration {math.ceil(seconds)}s")
        sent += figures["operations"]
        seconds = min(90, max(1, (messages - sent) / rate(figures)))
    built = deployment.peak_mebibytes("east")
    started = time.monotonic()
    deployment.up()
    deployment.until_level()
    seconds = time.monotonic() - started
    row(f"Backlog of {sent:,} messages: start of west until level", f"{seconds:.1f} s", "60 s per 100,000")
    memory = f"{built:.0f} → {deployment.peak_mebibytes('east'):.0f}, {deployment.peak_mebibytes('west'):.0f} MiB"
    row(f"Backlog of {sent:,} messages: peak memory of east, built → drained, and of west", memory, "flat")


def datacenters(options: argparse.Namespace, root: Path) -> None:
    print("\n| Workload | Result | Target |\n|---|---|---|")
    with tempfile.TemporaryDirectory(dir=root) as directory:
        deployment = Deployment(options.tim, Path(directory), {name: MANIFEST.replace("NAME", name) for name in NAMES})
        try:
            deployment.up()
            deployment.until_level()
            across(deployment, options)
            acknowledgements(deployment, options)
            for messages in sorted(options.messages):
                backlog(deployment, messages)
        finally:
            deployment.tim("down --all")
