"""Runs commands and summarises results."""

import math
import resource
import socket
import statistics
import subprocess
import sys
import time
from collections.abc import Callable
from typing import Any

Figures = dict[str, Any]

WAIT_SECONDS_MAX = 900

# Command prefix that restores the soft limit of open files, which the benchmark raises only for its own clients.
ORIGINAL_LIMIT = ["sh", "-c", f'ulimit -Sn {resource.getrlimit(resource.RLIMIT_NOFILE)[0]} && exec "$@"', "sh"]


def run(*command: object, env: dict[str, str] | None = None) -> str:
    words = [str(word) for word in command]
    done = subprocess.run(
        ORIGINAL_LIMIT + words, capture_output=True, text=True, timeout=WAIT_SECONDS_MAX, env=env, cwd="/", check=False
    )
    if done.returncode != 0:
        sys.exit(f"{' '.join(words)} failed:\n{done.stdout}{done.stderr[-2000:]}")
    return done.stdout


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return int(probe.getsockname()[1])


def sleep_until(moment: float) -> None:
    time.sleep(max(0, moment - time.monotonic()))


def until(what: str, is_reached: Callable[[], bool]) -> None:
    deadline = time.monotonic() + WAIT_SECONDS_MAX
    while not is_reached():
        if time.monotonic() > deadline:
            sys.exit(f"waited {WAIT_SECONDS_MAX} s in vain for {what}")
        time.sleep(0.1)


def percentile(latency: Figures | None, which: str = "p99") -> float:
    return float(latency[f"{which}Milliseconds"]) if latency else math.nan


def times(value: float, base: float) -> str:
    return f"{value / base:.2f}×" if base else ""


def rate(figures: Figures) -> float:
    return float(figures["operations"] / figures["seconds"])


def spread(values: list[float]) -> str:
    """Formats the median, and the range unless its ends look the same."""
    if not values:
        return ""
    median = statistics.median(values)
    is_whole = all(float(value).is_integer() for value in values)
    digits = 0 if is_whole or median >= 100 else 1 if median >= 10 else 2
    middle, low, high = (f"{value:,.{digits}f}" for value in (median, min(values), max(values)))
    return middle if low == high else f"{middle} ({low}–{high})"
