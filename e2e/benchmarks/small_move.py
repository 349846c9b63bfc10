"""Compares the move of a sixteenth of a year's history with a split in half."""

import argparse
import sys
from functools import partial
from pathlib import Path

from .aged import timed
from .aged_jobs import split_at
from .aged_site import AgedSite, aged_site, cached_history
from .databases import Postgres
from .results import Rows, Values, repeat
from .usage import cpu_seconds

SHARES = {"A half": 1 / 2, "A sixteenth": 1 / 16}
SECONDS = "Seconds"
# No index has `version`. A scan of the primary key would read a random page for each deleted row.
MESSAGES = "tim_message WHERE version >= 0"


def highest_slots(source: Postgres, share: float) -> tuple[int, int]:
    """Returns the first of the highest slots that come closest to this share of the messages, and their messages."""
    sizes = f"SELECT slot, count(*) AS size FROM {MESSAGES} GROUP BY slot"
    sums = f"SELECT slot, sum(size) OVER (ORDER BY slot DESC) AS moving, sum(size) OVER () AS stored FROM ({sizes}) sizes"
    closest = f"SELECT slot, moving FROM ({sums}) sums ORDER BY abs(moving - {share} * stored) LIMIT 1"
    slot, moving = source.sql(closest).split("|")
    return int(slot), int(moving)


def move(site: AgedSite, title: str, share: float) -> Values:
    source, target = site.databases
    stored = source.count(MESSAGES)
    slot, moving = highest_slots(source, share)
    site.evict()
    pids = {"Source CPU, s": source.pid, "Target CPU, s": target.pid, "Node CPU, s": site.nodes[0].pid}
    before = {column: cpu_seconds(pid) for column, pid in pids.items()}
    seconds = timed(title, partial(split_at, site, slot))
    used = {column: cpu_seconds(pid) - before[column] for column, pid in pids.items()}
    found = source.count(MESSAGES), target.count(MESSAGES)
    if found != (stored - moving, moving):
        sys.exit(f"{moving} of {stored} messages had to move, but the source has {found[0]} and the target {found[1]}")
    return {"Messages moved, %": 100 * moving / stored, SECONDS: seconds} | used


def small_move(options: argparse.Namespace, root: Path) -> None:
    cache = cached_history(options, root)

    def measure() -> Rows:
        seconds = []
        for title, share in SHARES.items():
            with aged_site(options, root, cache) as site:
                values = move(site, title, share)
            seconds.append(values[SECONDS])
            yield title, {**values, "Ratio": seconds[-1] / seconds[0]}

    repeat(options.runs, measure)
