"""Runs each job on a year of history, alone and beside app traffic, and compares it with PostgreSQL's own tools."""

import argparse
import math
import statistics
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
from .app_load import COLUMNS, Step, ramp, run_app, sustained_rate
from .flushes import flushing
from .results import header, row
from .servers import require_success
from .support import spread, times

PHASES_MAX = 30


@dataclass(frozen=True)
class Job:
    prepared: Callable[[AgedSite], AbstractContextManager[Work]]
    # The job or tool whose time it is compared with, and the highest ratio that meets the target.
    baseline: str = ""
    target: str = ""


TOOLS = {"pg_dump": Job(jobs.pg_dump), "pg_restore": Job(jobs.pg_restore), "COPY": Job(jobs.copy)}
# They run in this order on one copy of the history. Those that change it most come last.
JOBS = {
    "backup": Job(jobs.backup, "pg_dump", "2×"),
    "restore": Job(jobs.restore, "pg_restore", "2×"),
    "incremental": Job(jobs.incremental, "backup", "0.05×"),
    "deletion": Job(jobs.deletion),
    "split": Job(jobs.split, "COPY", "4×"),
    "rotation": Job(jobs.rotation),
    "retention": Job(jobs.retention),
}
# A restore's cluster has no clients yet.
JOBS_BESIDE = [name for name in JOBS if name != "restore"]


def timed(work: Work) -> tuple[float, str]:
    started = time.monotonic()
    remark = work()
    return time.monotonic() - started, remark


def alone(site: AgedSite, names: list[str]) -> dict[str, float]:
    seconds: dict[str, float] = {}
    header("Alone", "Seconds", "Ratio", "Target", "Remarks")
    with_baselines = [each for name, job in JOBS.items() if name in names for each in (job.baseline, name) if each]
    for name in dict.fromkeys(with_baselines):
        job = (TOOLS | JOBS)[name]
        with site.server.case(), job.prepared(site) as work:
            site.evict()
            seconds[name], remark = timed(work)
            ratio = f"{times(seconds[name], seconds[job.baseline])} {job.baseline}" if job.baseline in seconds else ""
            row(name, f"{seconds[name]:.1f}", ratio, job.target, remark)
    return seconds


def beside(site: AgedSite, name: str, work: Work, expected_seconds: float, usual_p99: float) -> None:
    """Repeats runs of the app until the job ends. The clients reconnect between two runs."""
    options, started = site.options, list[Future[tuple[float, str]]]()
    is_running: list[bool] = []
    with ThreadPoolExecutor(1) as pool, flushing(site.directory) as flushes:

        def begin_phase() -> None:
            flushes.begin_phase()
            is_running.append(not started or not started[0].done())
            if not started:
                started.append(pool.submit(timed, work))

        step = Step(name, options.rate, f"{options.seconds}s", begin_phase)
        count, phases = min(PHASES_MAX, math.ceil(2 * expected_seconds / options.seconds)), []
        while not started or not started[0].done():
            phases += run_app(site.server, "--clients app", [step] * count)
            # Between two runs the job has the database to itself, so there should be few of them.
            count = min(PHASES_MAX, 2 * count)
    seconds, remark = started[0].result()
    during = [phase for phase, counts in zip(phases, is_running, strict=True) if counts]
    p99 = [phase.p99() for phase in during]
    flush_p99 = list(compress(flushes.p99(), is_running))
    failed = sum(phase.figures["refused"] + phase.requests("errors") for phase in during)
    row(name, f"{seconds:.1f}", spread(p99), times(statistics.median(p99), usual_p99), spread(flush_p99), failed, remark)
    if failed:
        site.server.fail(f"requests failed beside the {name}")


def written_bytes(site: AgedSite) -> list[int]:
    """Returns the size of the first database and the position in its WAL."""
    text = "SELECT pg_database_size(current_database()), pg_current_wal_lsn() - '0/0'"
    return [int(cell) for cell in site.databases[0].sql(text).split("|")]


def all_beside(site: AgedSite, seconds_alone: dict[str, float]) -> None:
    options = site.options
    columns = ("Seconds", "Delivery p99, ms", "Ratio (target 2×)", "Flush p99, ms", "Errors", "Remarks")
    header(f"Beside {options.rate} messages/s", *columns)
    site.evict()
    sizes: list[list[int]] = []
    step = Step("No job", options.rate, f"{options.seconds}s", lambda: sizes.append(written_bytes(site)))
    # The first phase warms the caches.
    phases = run_app(site.server, "--clients app", [step] * 4)[1:]
    usual, stored = [phase.p99() for phase in phases], sum(phase.figures["stored"] for phase in phases)
    disk, wal = ((after - before) / stored for before, after in zip(sizes[1], written_bytes(site), strict=True))
    row("No job", "", spread(usual), "", "", "", f"{disk:,.0f} bytes of disk and {wal:,.0f} of WAL per message")
    for name in (name for name in JOBS if name in options.beside):
        with site.server.case(), JOBS[name].prepared(site) as work:
            beside(site, name, work, seconds_alone.get(name, options.seconds), statistics.median(usual))


def highest_rate(site: AgedSite, title: str) -> float:
    site.server.name = title
    site.evict()
    return sustained_rate(ramp(site.server, "app", site.options.highest_rate), site.options.p99_millis)


def aged(options: argparse.Namespace, root: Path) -> None:
    options.duration = f"{options.seconds}s"
    cache, servers, seconds = cached_history(options, root), [], {}
    print(f"{options.messages:,} messages take {int((cache / 'bytes').read_text()) >> 20:,} MiB.")
    if options.alone:
        with aged_site(options, root, cache) as site:
            print(f"Each server has {site.memory_bytes >> 20:,} MiB, and {options.database_delay:g} ms per round trip.")
            servers.append(site.server)
            seconds = alone(site, options.alone)
    if options.beside:
        with aged_site(options, root, cache) as site:
            servers.append(site.server)
            all_beside(site, seconds)
    if options.highest_rate:
        header("Database", "Clients", *COLUMNS)
        rates = []
        for title in ("Aged", "Empty"):
            with aged_site(options, root, cache, is_empty=title == "Empty") as site:
                servers.append(site.server)
                rates.append(highest_rate(site, title))
        header("Highest rate, aged", "Empty", "Ratio", "Target")
        row(f"{rates[0]:,.0f}", f"{rates[1]:,.0f}", times(*rates), "0.7×")
    require_success(servers)
