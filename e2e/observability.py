#!/usr/bin/env python3
"""Checks the dashboard and the guide to slow chat with a real Prometheus."""

import argparse
import json
import math
import re
import subprocess
import sys
import tempfile
import time
import urllib.parse
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from benchmarks.cgroups import Cgroup
from benchmarks.deployment import Deployment, Shape
from benchmarks.results import RUN_SECONDS, RUNS, Results, Rows, repeat
from benchmarks.support import free_port, percentile

ROOT = Path(__file__).resolve().parent.parent
GUIDE = ROOT / "docs/how-to/monitoring.md"
DASHBOARD = ROOT / "charts/tim-operator/files/monitoring/dashboard.json"
# The example lacks these features and errors. `monitoring::live` produces them.
MAY_BE_EMPTY = re.compile(r"tim_(attachment|webhook|push|border|federation|directory|input|limit_refused|message_re)")
POLLS_MAX = 120
LOAD = "app --sessions 32 --friends 7 --members 4 --rate 50"


def query(prometheus: str, expression: str) -> list[float]:
    """Returns the values that are numbers. An invalid query raises an HTTPError."""
    parameters = urllib.parse.urlencode({"query": expression})
    opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
    with opener.open(f"{prometheus}/api/v1/query?{parameters}", timeout=60) as response:
        values = [float(sample["value"][1]) for sample in json.load(response)["data"]["result"]]
    return [value for value in values if not math.isnan(value)]


def check_dashboard(prometheus: str) -> None:
    text = re.sub(r"\$(operator_)?namespace", "tim-demo", DASHBOARD.read_text())
    panels = json.loads(text.replace("$timcluster", "chat").replace("$__rate_interval", "10m"))["panels"]
    expressions = [target["expr"] for panel in panels for target in panel.get("targets", [])]
    empty = expressions
    for _ in range(POLLS_MAX):
        empty = [expression for expression in empty if not query(prometheus, expression)]
        if not (missing := [expression for expression in empty if not MAY_BE_EMPTY.search(expression)]):
            print(f"{len(expressions)} dashboard queries are valid, and {len(expressions) - len(empty)} have data")
            return
        time.sleep(1)
    sys.exit("no data for:\n" + "\n".join(missing))


@dataclass
class Case:
    cause: str
    database_delay_millis: float = 6
    connections_max: int = 16
    cpu_percent: int | None = None


CASES = [
    Case("None"),
    Case("Overloaded node", cpu_percent=12),
    Case("Slow database", database_delay_millis=50),
    Case("Exhausted pool", connections_max=2, database_delay_millis=20),
]


@contextmanager
def scraping(directory: Path, admin_url: str) -> Iterator[str]:
    job = {"job_name": "tim-node", "static_configs": [{"targets": [urllib.parse.urlparse(admin_url).netloc]}]}
    config = directory / "prometheus.yaml"
    config.write_text(json.dumps({"global": {"scrape_interval": "3s"}, "scrape_configs": [job]}))
    address = f"127.0.0.1:{free_port()}"
    options = [f"--config.file={config}", f"--storage.tsdb.path={directory}/series", f"--web.listen-address={address}"]
    with subprocess.Popen(["prometheus", "--log.level=error", *options]) as process:
        try:
            yield f"http://{address}"
        finally:
            process.kill()


def produce(tim: Path, case: Case, metrics: list[str], template: str) -> Results:
    """Measures the clients' median send latency and the mean of each metric, in milliseconds."""
    with ExitStack() as stack:
        directory = Path(stack.enter_context(tempfile.TemporaryDirectory()))
        directory.chmod(0o711)
        cgroup = stack.enter_context(closing(Cgroup()))
        config = {"storage": {"connections_max": case.connections_max}}
        shape = Shape(1, 1, database_delay_millis=case.database_delay_millis, config=config)
        cluster = stack.enter_context(closing(Deployment(directory, tim, shape)))
        cluster.start()
        prometheus = stack.enter_context(scraping(directory, cluster.nodes[0].admin_url))
        cgroup.add(cluster.nodes[0].pid)
        cgroup.limit(case.cpu_percent)
        stack.callback(cgroup.limit, None)
        expression = template.replace("[1m]", f"[{RUN_SECONDS}s]")

        def measure() -> Rows:
            figures = cluster.bench(f"{LOAD} --duration {RUN_SECONDS}s")
            means = {name: 1000 * max(query(prometheus, expression.replace("METRIC", name))) for name in metrics}
            yield case.cause, {"Median send": percentile(figures["echo"], "p50"), **means}

        return repeat(RUNS, measure)


def check_guide(tim: Path) -> None:
    """Produces each case, and follows the guide's table."""
    guide = GUIDE.read_text()
    template = re.findall(r"```promql\n(.*)", guide)[0]
    steps = re.findall(r"^\| `(tim_\w+)` \| (\d+) ms \| ([^|]+) \|", guide, re.MULTILINE)
    wrong = []
    for case in CASES:
        measured = produce(tim, case, [metric for metric, _, _ in steps], template)
        causes = (cause for metric, limit, cause in steps if measured.median(case.cause, metric) > int(limit))
        if (found := next(causes, "None")) != case.cause:
            wrong.append(f"{case.cause}: the guide leads to {found}")
    if wrong:
        sys.exit("\n".join(wrong))


if __name__ == "__main__":
    parser = argparse.ArgumentParser(description=__doc__)
    choice = parser.add_mutually_exclusive_group(required=True)
    choice.add_argument("--dashboard", metavar="URL", help="query the Prometheus of tim up --kubernetes --observability")
    choice.add_argument("--slow-chat", metavar="TIM", type=Path, help="needs root, an idle machine and a debug build")
    arguments = parser.parse_args()
    if arguments.dashboard:
        check_dashboard(arguments.dashboard)
    else:
        check_guide(arguments.slow_chat.resolve())
