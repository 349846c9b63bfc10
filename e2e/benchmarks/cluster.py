"""A one-node `tim up` cluster with two databases, driven through the CLI."""

import argparse
import json
import sys
import tempfile
import time
import urllib.request
from collections.abc import Callable, Iterator
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from .databases import DATABASES, Database
from .support import Figures, free_port, run

NAME = "bench"
WAIT_SECONDS_MAX = 900

MANIFEST = """
apiVersion: timcluster.io/v1alpha1
kind: TimCluster
metadata: {name: bench}
spec:
  replicas: 1
  databases: [{name: d0, dsnSecretRef: {name: d0}}, {name: d1, dsnSecretRef: {name: d1}}]
  partitioning: {layout: [{from: 0, database: d0}]}
  config:
    inline:
      accounts: {passwords: {memory_kib: 64, iterations: 1}}
      limits: {session_requests_per_second: 0, account_requests_per_second: 0}
"""


class Cluster:
    """All slots start in d0, the source. d1 is empty."""

    def __init__(self, program: Path, directory: Path, source: Database, target: Database) -> None:
        self.program, self.directory, self.source, self.target = program, directory, source, target
        self.node: Figures = {}
        self.started = False
        secrets = [
            {"apiVersion": "v1", "kind": "Secret", "metadata": {"name": name}, "stringData": {"dsn": database.dsn}}
            for name, database in (("d0", source), ("d1", target))
        ]
        (directory / "bench.yaml").write_text("\n---\n".join([MANIFEST, *map(json.dumps, secrets)]))

    def tim(self, arguments: str) -> str:
        return run(self.program, "--dir", self.directory, *arguments.split())

    def up(self) -> None:
        manifest = self.directory / "bench.yaml"
        run(self.program, "--dir", self.directory, "up", manifest, "--detach", "--port", free_port())
        self.started = True
        self.node = json.loads(self.tim("status --wait-for healthy --timeout 5m -o json"))["nodes"][0]
        self.until(lambda status: status["featureLevel"]["active"] == status["featureLevel"]["supported"])

    def down(self) -> None:
        if self.started:
            self.started = False
            self.tim("down")

    def bench(self, arguments: str) -> Figures:
        """Exits if a message is lost, duplicated, reordered or refused."""
        figures: Figures = json.loads(self.tim(f"bench {arguments} -o json"))["figures"]
        if figures["checks"]["refused"]:
            sys.exit(f"the node refused messages: {figures['checks']}")
        return figures

    def status(self) -> Figures:
        """Reads the node's /status, which is more recent than the TimRepartition's."""
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"{self.node['adminUrl'].rstrip('/')}/status", timeout=30) as response:
            status: Figures = json.load(response)
            return status

    def until(self, wanted: Callable[[Figures], bool]) -> Figures:
        deadline = time.monotonic() + WAIT_SECONDS_MAX
        while not wanted(status := self.status()):
            if time.monotonic() > deadline:
                sys.exit(f"timed out; the node's status is {json.dumps(status)}")
            time.sleep(0.05)
        return status


@contextmanager
def fresh_cluster(options: argparse.Namespace, root: Path, engine: str) -> Iterator[Cluster]:
    with ExitStack() as stack:
        directories = [Path(stack.enter_context(tempfile.TemporaryDirectory(dir=root))) for _ in range(2)]
        for directory in directories:
            directory.chmod(0o711)
        source, target = (stack.enter_context(closing(DATABASES[engine](each))) for each in directories)
        cluster = Cluster(options.tim, directories[0], source, target)
        stack.callback(cluster.down)
        cluster.up()
        yield cluster
