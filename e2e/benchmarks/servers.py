"""Starts a node or a cluster of each build, and reports the cases that fail."""

import argparse
import os
import sys
import time
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path

from .cluster import NAME
from .databases import Postgres
from .deployment import Deployment, Node, Shape, deployed, install
from .growth import row
from .messenger import serving
from .node import Site, site_in
from .seed import Accounts, import_records
from .statements import StatementCounter, counting_statements
from .support import Figures, sleep_until
from .usage import cpu_seconds

CURRENT, BASELINE = "Current", "Baseline"
# Below this feature level, a node uses no caches for a while after its start.
JOURNAL_LEVEL = 4
STARTUP_SECONDS = 45
# An overloaded node of 0.4.0 resends a message whose confirmation it has yet to read, which fails the run.
BASELINE_CONFIRM_MILLIS = 60_000
TOKEN_FILE = f".tim/{NAME}/keys/administrator.token"
# A node is quiet if it uses less than this share of a core during one poll interval.
QUIET_SHARE = 0.1
QUIET_POLL_SECONDS = 0.3
QUIET_POLLS_MAX = 30


@dataclass
class Server:
    """Running nodes with their databases."""

    options: argparse.Namespace
    build: str
    name: str
    host: Site | Deployment
    token_file: Path
    nodes: list[Node]
    databases: list[Postgres]
    counters: list[StatementCounter]
    started: float = field(default_factory=time.monotonic)
    # The accounts whose conversations the nodes have loaded.
    probed: set[Accounts] = field(default_factory=set)
    failures: list[str] = field(default_factory=list)

    def seed(self, *stages: Iterable[Figures]) -> None:
        """Imports records, which may refer to those of earlier stages."""
        for records in stages:
            import_records(self.nodes[0], self.token_file.read_text().strip(), records)
        os.sync()

    def users(self) -> Accounts:
        return Accounts("user", self.options.sessions * len(self.nodes))

    def seed_users(self) -> None:
        self.seed(*self.users().of_app())

    def await_caches(self) -> None:
        if self.nodes[0].status()["featureLevel"]["active"] < JOURNAL_LEVEL:
            sleep_until(self.started + STARTUP_SECONDS)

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


def builds(options: argparse.Namespace) -> dict[str, Path]:
    """Returns the current build first, so that it is measured while the baseline waits for its caches."""
    return {build: node for build, node in ((CURRENT, options.node), (BASELINE, options.baseline)) if node}


def require_success(servers: list[Server]) -> None:
    if count := sum(len(server.failures) for server in servers if server.build == CURRENT):
        sys.exit(f"{count} case(s) of the current build failed; see the rows above.")


@contextmanager
def single_nodes(options: argparse.Namespace, root: Path) -> Iterator[list[Server]]:
    servers = []
    with ExitStack() as stack:
        for build, program in builds(options).items():
            config = f'search.requests_per_minute = 0\nadmin.first_token_file = "{root / TOKEN_FILE}"\n'
            if build == BASELINE:
                config += f"sessions.confirm_timeout_millis = {BASELINE_CONFIRM_MILLIS}\n"
            directory = root / f"{build.lower()}-{options.database}"
            site = stack.enter_context(site_in(options, directory, options.database, config))
            databases = [site.database] if isinstance(site.database, Postgres) else []
            counters = [stack.enter_context(counting_statements(each)) for each in databases]
            node = Node(stack.enter_context(serving(site, program)), f"http://127.0.0.1:{site.ports['admin']}")
            servers.append(Server(options, build, build, site, root / TOKEN_FILE, [node], databases, counters))
        yield servers
    require_success(servers)


@contextmanager
def local_clusters(options: argparse.Namespace, root: Path, *shapes: Shape) -> Iterator[list[Server]]:
    """Starts each build in each shape, all at once."""
    names, plans = [], []
    for build, node in builds(options).items():
        program = install(root, options.tim, node)
        config = {"sessions": {"confirm_timeout_millis": BASELINE_CONFIRM_MILLIS}} if build == BASELINE else {}
        for shape in shapes:
            names.append((build, f"{build}, {shape.nodes} node(s)"))
            plans.append((program, replace(shape, counts_statements=True, config=shape.config | config)))
    with deployed(root, plans) as clusters:
        servers = [
            Server(options, build, name, each, each.directory / TOKEN_FILE, each.nodes, each.databases, each.counters)
            for (build, name), each in zip(names, clusters, strict=True)
        ]
        yield servers
    require_success(servers)
