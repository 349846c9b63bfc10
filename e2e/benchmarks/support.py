"""Runs commands and summarises results."""

import math
import resource
import socket
import statistics
import subprocess
import sys
import time
from typing import Any

Figures = dict[str, Any]

# Command prefix that restores the soft limit of open files, which the benchmark raises only for its own clients.
ORIGINAL_LIMIT = ["sh", "-c", f'ulimit -Sn {resource.getrlimit(resource.RLIMIT_NOFILE)[0]} && exec "$@"', "sh"]


def run(*command: object, env: dict[str, str] | None = None) -> str:
    words = [str(word) for word in command]
    done = subprocess.run(
        ORIGINAL_LIMIT + words, capture_output=True, text=True, timeout=900, env=env, cwd="/", check=False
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


def percentile(latency: Figures | None, which: str = "p99") -> float:
    return float(latency[f"{which}Milliseconds"]) if latency else math.nan


def times(value: float, base: float) -> str:
    return f"{value / base:.2f}×" if base else ""


def rate(figures: Figures) -> float:
    return float(figures["operations"] / figures["seconds"])


def spread(values: list[float]) -> str:
    digits = 1 if max(values) < 100 else 0
    return f"{statistics.median(values):,.{digits}f} ({min(values):,.{digits}f}–{max(values):,.{digits}f})"
