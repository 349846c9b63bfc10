"""Starts a cluster of each build, measures them in turn, and reports the cases that fail."""

import argparse
import json
import os
import sys
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Iterable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path

from .databases import Postgres
from .deployment import NAME, OPENER, Deployment, Node, Shape, deployed, install
from .results import Results, Rows, repeat, row
from .seed import Accounts, import_records
from .statements import StatementCounter
from .support import Figures
from .usage import cpu_seconds

CURRENT, BASELINE = "Current", "Baseline"
TOKEN_FILE = f".tim/{NAME}/keys/administrator.token"
# A node is quiet if it uses less than this share of a core during one poll interval.
QUIET_SHARE = 0.1
QUIET_POLL_SECONDS = 0.3
QUIET_POLLS_MAX = 30
CALL_SECONDS_MAX = 300


@dataclass
class Server:
    """Running nodes with their databases."""

    options: argparse.Namespace
    build: str
    name: str
    host: Deployment
    token_file: Path
    nodes: list[Node]
    databases: list[Postgres]
    counters: list[StatementCounter]
    # The accounts whose conversations the nodes have loaded.
    probed: set[Accounts] = field(default_factory=set)
    failures: list[str] = field(default_factory=list)

    def seed(self, *stages: Iterable[Figures]) -> None:
        """Imports records, which may refer to those of earlier stages."""
        for records in stages:
            import_records(self.nodes[0], self.token_file.read_text().strip(), records)
        os.sync()

    def call(self, method: str, path: str, body: Figures | None = None) -> Figures:
        """Calls the admin API, and exits on an error."""
        headers = {"Authorization": f"Bearer {self.token_file.read_text().strip()}"}
        url = f"{self.nodes[0].admin_url.rstrip('/')}/api/v1{path}"
        request = urllib.request.Request(url, json.dumps(body).encode() if body else None, headers, method=method)
        try:
            with OPENER.open(request, timeout=CALL_SECONDS_MAX) as response:
                result: Figures = json.loads(response.read() or b"{}")
        except urllib.error.HTTPError as error:
            sys.exit(f"{method} {path} failed with {error.code}: {error.read().decode()}")
        except OSError as error:
            sys.exit(f"{method} {path} failed: {error}")
        return result

    def users(self) -> Accounts:
        return Accounts("user", self.options.sessions * len(self.nodes))

    def seed_users(self) -> None:
        self.seed(*self.users().of_app())

    def await_quiet(self) -> None:
        """Waits for the offline notices that follow a run."""
        for _ in range(QUIET_POLLS_MAX):
            before = cpu_seconds(self.nodes[0].pid)
            time.sleep(QUIET_POLL_SECONDS)
            if cpu_seconds(self.nodes[0].pid) - before < QUIET_SHARE * QUIET_POLL_SECONDS:
                return

    def fail(self, cause: str) -> None:
        self.failures.append(cause)
        row(self.name, f"**Failed:** {' '.join(cause.split()).replace('|', '/')}")

    @contextmanager
    def case(self) -> Iterator[None]:
        """Turns an exit with a message into a table row, so that the other cases still run."""
        try:
            yield
        except SystemExit as error:
            if not isinstance(error.code, str):
                raise
            self.fail(error.code)


def require_success(servers: list[Server]) -> None:
    if count := sum(len(server.failures) for server in servers if server.build == CURRENT):
        sys.exit(f"{count} case(s) of the current build failed; see the rows above.")


def repeat_on(servers: list[Server], measure: Callable[[Server], Rows]) -> Results:
    """The servers take turns, so that a slow phase of the machine affects them alike."""

    def measure_each() -> Rows:
        for server in servers:
            with server.case():
                for case, values in measure(server):
                    yield f"{server.name}: {case}", values

    return repeat(servers[0].options.runs, measure_each)


def single_node(options: argparse.Namespace) -> Shape:
    """Follows `--database` and `--database-delay`."""
    if options.database == "postgres":
        return Shape(1, 1, database_delay_millis=options.database_delay or 0)
    if options.database_delay:
        sys.exit("--database-delay applies only to PostgreSQL. Add --database postgres.")
    return Shape(1, 0, uses_mariadb=options.database == "mariadb")


def builds(options: argparse.Namespace) -> list[tuple[str, Path]]:
    return [(build, node) for build, node in ((CURRENT, options.node), (BASELINE, options.baseline)) if node]


def server_of(options: argparse.Namespace, build: str, host: Deployment) -> Server:
    name = f"{build}, {host.shape.nodes} node(s)"
    return Server(options, build, name, host, host.directory / TOKEN_FILE, host.nodes, host.databases, host.counters)


@contextmanager
def one_cluster(options: argparse.Namespace, root: Path, build: str, node: Path, shape: Shape) -> Iterator[Server]:
    """Starts one build, for a workload that needs the machine to itself. The caller checks its failures."""
    with deployed(root, [(install(root, options.tim, node), shape)]) as (host,):
        yield server_of(options, build, host)


@contextmanager
def local_clusters(
    options: argparse.Namespace, root: Path, *shapes: Shape, counts_statements: bool = True
) -> Iterator[list[Server]]:
    """Starts each build in each shape, all at once."""
    names, plans = [], []
    for build, node in builds(options):
        program = install(root, options.tim, node)
        names += [build] * len(shapes)
        plans += [(program, replace(shape, counts_statements=counts_statements)) for shape in shapes]
    with deployed(root, plans) as clusters:
        servers = [server_of(options, build, each) for build, each in zip(names, clusters, strict=True)]
        yield servers
    require_success(servers)
