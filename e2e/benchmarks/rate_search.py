"""Finds the highest rate that passes a test, in few runs."""

import math
from dataclasses import dataclass

# The search ends once a rate that has failed is at most this factor above one that has passed.
PRECISION = 1.1
# The first step from an estimate. An estimate within this factor of the result takes three runs.
STEP_FIRST = 1.2
STEP_MAX = 2.0
RATE_MIN = 5
RATE_MAX = 100_000


@dataclass
class RateSearch:
    """Moves away from `start` in growing steps until the result changes, and then bisects."""

    start: int
    step: float
    passed: int = 0
    failed: int = 0

    def next_rate(self) -> int | None:
        """Returns None once `passed` is the result. That is 0 if no rate has passed."""
        if self.passed and self.failed:
            is_precise = self.failed <= math.ceil(self.passed * PRECISION)
            return None if is_precise else round(math.sqrt(self.passed * self.failed))
        if self.passed:
            return None if self.passed >= RATE_MAX else min(RATE_MAX, math.ceil(self.passed * self.step))
        if self.failed:
            lower = min(self.failed - 1, math.ceil(self.failed / self.step))
            return lower if lower >= RATE_MIN else None
        return self.start

    def record(self, rate: int, has_passed: bool) -> None:
        if self.passed or self.failed:
            self.step = min(STEP_MAX, self.step**2)
        if has_passed:
            self.passed = rate
        else:
            self.failed = rate
