"""Runs `tim bench app` against one node, and samples the server during the measurement only."""

import argparse
import json
import os
import subprocess
import sys
import tempfile
import threading
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path

from .databases import Postgres
from .node import Site, fresh_site
from .statements import Statement, StatementCounter, counting_statements
from .support import Figures
from .usage import cpu_seconds

RUN_SECONDS_MAX = 3_600
# Otherwise the logouts after one run would notify all friends during the next.
CONFIG = "sessions.offline_notices = false\n"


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


@dataclass(frozen=True)
class Server:
    """A running node with its database."""

    site: Site
    pids: dict[str, int]
    counter: StatementCounter | None

    def measure(self, clients: str, rate: int, duration: str) -> Run:
        """Exits if a check of `tim bench` fails."""
        options = self.site.options
        arguments = f"--sessions {options.sessions} --clients {clients} --rate {rate} --duration {duration} -o json"
        url = f"ws://127.0.0.1:{self.site.ports['client']}/tim"
        command = [str(options.tim), "bench", "app", "--url", url, *arguments.split()]
        env = os.environ | {"XDG_DATA_HOME": str(self.site.directory)}
        with (
            tempfile.TemporaryFile("w+") as output,
            subprocess.Popen(command, stdout=output, stderr=subprocess.PIPE, text=True, env=env) as process,
        ):
            timer = threading.Timer(RUN_SECONDS_MAX, process.kill)
            timer.start()
            try:
                log, seconds, statements = self.follow(process)
                process.wait()
            finally:
                timer.cancel()
                process.kill()
            output.seek(0)
            if process.returncode != 0 or not seconds:
                sys.exit(f"{' '.join(command)} failed:\n{output.read()}{log[-2000:]}")
            return Run(json.load(output)["figures"], seconds, statements)

    def follow(self, process: subprocess.Popen[str]) -> tuple[str, dict[str, float], list[Statement]]:
        """Reads the generator's log, and returns it with the CPU times and statements between its two markers."""
        assert process.stderr
        pids = self.pids | {"generator": process.pid}
        log = ""
        before: dict[str, float] = {}
        seconds: dict[str, float] = {}
        statements: list[Statement] = []
        for line in process.stderr:
            log += line
            if line == "measurement started\n":
                if self.counter:
                    self.counter.reset()
                before = {name: cpu_seconds(pid) for name, pid in pids.items()}
            elif line == "measurement ended\n":
                seconds = {name: cpu_seconds(pid) - before[name] for name, pid in pids.items()}
                statements = self.counter.read() if self.counter else []
        return log, seconds, statements


@contextmanager
def prepared_server(options: argparse.Namespace, root: Path, node: Path) -> Iterator[Server]:
    """Starts a node on a new database, and creates the accounts, friendships and rooms."""
    with ExitStack() as stack:
        site = stack.enter_context(fresh_site(options, root, options.database, CONFIG))
        database, counter, pids = site.database, None, {}
        if isinstance(database, Postgres):
            counter = stack.enter_context(counting_statements(database))
            pids["database"] = database.pid
        pids["node"] = stack.enter_context(site.running(node))
        server = Server(site, pids, counter)
        server.measure("bare", 1, "1ms")
        if isinstance(database, Postgres):
            # Otherwise autovacuum and the checkpointer would do this during a measurement.
            database.sql("VACUUM ANALYZE")
            database.sql("CHECKPOINT")
        os.sync()
        yield server
