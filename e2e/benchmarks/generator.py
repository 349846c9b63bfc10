"""Runs `tim bench` with imported accounts, and samples the server at the ends of its phases."""

import itertools
import json
import os
import subprocess
import sys
import tempfile
import threading
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from dataclasses import dataclass
from typing import IO

from .costs import Costs, clocks, sample
from .deployment import Node
from .seed import Accounts
from .servers import Server
from .support import Figures

RUN_SECONDS_MAX = 24 * 3_600
LOG_CHARACTERS_MAX = 400

Action = Callable[[], object]


@dataclass
class Generator:
    server: Server
    nodes: list[Node]
    process: subprocess.Popen[str]
    output: IO[str]
    log: str = ""

    def read_until(self, *markers: str) -> str:
        """Returns the marker that the log contains next, or nothing at its end."""
        assert self.process.stderr
        for line in self.process.stderr:
            self.log = (self.log + line)[-LOG_CHARACTERS_MAX:]
            if found := [marker for marker in markers if marker in line]:
                return found[0]
        return ""

    def expect(self, marker: str) -> None:
        if not self.read_until(marker):
            sys.exit(f"tim bench ended early: {self.log}")

    def follow(self, actions: Sequence[Action | None]) -> list[Costs]:
        """Returns the costs of each phase, and starts its action with it. The CPU limits apply meanwhile."""
        server, nodes, pids = self.server, self.nodes, [self.process.pid]
        self.expect("measurement started")
        with ThreadPoolExecutor(1) as sampler, ThreadPoolExecutor(1) as actor, server.host.limited():
            samples = [sampler.submit(sample, server, nodes, clocks(server, nodes, pids))]
            started = []
            for action in actions:
                if action:
                    started.append(actor.submit(action))
                if self.read_until("phase ended", "measurement ended") != "phase ended":
                    break
                samples.append(sampler.submit(sample, server, nodes, clocks(server, nodes, pids)))
        for each in started:
            each.result()
        return [after.result().since(before.result()) for before, after in itertools.pairwise(samples)]

    def figures(self) -> Figures:
        """Waits for the report, and records a failed check with the server."""
        self.read_until()
        self.process.wait()
        self.output.seek(0)
        document = json.loads(self.output.read() or "{}")
        figures: Figures = document.get("figures") or sys.exit(f"tim bench failed: {self.log}")
        if not document["passed"]:
            self.server.fail(", ".join(f"{name} {value}" for name, value in figures["checks"].items() if value))
        return figures


@contextmanager
def generating(server: Server, nodes: list[Node], accounts: Accounts, arguments: str) -> Iterator[Generator]:
    """Connects to these nodes only."""
    path = server.host.directory / f"{accounts.prefix}.json"
    path.write_text(accounts.document())
    command = [str(server.options.tim), "bench", *arguments.split(), f"--accounts={path}", "--output=json"]
    command += [f"--url={node.client_url}" for node in nodes]
    env = os.environ | {"XDG_DATA_HOME": str(server.host.directory)}
    with (
        tempfile.TemporaryFile("w+") as output,
        subprocess.Popen(command, stdout=output, stderr=subprocess.PIPE, text=True, env=env) as process,
    ):
        timer = threading.Timer(RUN_SECONDS_MAX, process.kill)
        timer.start()
        try:
            yield Generator(server, nodes, process, output)
        finally:
            timer.cancel()
            process.kill()
