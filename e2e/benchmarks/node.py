"""One node process with one database, without the operator."""

import argparse
import json
import os
import subprocess
import sys
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from pathlib import Path

from .databases import DATABASES, Database, Postgres
from .delay import Delay
from .support import ORIGINAL_LIMIT, Figures, free_port, run

# Only keys that every release knows.
CONFIG = """
node = {{name = "bench-0", cluster_id = "default.bench", data_directory = "{data}/control"}}
storage = {{databases = ["d0"], dsn_directory = "{data}/dsn"}}
membership.seeds = ["127.0.0.1:{peer}"]
listeners.peer = "127.0.0.1:{peer}"
listeners.client.address = "127.0.0.1:{client}"
listeners.admin.address = "127.0.0.1:{admin}"
trust.keyring_file = "{keys}/keys/keyring.toml"
trust.storage_key_file = "{keys}/keys/storage.key"
trust.tls_directory = "{keys}/tls/nodes"
accounts.passwords = {{memory_kib = 64, iterations = 1}}
drain.settle_seconds = 0
limits.registrations_per_address_per_minute = 0
limits.session_requests_per_second = 0
limits.account_requests_per_second = 0
"""


class Site:
    """The configuration, database and bench accounts of one node."""

    def __init__(self, options: argparse.Namespace, directory: Path, database: Database, more_config: str) -> None:
        self.options, self.directory, self.database = options, directory, database
        # A reused directory keeps its ports, because `tim bench` stores its accounts by address.
        if not (ports := directory / "ports.json").exists():
            ports.write_text(json.dumps({name: free_port() for name in ("peer", "client", "admin")}))
        self.ports: dict[str, int] = json.loads(ports.read_text())
        (directory / "dsn").mkdir(exist_ok=True)
        (directory / "dsn/d0").write_text(database.dsn)
        config = CONFIG.format(data=directory, keys=directory.parent / ".tim/bench", **self.ports)
        (directory / "node.toml").write_text(config + more_config)

    def bench(self, program: Path, arguments: str) -> Figures:
        """Starts the node, runs one workload and stops the node. Exits if a message is lost, duplicated or reordered."""
        with self.running(program) as pid:
            return self.load(pid, arguments)

    def load(self, pid: int, arguments: str) -> Figures:
        """Runs one workload against the running node."""
        words = arguments.split()
        if "--duration" not in words:
            words += ["--duration", self.options.duration]
        words += ["--url", f"ws://127.0.0.1:{self.ports['client']}/tim", "--server-pid", str(pid)]
        env = os.environ | {"XDG_DATA_HOME": str(self.directory)}
        figures: Figures = json.loads(run(self.options.tim, "bench", *words, "-o", "json", env=env))["figures"]
        return figures

    @contextmanager
    def running(self, program: Path) -> Iterator[int]:
        """Starts the node, yields its process ID once it is ready, and stops it."""
        with (self.directory / "node.log").open("w") as log:
            command = [str(program), "run", "--config", str(self.directory / "node.toml")]
            node = subprocess.Popen(ORIGINAL_LIMIT + command, stdout=log, stderr=log)
        try:
            self.await_ready(node)
            yield node.pid
        finally:
            node.terminate()
            with suppress(subprocess.TimeoutExpired):
                node.wait(30)
            node.kill()
            node.wait()

    def await_ready(self, node: subprocess.Popen[bytes]) -> None:
        deadline = time.monotonic() + 60
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        while node.poll() is None and time.monotonic() < deadline:
            try:
                opener.open(f"http://127.0.0.1:{self.ports['admin']}/readyz", timeout=5).close()
                return
            except OSError:
                time.sleep(0.05)
        sys.exit(f"the node did not become ready:\n{(self.directory / 'node.log').read_text()[-2000:]}")


@contextmanager
def site_in(options: argparse.Namespace, directory: Path, engine: str, more_config: str) -> Iterator[Site]:
    """Reuses the directory's database if it has one."""
    directory.mkdir(exist_ok=True)
    directory.chmod(0o711)
    with closing(DATABASES[engine](directory)) as database, ExitStack() as stack:
        site = Site(options, directory, database, more_config)
        if millis := getattr(options, "database_delay", None):
            if not isinstance(database, Postgres):
                sys.exit("--database-delay applies only to a server. Add --database postgres.")
            relay = stack.enter_context(closing(Delay(database.port, millis)))
            (directory / "dsn/d0").write_text(database.dsn.replace(f":{database.port}/", f":{relay.port}/"))
        yield site


@contextmanager
def fresh_site(options: argparse.Namespace, root: Path, engine: str, more_config: str = "") -> Iterator[Site]:
    with tempfile.TemporaryDirectory(dir=root) as name, site_in(options, Path(name), engine, more_config) as site:
        yield site
