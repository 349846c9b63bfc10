"""Runs app traffic on three nodes for an hour, with retention, backups and a split, and checks that nothing grows."""

import argparse
import statistics
from collections.abc import Callable
from dataclasses import replace
from functools import partial
from pathlib import Path

from . import aged_jobs as jobs
from .aged_site import AgedSite, aged_site, cached_history
from .app_load import Phase, Step, run_app
from .results import header, row
from .servers import require_success
from .support import percentile, times

PHASES = 30
# A second database changes the costs, so the split comes before the first of the compared phases.
SPLIT_PHASE = 1
PHASES_PER_BACKUP = 5
# The caches fill during the first third.
EARLIER, LATER = slice(10, 15), slice(25, 30)
# Each value of a phase, and the factor by which its median may grow.
MEASURES: dict[str, tuple[Callable[[Phase], float], float]] = {
    "Largest node, MiB": (lambda phase: phase.costs.resident_bytes / 2**20, 1.15),
    "Delivery p50, ms": (lambda phase: percentile(phase.figures["delivery"], "p50"), 1.5),
    "Delivery p99, ms": (Phase.p99, 2),
    "CPU per message, ms": (lambda phase: phase.cpu_milliseconds("node", "database"), 1.5),
}


def split(site: AgedSite) -> None:
    jobs.split_at(site, jobs.HALF)
    if not site.databases[1].count("tim_message"):
        site.server.fail("the split moved no message")


def step(site: AgedSite, number: int, seconds: int) -> Step:
    quiet = Step("", site.options.rate, f"{seconds}s")
    if number == SPLIT_PHASE:
        return replace(quiet, title="split", action=partial(split, site))
    if (number + 1) % PHASES_PER_BACKUP == 0:
        return replace(quiet, title="backup", action=partial(jobs.back_up, site, f"chain/{number}", "--incremental"))
    return quiet


def judge(site: AgedSite, phases: list[Phase]) -> None:
    header("Median", "After a third of the run", "At its end", "Ratio", "Limit")
    for name, (value, limit) in MEASURES.items():
        earlier, later = (statistics.median(map(value, phases[part])) for part in (EARLIER, LATER))
        row(name, f"{earlier:.1f}", f"{later:.1f}", times(later, earlier), f"{limit}×")
        if later > limit * earlier:
            site.server.fail(f"{name} has grown")
    removed = sum(node.metrics().get("tim_retention_removed_total", 0) for node in site.nodes)
    errors = sum(phase.figures["refused"] + phase.requests("errors") for phase in phases)
    stored = sum(phase.figures["stored"] for phase in phases)
    print(f"\n{stored:,} messages were stored, {errors} requests failed, and retention removed {removed:,.0f} entries.")
    if errors or not removed:
        site.server.fail("no request may fail, and retention must remove entries")


def soak(options: argparse.Namespace, root: Path) -> None:
    seconds = options.minutes * 60 // PHASES
    with aged_site(options, root, cached_history(options, root)) as site:
        users = site.server.users()
        site.shape = replace(site.shape, nodes=options.nodes)
        site.restart(jobs.expiring_a_tenth(site, interval_seconds=seconds))
        (site.directory / "chain").mkdir()
        steps = [step(site, number, seconds) for number in range(PHASES)]
        phases = run_app(site.server, "--clients app", steps, users=users)
        header("Second", "Job", *MEASURES)
        for number, phase in enumerate(phases):
            row(number * seconds, phase.step.title, *(f"{value(phase):.1f}" for value, _ in MEASURES.values()))
        judge(site, phases)
    require_success([site.server])
