"""Runs checked load against a deployment, and measures what it costs."""

import json
import os
import select
import subprocess
import sys
import tempfile
import time
from collections import Counter
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from typing import IO

from . import usage
from .deployment import Deployment
from .support import Figures, rate

RUN_SECONDS_MAX = 3_600
POLL_SECONDS = 0.03
# Logins are slow under CPU limits. The limits start this many logins early, so that the load cannot start before them.
LIMITED_LOGINS = 150

LOGINS = "tim_login_duration_seconds_count"
ACCEPTED = "tim_message_accepted_total"
COMMITS = "tim_storage_commit_batch_size_count"
COMMITTED = "tim_storage_commit_batch_size_sum"


def placement(nodes: int) -> list[int]:
    """Returns a cycle in which each node follows each node once (a de Bruijn sequence).

    `tim bench --chain` assigns its URLs to sessions in turn, and each session writes to the next. With this order,
    a pair shares a node as often as random sessions would, and all nodes have equally many sessions.
    """
    cycle = []
    for first in range(nodes):
        cycle.append(first)
        for second in range(first + 1, nodes):
            cycle += [first, second]
    return cycle


@dataclass(frozen=True)
class Generator:
    """A running `tim bench`."""

    process: subprocess.Popen[bytes]
    log: IO[str]

    def has_ended(self, wait_seconds: float) -> bool:
        """Returns True once it prints its report or exits. Its CPU time stays readable until `figures` is called."""
        assert self.process.stdout
        return bool(select.select([self.process.stdout], [], [], wait_seconds)[0])

    def figures(self) -> Figures:
        """Exits if a message was lost, duplicated, reordered, unanswered or refused."""
        output = self.process.communicate(timeout=RUN_SECONDS_MAX)[0].decode()
        if self.process.returncode != 0:
            self.log.seek(0)
            sys.exit(f"tim bench failed:\n{output}{self.log.read()[-2000:]}")
        figures: Figures = json.loads(output)["figures"]
        if figures["checks"]["refused"]:
            sys.exit(f"the cluster refused messages: {figures['checks']}")
        return figures


@contextmanager
def generating(deployment: Deployment, arguments: str) -> Iterator[Generator]:
    pairs = deployment.shape.conversations
    command = [str(deployment.program), *f"bench direct --chain --window 1 --pairs {pairs} {arguments} -o json".split()]
    for number in placement(len(deployment.nodes)):
        command += ["--url", f"ws://127.0.0.1:{deployment.nodes[number].ports['client']}/tim"]
    env = os.environ | {"XDG_DATA_HOME": str(deployment.directory)}
    with (
        tempfile.TemporaryFile("w+") as log,
        subprocess.Popen(command, stdout=subprocess.PIPE, stderr=log, env=env) as process,
    ):
        try:
            yield Generator(process, log)
        finally:
            process.kill()


def fill(deployment: Deployment) -> None:
    """Creates the accounts, friendships and conversations."""
    with generating(deployment, "--duration 1ms") as generator:
        generator.figures()


@dataclass(frozen=True)
class Sample:
    """CPU times in seconds, and the metrics of all nodes."""

    time: float
    nodes: list[float]
    databases: list[float]
    generator: float
    machine: float
    metrics: dict[str, float]

    def gain(self, earlier: "Sample", metric: str) -> float:
        return self.metrics.get(metric, 0) - earlier.metrics.get(metric, 0)


def server_cpu_seconds(deployment: Deployment) -> tuple[list[float], list[float]]:
    nodes = [usage.cpu_seconds(node.pid) for node in deployment.nodes]
    return nodes, [usage.cpu_seconds(database.pid) for database in deployment.databases]


def sample(deployment: Deployment, generator: Generator | None = None) -> Sample:
    now = time.monotonic()
    generator_seconds = usage.cpu_seconds(generator.process.pid) if generator else 0
    (nodes, databases), machine = server_cpu_seconds(deployment), usage.machine_cpu_seconds()
    metrics: Counter[str] = Counter()
    for node in deployment.nodes:
        metrics.update(node.metrics())
    return Sample(now, nodes, databases, generator_seconds, machine, dict(metrics))


def last_sample_below(deployment: Deployment, generator: Generator, base: Sample, metric: str, gain: int) -> Sample:
    """Waits until the metric has risen by `gain`, and returns the sample before that, or else the first one."""
    deadline = time.monotonic() + RUN_SECONDS_MAX
    previous = current = sample(deployment, generator)
    while current.gain(base, metric) < gain:
        if generator.has_ended(POLL_SECONDS):
            generator.figures()
            sys.exit(f"the load ended before {metric} had risen by {gain}. Use a longer --duration.")
        if time.monotonic() > deadline:
            sys.exit(f"{metric} did not rise by {gain} within {RUN_SECONDS_MAX} s. Use fewer conversations.")
        previous, current = current, sample(deployment, generator)
    return previous


def await_load(deployment: Deployment, generator: Generator, base: Sample) -> Sample:
    """Waits until the load starts, and returns the last sample before it. Each pair first sends one probe."""
    return last_sample_below(deployment, generator, base, ACCEPTED, deployment.shape.conversations)


def differences(after: list[float], before: list[float]) -> list[float]:
    return [now - earlier for now, earlier in zip(after, before, strict=True)]


@dataclass(frozen=True)
class Run:
    """The results of one run. CPU loads are in percent of one core."""

    messages_per_second: float
    p99_milliseconds: float
    node_microseconds: float
    database_microseconds: float
    messages_per_commit: float
    packets_per_message: float
    connections: float
    busiest_node_percent: float
    busiest_database_percent: float
    generator_microseconds: float
    generator_percent: float
    machine_percent: float


def measure(deployment: Deployment, arguments: str) -> Run:
    """Measures a filled deployment from the end of the logins to the last delivery, under its CPU limits."""
    peer_ports = [node.ports["peer"] for node in deployment.nodes]
    base = sample(deployment)
    with generating(deployment, f"--no-friends {arguments}") as generator:
        last_sample_below(deployment, generator, base, LOGINS, deployment.shape.conversations - LIMITED_LOGINS)
        with deployment.limited():
            start = await_load(deployment, generator, base)
            packets_before = usage.packets_sent(peer_ports)
            if not generator.has_ended(RUN_SECONDS_MAX):
                sys.exit(f"the run did not end within {RUN_SECONDS_MAX} s. Use a shorter --duration.")
            end = sample(deployment, generator)
            packets = usage.packets_sent(peer_ports)
            connections = max(usage.connections(database.port) for database in deployment.databases)
        figures = generator.figures()
    messages, seconds = end.gain(start, ACCEPTED), figures["seconds"]
    nodes, databases = differences(end.nodes, start.nodes), differences(end.databases, start.databases)
    return Run(
        messages_per_second=rate(figures),
        p99_milliseconds=figures["delivery"]["p99Milliseconds"],
        node_microseconds=1e6 * sum(nodes) / messages,
        database_microseconds=1e6 * sum(databases) / messages,
        messages_per_commit=end.gain(start, COMMITTED) / end.gain(start, COMMITS),
        packets_per_message=sum(count - packets_before.get(ends, 0) for ends, count in packets.items()) / messages,
        connections=connections,
        busiest_node_percent=100 * max(nodes) / seconds,
        busiest_database_percent=100 * max(databases) / seconds,
        generator_microseconds=1e6 * (end.generator - start.generator) / messages,
        generator_percent=100 * (end.generator - start.generator) / seconds,
        machine_percent=100 * (end.machine - start.machine) / (end.time - start.time),
    )
