"""Measures the disk's flushes outside the databases. No commit on that disk can be faster."""

import os
import statistics
import tempfile
import threading
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

INTERVAL_SECONDS = 0.02
PAGE = bytes(8_192)


class Flushes:
    def __init__(self) -> None:
        # The milliseconds of each flush. The first list is for the time before the first phase.
        self.phases: list[list[float]] = [[]]
        self.stopped = threading.Event()

    def begin_phase(self) -> None:
        self.phases.append([])

    def p99(self) -> list[float]:
        """Returns the milliseconds of each phase."""
        return [statistics.quantiles(phase, n=100, method="inclusive")[-1] for phase in self.phases[1:]]

    def run(self, directory: Path) -> None:
        """Counts from the time at which a flush was due, so that a stall weighs as much as it does for messages."""
        with tempfile.TemporaryFile(dir=directory) as file:
            due = time.monotonic()
            while not self.stopped.wait(max(0, due - time.monotonic())):
                os.pwrite(file.fileno(), PAGE, 0)
                os.fdatasync(file)
                self.phases[-1].append((time.monotonic() - due) * 1e3)
                due += INTERVAL_SECONDS


@contextmanager
def flushing(directory: Path) -> Iterator[Flushes]:
    flushes = Flushes()
    thread = threading.Thread(target=flushes.run, args=(directory,))
    thread.start()
    try:
        yield flushes
    finally:
        flushes.stopped.set()
        thread.join()
