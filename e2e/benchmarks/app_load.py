"""Runs `tim bench app` against a node or a cluster, and samples the server during the measurement only."""

import argparse
import json
import os
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext
from dataclasses import dataclass, field
from pathlib import Path

from .databases import Postgres
from .deployment import Deployment
from .messenger import serving
from .node import Site, site_in
from .statements import Statement, StatementCounter, counting_statements
from .support import Figures
from .usage import cpu_seconds

RUN_SECONDS_MAX = 3_600
# For this long after its start or a view change, a node answers every sync from the database.
STARTUP_SECONDS = 45
# With offline notices, the logouts after one run would notify all friends during the next.
# An overloaded node would otherwise resend a message whose confirmation it has yet to read, which fails the run.
CONFIG = "sessions.confirm_timeout_millis = 60000\nsessions.offline_notices = false\nsearch.requests_per_minute = 0\n"


@dataclass(frozen=True)
class Run:
    figures: Figures
    # By process: node, generator and, on PostgreSQL, database.
    cpu_seconds: dict[str, float]
    statements: list[Statement]

    def per_message(self, amount: float) -> float:
        return amount / max(1, int(self.figures["operations"]))

    def cpu_milliseconds(self, *processes: str) -> float:
        return self.per_message(1e3 * sum(self.cpu_seconds.get(process, 0) for process in processes))

    def request(self, kind: str) -> Figures:
        return next(each for each in self.figures["app"]["requests"] if each["kind"] == kind)

    def errors(self) -> int:
        """Counts the refused messages and the failed requests."""
        return int(self.figures["checks"]["refused"] + sum(each["errors"] for each in self.figures["app"]["requests"]))


def sleep_until(moment: float) -> None:
    time.sleep(max(0, moment - time.monotonic()))


@dataclass(frozen=True)
class Server:
    """Running nodes with their databases."""

    options: argparse.Namespace
    directory: Path
    addresses: list[str]
    pids: dict[str, list[int]]
    databases: list[Postgres]
    # Only a single node has these two.
    site: Site | None = None
    counter: StatementCounter | None = None
    limited: Callable[[], AbstractContextManager[None]] = nullcontext
    started: float = field(default_factory=time.monotonic)

    def prepare(self) -> None:
        """Creates the missing accounts, friendships and rooms, and fills the nodes' caches."""
        # PostgreSQL keeps the plans that it makes for an empty table, so there must be read positions before it is analysed.
        self.generate("--clients predicting --rate 100 --duration 1s", lambda: None)
        for database in self.databases:
            # Otherwise autovacuum and the checkpointer would do this during a measurement.
            database.sql("VACUUM ANALYZE")
            database.sql("CHECKPOINT")
        os.sync()
        sleep_until(self.started + STARTUP_SECONDS)

    def measure(self, clients: str, rate: int, more: str = "", on_start: Callable[[], None] = lambda: None) -> Run:
        arguments = f"--clients {clients} --rate {rate} --duration {self.options.duration} --no-probes {more}"
        return self.generate(arguments, on_start)

    def generate(self, arguments: str, on_start: Callable[[], None]) -> Run:
        """Exits if a check of `tim bench` fails."""
        sessions = self.options.sessions * len(self.addresses)
        command = [str(self.options.tim), *f"bench app --sessions {sessions} {arguments} -o json".split()]
        command += [f"--url=ws://{address}/tim" for address in self.addresses]
        env = os.environ | {"XDG_DATA_HOME": str(self.directory)}
        with (
            tempfile.TemporaryFile("w+") as output,
            subprocess.Popen(command, stdout=output, stderr=subprocess.PIPE, text=True, env=env) as process,
        ):
            timer = threading.Timer(RUN_SECONDS_MAX, process.kill)
            timer.start()
            try:
                log, seconds, statements = self.follow(process, on_start)
                process.wait()
            finally:
                timer.cancel()
                process.kill()
            output.seek(0)
            if process.returncode != 0 or not seconds:
                sys.exit(f"{' '.join(command)} failed:\n{output.read()}{log[-2000:]}")
            return Run(json.load(output)["figures"], seconds, statements)

    def follow(
        self, process: subprocess.Popen[str], on_start: Callable[[], None]
    ) -> tuple[str, dict[str, float], list[Statement]]:
        """Reads the generator's log, and returns it with the CPU times and statements between its two markers."""
        assert process.stderr
        pids = self.pids | {"generator": [process.pid]}
        log = ""
        before: dict[str, float] = {}
        seconds: dict[str, float] = {}
        statements: list[Statement] = []
        with ExitStack() as limits:
            for line in process.stderr:
                log += line
                if line == "measurement started\n":
                    if self.counter:
                        self.counter.reset()
                    limits.enter_context(self.limited())
                    before = {name: sum(map(cpu_seconds, each)) for name, each in pids.items()}
                    on_start()
                elif line == "measurement ended\n":
                    seconds = {name: sum(map(cpu_seconds, each)) - before[name] for name, each in pids.items()}
                    statements = self.counter.read() if self.counter else []
                    limits.close()
        return log, seconds, statements


@contextmanager
def single_node(options: argparse.Namespace, directory: Path, node: Path) -> Iterator[Server]:
    with ExitStack() as stack:
        site = stack.enter_context(site_in(options, directory, options.database, CONFIG))
        databases = [site.database] if isinstance(site.database, Postgres) else []
        counter = stack.enter_context(counting_statements(databases[0])) if databases else None
        pids = {"node": [stack.enter_context(serving(site, node))], "database": [each.pid for each in databases]}
        yield Server(options, directory, [f"127.0.0.1:{site.ports['client']}"], pids, databases, site, counter)


def limited_cluster(options: argparse.Namespace, cluster: Deployment) -> Server:
    pids = {"node": [each.pid for each in cluster.nodes], "database": [each.pid for each in cluster.databases]}
    addresses = [each["client"] for each in cluster.addresses]
    return Server(options, cluster.directory, addresses, pids, cluster.databases, limited=cluster.limited)
