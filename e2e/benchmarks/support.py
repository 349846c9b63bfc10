"""Runs commands and summarises results."""

import resource
import socket
import statistics
import subprocess
import sys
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


def rate(figures: Figures) -> float:
    return float(figures["operations"] / figures["seconds"])


def spread(values: list[float]) -> str:
    digits = 1 if max(values) < 100 else 0
    return f"{statistics.median(values):,.{digits}f} ({min(values):,.{digits}f}–{max(values):,.{digits}f})"
