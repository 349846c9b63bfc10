"""The federation targets: three local clusters, 200 directory peers and a simulated room on 200 clusters."""

import argparse
import json
import os
import queue
import re
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from .repartition import row
from .support import free_port, run, spread

REPOSITORY = Path(__file__).resolve().parents[2]
WAIT_SECONDS_MAX = 120
# Below the default rate limit of a session.
MESSAGE_INTERVAL_SECONDS = 0.02


class Chat:
    """A running `tim chat`."""

    def __init__(self, process: "subprocess.Popen[str]") -> None:
        self.process = process
        self.lines: queue.Queue[tuple[float, str]] = queue.Queue()
        threading.Thread(target=self.read, daemon=True).start()

    def read(self) -> None:
        for line in self.process.stdout or ():
            self.lines.put((time.monotonic(), line.rstrip()))

    def type(self, line: str) -> float:
        started = time.monotonic()
        print(line, file=self.process.stdin, flush=True)
        return started

    def arrival(self, text: str) -> float:
        """Returns when a line with the text was printed."""
        deadline = time.monotonic() + WAIT_SECONDS_MAX
        skipped: list[str] = []
        while True:
            try:
                arrived, line = self.lines.get(timeout=max(0, deadline - time.monotonic()))
            except queue.Empty:
                sys.exit("\n".join([f"timed out waiting for {text!r} after:", *skipped[-20:]]))
            if text in line:
                return arrived
            skipped.append(line)


class Network:
    """The clusters of examples/federation.yaml."""

    def __init__(self, program: Path, directory: Path) -> None:
        self.command, self.directory = [str(program), "--dir", str(directory)], directory
        self.environment = {**os.environ, "XDG_DATA_HOME": str(directory)}

    def tim(self, arguments: str) -> str:
        return run(*self.command, *arguments.split(), env=self.environment)

    def join(self, cluster: str, name: str, options: str = "") -> str:
        key = self.directory / f"{name}.recovery"
        return self.tim(f"network join --cluster {cluster} --as {name} --recovery-file {key} -o name {options}").strip()

    def kill(self, cluster: str) -> None:
        """Ends the node without a drain, and keeps it down."""
        os.kill(json.loads(self.tim(f"status {cluster} -o json"))["nodes"][0]["pid"], signal.SIGKILL)
        self.tim(f"down {cluster}")

    @contextmanager
    def chat(self, cluster: str, name: str, peer: str) -> Iterator[Chat]:
        command, pipe = [*self.command, "chat", "--cluster", cluster, "--as", name, peer], subprocess.PIPE
        environment, errors = self.environment, subprocess.STDOUT
        with subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=errors, text=True, env=environment) as process:
            try:
                yield Chat(process)
            finally:
                process.kill()


def session(network: Network, messages: int) -> list[float]:
    """Returns the seconds of the first contact, p99 delivery, a failover and a forced move."""
    alices, bobs = network.join("alpha", "alice", "--new"), network.join("beta", "bob", "--new")
    started = time.monotonic()
    with network.chat("beta", "bob", alices) as bob:
        with network.chat("alpha", "alice", bobs) as alice:
            alice.type("first contact")
            first = bob.arrival(": first contact") - started
            latencies = []
            for number in range(messages):
                time.sleep(MESSAGE_INTERVAL_SECONDS)
                sent = alice.type(f"message {number}.")
                latencies.append(bob.arrival(f": message {number}.") - sent)
        network.join("gamma", "alice")
        with network.chat("alpha", "alice", bobs) as alice:
            alice.arrival("Found at")
            started = time.monotonic()
            network.kill("alpha")
            alice.type("failover")
            failover = bob.arrival(": failover") - started
        network.tim("up --detach")
        network.tim(f"network leave --cluster alpha --as alice --recovery-file {network.directory / 'alice.recovery'}")
        network.kill("gamma")
        # Beta must learn of the new host, which Bob's message then reaches.
        started = time.monotonic()
        network.join("alpha", "alice", "--only")
        with network.chat("alpha", "alice", bobs) as alice:
            bob.type("followed")
            moved = alice.arrival(": followed") - started
    return [first, sorted(latencies)[(len(latencies) * 99 - 1) // 100], failover, moved]


def chat(options: argparse.Namespace, root: Path) -> None:
    runs = []
    for _ in range(options.runs):
        with tempfile.TemporaryDirectory(dir=root) as directory:
            network = Network(options.tim, Path(directory))
            try:
                network.tim(f"up {REPOSITORY / 'examples/federation.yaml'} --detach --port {free_port()}")
                runs.append(session(network, options.messages))
            finally:
                network.tim("down --all")
    first, p99, failover, moved = ([1_000 * seconds for seconds in each] for each in zip(*runs, strict=True))
    row("First contact by bare address, from starting both clients, ms", spread(first), "3,000")
    row("Later messages on loopback, terminal to terminal, p99, ms", spread(p99), "100")
    row("Host killed until a message arrives through the standby, ms", spread(failover), "10,000")
    row("Forced move until a contact's next message arrives, ms", spread(moved), "5,000")


def measured(test: str, pattern: str) -> list[tuple[str, ...]]:
    """Runs a Rust test, and returns the groups of each match in its output. A missed target is still a result."""
    command = ["cargo", "test", *test.split(), "--", "--include-ignored", "--nocapture"]
    done = subprocess.run(command, cwd=REPOSITORY, capture_output=True, text=True, check=False)
    if not (found := [match.groups() for match in re.finditer(pattern, done.stdout)]):
        sys.exit(f"{' '.join(command)} printed no result:\n{done.stdout}{done.stderr[-2000:]}")
    return found


def lookups() -> None:
    pattern = r"(.+), disjoint paths (true|false): (\d+ of \d+), (.+ %) \(target (.+ %)\)"
    for case, disjoint, count, share, target in measured("-p tim-directory --lib full_lookup_success", pattern):
        paths, target = ("with", target) if disjoint == "true" else ("without", "")
        row(f"Lookups among 200 peers, {case}, {paths} disjoint paths", f"{share} ({count})", target)


def rooms() -> None:
    pattern = r"p99_ms: (\d+), max_ms: (\d+), max_neighbours: (\d+)"
    ((p99, slowest, peers),) = measured("-p tim-simulator --test simulations room_on_200_clusters", pattern)
    title = "Room on 200 simulated clusters, 50 ms apart, 10% dropping"
    row(f"{title}: p99 / maximum, ms", f"{int(p99):,} / {int(slowest):,}", "1,000 / 120,000")
    row(f"{title}: most peers that a cluster pushes to", peers, "6")
    ((size,),) = measured("-p tim-federation --lib largest_content_header", r"bytes beside the body: (\d+)")
    row("Event with one dependency, bytes beside its body", size, "300")


def federation(options: argparse.Namespace, root: Path) -> None:
    print("\n| Workload | Result | Target |\n|---|---|---|")
    if "chat" in options.workloads:
        chat(options, root)
    if "lookups" in options.workloads:
        lookups()
    if "rooms" in options.workloads:
        rooms()
