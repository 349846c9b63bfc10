"""Measures how a busy cluster registers its sessions again after it has been scaled out."""

import argparse
import http.client
import itertools
import math
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from pathlib import Path

from . import usage
from .deployment import NAME, Node, in_parallel
from .idle import (
    HEARTBEAT_SECONDS,
    PRESENCE_ITEMS,
    READS,
    UNREGISTERED,
    connect,
    has_all_entries,
    loaded,
    log,
    shape,
    total,
)
from .idle_load import LOGIN_TIMEOUT_SECONDS, Load, log_in
from .results import Results, Values
from .servers import Server, builds, one_cluster, require_success
from .support import sleep_until

POLL_SECONDS = 1
SCRAPE_TIMEOUT_SECONDS = 5
SERVING = 'tim_member_count{tim_member_state="serving"}'
# An account logs in again only after this long, when its earlier session cannot count against it any more.
ACCOUNT_REUSE_SECONDS = 60
LOGIN_SOURCE = "127.2.0.1"
CALIBRATION_STEPS_MAX = 5
BUSY_TOLERANCE_PERCENT = 3
PING_SECONDS_MIN, PING_SECONDS_MAX = 0.1, 120


def calibrate(server: Server, load: Load) -> float:
    """Adjusts the ping interval to `--busy-percent`, if that is set. Returns how busy the machine is."""
    target = server.options.busy_percent
    for step in itertools.count(1):
        before, started = usage.machine_busy_seconds(), time.monotonic()
        time.sleep(HEARTBEAT_SECONDS)
        busy = 100 * (usage.machine_busy_seconds() - before) / (time.monotonic() - started)
        log(server, f"the machine is {busy:.0f}% busy with a ping every {load.ping_seconds:.1f} s")
        if not target or abs(busy - target) <= BUSY_TOLERANCE_PERCENT or step == CALIBRATION_STEPS_MAX:
            break
        # More than in proportion, because a part of the load is fixed, and pings get cheaper in batches.
        load.ping_seconds = min(max(load.ping_seconds * (busy / target) ** 1.5, PING_SECONDS_MIN), PING_SECONDS_MAX)
        load.totals()
    return busy


@contextmanager
def logging_in(ports: list[int], first_account: int, rate: int) -> Iterator[list[Future[float]]]:
    """Logs in and out at a fixed rate, without retries. Each result is a latency in seconds. `ports` may grow."""
    attempts: list[Future[float]] = []
    stopped = threading.Event()

    def attempt(number: int, due: float) -> float:
        account = first_account + number % (rate * ACCOUNT_REUSE_SECONDS)
        with log_in(LOGIN_SOURCE, ports[number % len(ports)], account):
            return time.monotonic() - due

    def schedule() -> None:
        started = time.monotonic()
        for number in itertools.count():
            due = started + number / rate
            if stopped.wait(due - time.monotonic()):
                return
            attempts.append(pool.submit(attempt, number, due))

    with ThreadPoolExecutor(1 + rate * LOGIN_TIMEOUT_SECONDS) as pool:
        scheduler = pool.submit(schedule)
        try:
            yield attempts
        finally:
            stopped.set()
            scheduler.result()


def login_figures(server: Server, attempts: list[Future[float]]) -> dict[str, float]:
    errors = Counter(str(error) for each in attempts if (error := each.exception()))
    if errors:
        server.fail(f"{errors.total()} of {len(attempts)} logins failed: {errors.most_common(3)}")
    millis = sorted(1e3 * each.result() for each in attempts if not each.exception()) or [math.nan]
    return {
        "Logins": len(attempts),
        "Failed logins": errors.total(),
        "Login p50, ms": millis[len(millis) // 2],
        "Login p99, ms": millis[math.ceil(0.99 * len(millis)) - 1],
        "Slowest login, ms": millis[-1],
    }


@dataclass
class Observer:
    """Polls the metrics of all nodes, including those that are starting."""

    server: Server
    sessions: int
    # The client ports of the nodes that have been ready.
    ports: list[int]
    # The first and the latest metrics of each process. A new one starts from zero.
    first: dict[Node, dict[str, float]]
    latest: dict[Node, dict[str, float]] = field(default_factory=dict)

    def scrape(self, node: Node) -> dict[str, float]:
        """Returns nothing if the node does not respond in time."""
        with suppress(SystemExit, http.client.HTTPException):
            series = self.latest[node] = node.series(SCRAPE_TIMEOUT_SECONDS)
            if node not in self.first and node.status(SCRAPE_TIMEOUT_SECONDS)["ready"]:
                self.ports.append(node.ports["client"])
                self.first[node] = {}
            return series
        return {}

    def poll(self) -> tuple[bool, bool, str]:
        """Returns whether every view is final, whether all sessions are also registered, and a progress line."""
        options, sums = self.server.options, Counter[str]()
        scraped = in_parallel(self.scrape, self.server.host.started_nodes())
        for series in scraped:
            sums.update(series)
        agreeing, unregistered = sum(each.get(SERVING) == options.to for each in scraped), total(sums, UNREGISTERED)
        # The logins of the last second may still be registering.
        is_registered = unregistered <= options.login_rate and has_all_entries(sums, self.sessions)
        text = (
            f"{sum(map(bool, scraped))} nodes respond, {agreeing} have the final view, {unregistered:.0f} unregistered, "
            f"{total(sums, 'tim_presence_entry_count'):.0f} entries, {total(sums, 'tim_control_leader_ratio'):.0f} leader(s)"
        )
        return agreeing == options.to, agreeing == options.to and is_registered, text

    def gain(self, name: str) -> float:
        def value(series: dict[str, float]) -> float:
            return series.get(name) or total(series, name)

        return sum(value(series) - value(self.first.get(node, {})) for node, series in self.latest.items())

    def elections(self) -> float:
        before, after = (max(total(each, "tim_control_term_ratio") for each in side.values()) for side in (self.first, self.latest))
        return after - before


def await_registration(observer: Observer, started: float) -> dict[str, float]:
    """Returns the times since which the views and the registrations have been complete for `--seconds`."""
    server, options = observer.server, observer.server.options
    viewed = registered = math.inf
    previous = ""
    while True:
        began = time.monotonic()
        has_view, is_registered, text = observer.poll()
        elapsed = time.monotonic() - started
        viewed = min(viewed, elapsed) if has_view else math.inf
        registered = min(registered, elapsed) if is_registered else math.inf
        if text != previous:
            log(server, f"after {elapsed:.0f} s, {text}")
        previous = text
        if not is_registered and elapsed > options.timeout:
            server.fail(f"not registered after {options.timeout} s: {text}")
            break
        if elapsed - registered >= options.seconds:
            break
        sleep_until(began + POLL_SECONDS)
    return {"Final view after, s": viewed, "All registered after, s": registered}


def measure(server: Server, load: Load) -> Values:
    options, nodes = server.options, server.host.started_nodes()
    before = {"Machine busy before, %": calibrate(server, load), "Ping interval, s": load.ping_seconds}
    first = dict(zip(nodes, in_parallel(Node.series, nodes), strict=True))
    observer = Observer(server, load.sessions, [node.ports["client"] for node in nodes], first)
    late, started = load.totals()["late"], time.monotonic()
    with logging_in(observer.ports, load.sessions, options.login_rate) as attempts:
        server.host.tim(f"scale {NAME} --replicas {options.to}")
        durations = await_registration(observer, started)
        node_seconds = options.to * (time.monotonic() - started)
    if (restarts := len(observer.latest) - options.to) > 0:
        server.fail(f"{restarts} node(s) restarted")
    costs = {
        "Presence messages/s per node": observer.gain(PRESENCE_ITEMS) / node_seconds,
        "Database reads/s per node": observer.gain(READS) / node_seconds,
        "Late pings": load.totals()["late"] - late,
    }
    return before | durations | {"Elections": observer.elections()} | login_figures(server, attempts) | costs


def scale_out(options: argparse.Namespace, root: Path) -> None:
    """Starts a new cluster for each run."""
    if options.to <= options.nodes:
        sys.exit("Set --to above --nodes.")
    results, servers = Results(), []
    for _, (build, node) in itertools.product(range(options.runs), builds(options)):
        with one_cluster(options, root, build, node, shape(options)) as server, server.case():
            servers.append(server)
            with loaded(server, options.sessions, options.login_rate * ACCOUNT_REUSE_SECONDS) as load:
                connect(server, load, options.sessions)
                results.add(f"{build}, {options.nodes} to {options.to} nodes", measure(server, load))
    results.report()
    require_success(servers)
