"""Starts the clusters of all benchmarks with `tim up`, and their PostgreSQL servers, CPU limits and delays."""

import json
import os
import shutil
import signal
import sys
import tempfile
import time
import urllib.request
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass, field, replace
from functools import cached_property
from pathlib import Path
from typing import TypeVar

from .cgroups import Cgroup
from .databases import MariaDb, Postgres
from .delay import Delay
from .statements import StatementCounter, counting_statements
from .support import Figures, free_port, run
from .usage import children

NAME = "bench"
NODE_PERCENT = 20
DATABASE_PERCENT = 14
SLOTS = 2**20
SETTLE_SECONDS_MAX = 300
RESPONSE_SECONDS_MAX = 60
THREADS_MAX = 64
OPENER = urllib.request.build_opener(urllib.request.ProxyHandler({}))

Item = TypeVar("Item")
Result = TypeVar("Result")


def in_parallel(function: Callable[[Item], Result], items: Iterable[Item]) -> list[Result]:
    """Waits for all calls, even if one fails."""
    with ThreadPoolExecutor(THREADS_MAX) as pool:
        futures = [pool.submit(function, item) for item in items]
    return [future.result() for future in futures]


@dataclass(frozen=True)
class Shape:
    nodes: int
    # PostgreSQL servers with equal shares of the slots. With none, the node uses SQLite or MariaDB.
    databases: int
    uses_mariadb: bool = False
    has_limits: bool = False
    # Puts all databases on one server.
    shares_server: bool = False
    empty_databases: int = 0
    counts_statements: bool = False
    database_delay_millis: float = 0
    # Further sections of the nodes' configuration.
    config: Figures = field(default_factory=dict)
    # The name of each cluster, and further fields of its spec.
    clusters: dict[str, Figures] = field(default_factory=lambda: {NAME: {}})


@dataclass(frozen=True)
class Node:
    pid: int
    admin_url: str

    def get(self, path: str, timeout: float = RESPONSE_SECONDS_MAX) -> str:
        try:
            with OPENER.open(f"{self.admin_url.rstrip('/')}/{path}", timeout=timeout) as response:
                return str(response.read().decode())
        except OSError as error:
            sys.exit(f"the node at {self.admin_url} did not return /{path}: {error}")

    def status(self, timeout: float = RESPONSE_SECONDS_MAX) -> Figures:
        status: Figures = json.loads(self.get("status", timeout))
        return status

    @cached_property
    def ports(self) -> dict[str, int]:
        addresses = self.status()["addresses"]
        return {name: int(addresses[name].rpartition(":")[2]) for name in ("client", "peer")}

    @property
    def client_url(self) -> str:
        return f"ws://127.0.0.1:{self.ports['client']}/tim"

    def series(self, timeout: float = RESPONSE_SECONDS_MAX) -> dict[str, float]:
        lines = (line.rpartition(" ") for line in self.get("metrics", timeout).splitlines() if line.startswith("tim_"))
        return {series: float(value) for series, _, value in lines}

    def metrics(self) -> dict[str, float]:
        """Returns each metric summed over its labels."""
        sums: dict[str, float] = {}
        for series, value in self.series().items():
            name = series.partition("{")[0]
            sums[name] = sums.get(name, 0) + value
        return sums


def install(root: Path, tim: Path, node: Path) -> Path:
    """Returns a copy of the CLI that starts this node binary: `tim up` runs the tim-node beside it."""
    directory = Path(tempfile.mkdtemp(dir=root))
    (directory / "tim-node").symlink_to(node)
    try:
        os.link(tim, directory / "tim")
    except OSError:
        shutil.copy(tim, directory / "tim")
    return directory / "tim"


def manifest(shape: Shape, dsns: list[str]) -> str:
    names = [f"d{number}" for number in range(len(dsns))]
    count = 1 if shape.uses_mariadb else shape.databases
    layout = [{"from": SLOTS * n // count, "database": names[n]} for n in range(count)]
    config: Figures = {
        # The workloads register their users from one address, fill rooms without consent and exceed daily budgets.
        "security": {"profile": "compatible"},
        "accounts": {"passwords": {"memory_kib": 64, "iterations": 1}},
        "limits": {"session_requests_per_second": 0, "account_requests_per_second": 0},
        # Baselines and cached histories stay rows. Only the benchmark `packed` turns this on.
        "storage": {"pack_after_days": 0},
    }
    for section, keys in shape.config.items():
        config[section] = config.get(section, {}) | keys
    # Each benchmark decides which nodes its clients use.
    spec: Figures = {"replicas": shape.nodes, "rebalance": {"enabled": False}, "config": {"inline": config}}
    if dsns:
        spec["databases"] = [{"name": name, "dsnSecretRef": {"name": name}} for name in names]
        spec["partitioning"] = {"layout": layout}
    clusters = [
        {"apiVersion": "timcluster.io/v1alpha1", "kind": "TimCluster", "metadata": {"name": name}, "spec": spec | more}
        for name, more in shape.clusters.items()
    ]
    secrets = [
        {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": {"dsn": dsn}}
        for name, dsn in zip(names, dsns, strict=True)
    ]
    return "\n---\n".join(map(json.dumps, [*clusters, *secrets]))


class Deployment:
    def __init__(self, root: Path, program: Path, shape: Shape) -> None:
        self.program, self.shape = program, shape
        self.directory = Path(tempfile.mkdtemp(dir=root))
        self.directory.chmod(0o711)
        self.nodes: list[Node] = []
        self.databases: list[Postgres] = []
        self.mariadb: MariaDb | None = None
        self.counters: list[StatementCounter] = []
        self.limits: list[tuple[Cgroup, int]] = []
        self.processes = ExitStack()

    def tim(self, arguments: str) -> str:
        env = os.environ | {"XDG_DATA_HOME": str(self.directory)}
        return run(self.program, "--dir", self.directory, *arguments.split(), env=env)

    def bench(self, arguments: str) -> Figures:
        """Exits if a message is lost, duplicated, reordered or refused."""
        figures: Figures = json.loads(self.tim(f"bench {arguments} -o json"))["figures"]
        if figures["checks"]["refused"]:
            sys.exit(f"the cluster refused messages: {figures['checks']}")
        return figures

    def start(self) -> None:
        if self.shape.uses_mariadb:
            self.mariadb = self.processes.enter_context(closing(MariaDb(self.directory)))
        in_parallel(self.start_database, range(1 if self.shape.shares_server else self.database_count()))
        self.processes.callback(self.stop_nodes)
        self.start_nodes()

    def database_count(self) -> int:
        return self.shape.databases + self.shape.empty_databases

    def dsns(self) -> list[str]:
        if self.shape.shares_server:
            return [self.databases[0].dsn_of(number) for number in range(self.database_count())]
        return [database.dsn for database in self.database_servers()]

    def database_servers(self) -> Sequence[Postgres | MariaDb]:
        return [self.mariadb] if self.mariadb else self.databases

    def start_nodes(self) -> None:
        path = self.directory / "bench.yaml"
        path.write_text(manifest(self.shape, self.dsns()))
        run(self.program, "--dir", self.directory, "up", path, "--detach", "--port", free_port())
        self.settle()

    def stop_nodes(self) -> None:
        if any((self.directory / ".tim" / name).exists() for name in self.shape.clusters):
            self.tim("down --all")

    def restart(self, config: Figures) -> None:
        self.stop_nodes()
        self.nodes.clear()
        self.shape = replace(self.shape, config=config)
        self.start_nodes()

    def scale(self, replicas: int) -> None:
        self.tim(f"scale {NAME} --replicas {replicas} --wait --timeout 5m")

    def started_nodes(self) -> list[Node]:
        """Returns the processes that `tim up` has started, without waiting for them to respond."""
        records = (json.loads(path.read_text()) for path in self.directory.glob(f".tim/{NAME}/nodes/*/process.json"))
        running = (record for record in records if record["life"])
        return [Node(each["life"]["process"]["pid"], f"http://127.0.0.1:{each['ports']['admin']}") for each in running]

    def kill_last(self) -> None:
        """Kills the last node, which `tim up` then restarts."""
        record = self.directory / f".tim/{NAME}/nodes/{NAME}-{len(self.nodes) - 1}/process.json"
        os.kill(json.loads(record.read_text())["life"]["process"]["pid"], signal.SIGKILL)

    def start_database(self, number: int) -> None:
        directory = self.directory / f"server-{number}"
        directory.mkdir()
        directory.chmod(0o711)
        database = self.processes.enter_context(closing(Postgres(directory)))
        self.databases.append(database)
        if self.shape.shares_server:
            database.add_databases(self.database_count())
        if self.shape.counts_statements:
            self.counters.append(self.processes.enter_context(counting_statements(database)))
        if self.shape.database_delay_millis:
            relay = self.processes.enter_context(closing(Delay(database.port, self.shape.database_delay_millis)))
            database.dsn = database.dsn.replace(f":{database.port}/", f":{relay.port}/")
        self.confine(database.pid, DATABASE_PERCENT)

    def confine(self, pid: int, percent: int) -> None:
        if self.shape.has_limits:
            group = Cgroup()
            self.limits.append((group, percent))
            group.add(pid)
            for child in children(pid):
                group.add(child)

    def settle(self) -> None:
        """Finds the running nodes, and waits until they have no start-up work left."""
        running = [
            Node(found["pid"], found["adminUrl"])
            for name in self.shape.clusters
            for found in json.loads(self.tim(f"status {name} --wait-for healthy --timeout 5m -o json"))["nodes"]
        ]
        for node in running:
            if node not in self.nodes:
                self.confine(node.pid, NODE_PERCENT)
        self.nodes[:] = running
        deadline = time.monotonic() + SETTLE_SECONDS_MAX
        while pending := [work for node in self.nodes for work in self.pending_work(node)]:
            if time.monotonic() > deadline:
                sys.exit(f"the cluster did not settle within {SETTLE_SECONDS_MAX} s: {', '.join(pending)}")
            time.sleep(0.25)

    def pending_work(self, node: Node) -> list[str]:
        status, count = node.status(), len(self.nodes) // len(self.shape.clusters)
        control, level = status["control"], status["featureLevel"]
        done = {
            f"reports {status['causes']}": status["ready"] and not status["causes"],
            "misses peers": Counter(each["state"] for each in status["view"]["members"]) == {"serving": count},
            # The control group grows to an odd number of voters, at most five.
            "awaits the control group": control["leader"] and len(control["voters"]) == (min(count, 5) - 1) | 1,
            "awaits the feature level": level["active"] == level["supported"],
            "awaits a migration": not node.metrics().get("tim_migration_pending"),
            "awaits a repartition": status["repartition"] is None,
        }
        return [f"{status['node']} {work}" for work, is_done in done.items() if not is_done]

    @contextmanager
    def limited(self) -> Iterator[None]:
        try:
            for group, percent in self.limits:
                group.limit(percent)
            yield
        finally:
            for group, _ in self.limits:
                group.limit(None)

    def close(self) -> None:
        with ExitStack() as stack:
            for group, _ in self.limits:
                stack.callback(group.close)
            self.processes.close()


@contextmanager
def deployed(root: Path, plans: list[tuple[Path, Shape]]) -> Iterator[list[Deployment]]:
    """Starts a cluster for each pair of a CLI from `install` and a shape."""
    if (kind := run("stat", "--file-system", "--format=%T", root).strip()) in ("tmpfs", "ramfs"):
        sys.exit(f"{root.parent} is a {kind}, so commits would not be flushed. Set TMPDIR to a directory on a disk.")
    if not shutil.which("ss"):
        sys.exit("ss, which counts packets, is not in PATH. Install iproute2.")
    if any(shape.has_limits for _, shape in plans):
        # Reports a missing permission before anything starts.
        Cgroup().close()
    deployments = [Deployment(root, program, shape) for program, shape in plans]
    try:
        in_parallel(Deployment.start, deployments)
        os.sync()
        yield deployments
    finally:
        in_parallel(Deployment.close, deployments)
