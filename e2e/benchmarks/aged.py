"""Runs each job on a year of history, alone and beside app traffic, and compares it with PostgreSQL's own tools."""

import argparse
import math
import statistics
import sys
import time
from collections.abc import Callable
from concurrent.futures import Future, ThreadPoolExecutor
from contextlib import AbstractContextManager
from dataclasses import dataclass
from itertools import compress
from pathlib import Path

from . import aged_jobs as jobs
from .aged_jobs import Work
from .aged_site import AgedSite, aged_site, cached_history
from .app import highest_rates
from .app_load import RAMP_WARM_UP, Step, run_app
from .flushes import flushing
from .results import Rows, Values, repeat
from .servers import Server, require_success

PHASES_MAX = 30
# The app's traffic is planned for these multiples of a job's time alone, or of its last time beside the app.
SLOWDOWN, MARGIN = 2, 1.1
SECONDS_BESIDE, P99 = "Seconds beside the app", "Delivery p99, ms"


@dataclass(frozen=True)
class Job:
    prepared: Callable[[AgedSite], AbstractContextManager[Work]]
    # The job or tool whose time it is compared with.
    baseline: str = ""


TOOLS = {"pg_dump": Job(jobs.pg_dump), "pg_restore": Job(jobs.pg_restore), "COPY": Job(jobs.copy)}
# They run in this order on one copy of the history. Those that change it most come last.
JOBS = {
    "backup": Job(jobs.backup, "pg_dump"),
    "restore": Job(jobs.restore, "pg_restore"),
    "incremental": Job(jobs.incremental, "backup"),
    "deletion": Job(jobs.deletion),
    "split": Job(jobs.split, "COPY"),
    "rotation": Job(jobs.rotation),
    "retention": Job(jobs.retention),
}
# A restore's cluster has no clients yet.
JOBS_BESIDE = [name for name in JOBS if name != "restore"]


def timed(name: str, work: Work) -> float:
    """Returns the seconds, and logs the job's remark."""
    started = time.monotonic()
    if remark := work():
        print(f"{name}: {remark}", file=sys.stderr)
    return time.monotonic() - started


def alone(site: AgedSite, expected_seconds: dict[str, float]) -> Rows:
    seconds: dict[str, float] = {}
    names = site.options.alone
    with_baselines = [each for name, job in JOBS.items() if name in names for each in (job.baseline, name) if each]
    for name in dict.fromkeys(with_baselines):
        job = (TOOLS | JOBS)[name]
        with site.server.case(), job.prepared(site) as work:
            site.evict()
            seconds[name] = timed(name, work)
            expected_seconds[name] = SLOWDOWN * seconds[name]
            title = f"{name}, against {job.baseline}" if job.baseline else name
            yield title, {"Seconds alone": seconds[name], "Ratio": seconds[name] / seconds.get(job.baseline, math.nan)}


def beside(site: AgedSite, name: str, work: Work, expected_seconds: float, usual_p99: float) -> Values:
    """Repeats runs of the app until the job ends. The clients reconnect between two runs."""
    options, started = site.options, list[Future[float]]()
    is_running: list[bool] = []
    with ThreadPoolExecutor(1) as pool, flushing(site.directory) as flushes:

        def begin_phase() -> None:
            flushes.begin_phase()
            is_running.append(not started or not started[0].done())
            if not started:
                started.append(pool.submit(timed, name, work))

        step = Step(name, options.rate, f"{options.seconds}s", begin_phase)
        count, phases, runs = math.ceil(expected_seconds / options.seconds), [], 0
        while not started or not started[0].done():
            phases += run_app(site.server, "--clients app", [step] * min(PHASES_MAX, count))
            # Between two runs the job has the database to itself, so there should be few of them.
            count, runs = math.ceil(len(phases) / 2), runs + 1
    during = list(compress(phases, is_running))
    p99 = [phase.p99() for phase in during]
    if failed := sum(phase.figures["refused"] + phase.requests("errors") for phase in during):
        site.server.fail(f"{failed} requests failed beside the {name}")
    return {
        SECONDS_BESIDE: started[0].result(),
        P99: statistics.median(p99),
        "Against no job": statistics.median(p99) / usual_p99,
        "Slowest phase's p99, ms": max(p99),
        "Flush p99, ms": statistics.median(compress(flushes.p99(), is_running)),
        "Reconnections": runs - 1,
    }


def written_bytes(site: AgedSite) -> list[int]:
    """Returns the size of the first database and the position in its WAL."""
    text = "SELECT pg_database_size(current_database()), pg_current_wal_lsn() - '0/0'"
    return [int(cell) for cell in site.databases[0].sql(text).split("|")]


def all_beside(site: AgedSite, expected_seconds: dict[str, float]) -> Rows:
    options = site.options
    site.evict()
    sizes: list[int] = []
    step = Step("No job", options.rate, f"{options.seconds}s", lambda: sizes.extend(written_bytes(site)))
    _, usual = run_app(site.server, "--clients app", [Step("Warm-up", options.rate, RAMP_WARM_UP), step])
    disk, wal = (usual.per_message(after - before) for before, after in zip(sizes, written_bytes(site), strict=True))
    yield step.title, {P99: usual.p99(), "Disk per message, bytes": disk, "WAL per message, bytes": wal}
    for name in (name for name in JOBS if name in options.beside):
        with site.server.case(), JOBS[name].prepared(site) as work:
            values = beside(site, name, work, expected_seconds.get(name, options.seconds), usual.p99())
            expected_seconds[name] = MARGIN * values[SECONDS_BESIDE]
            yield name, values


def aged(options: argparse.Namespace, root: Path) -> None:
    cache, servers = cached_history(options, root), list[Server]()
    # How long each job is likely to take beside the app.
    expected_seconds: dict[str, float] = {}
    print(f"{options.messages:,} messages take {int((cache / 'bytes').read_text()) >> 20:,} MiB.")

    def on_a_copy(measure: Callable[[AgedSite, dict[str, float]], Rows]) -> Rows:
        with aged_site(options, root, cache) as site:
            print(f"Each server has {site.memory_bytes >> 20:,} MiB.", file=sys.stderr)
            servers.append(site.server)
            yield from measure(site, expected_seconds)

    if options.alone:
        repeat(options.runs, lambda: on_a_copy(alone))
    if options.beside:
        repeat(options.runs, lambda: on_a_copy(all_beside))
    for title in ("Aged", "Empty") if options.highest_rate else ():
        with aged_site(options, root, cache, is_empty=title == "Empty") as site:
            site.server.name = title
            servers.append(site.server)
            site.evict()
            highest_rates(options, [site.server])
    require_success(servers)
