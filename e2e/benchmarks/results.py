"""Repeats measurements, and prints their medians and ranges as Markdown tables."""

import json
import math
import statistics
import sys
from collections.abc import Callable, Iterable, Mapping

from .support import spread

# The defaults of a benchmark: how often it runs, and for how long each time.
RUNS = 3
RUN_SECONDS = 20

# One run's results by column. NaN stands for a result that does not apply.
Values = Mapping[str, float]
# The cases of one run, each with its title.
Rows = Iterable[tuple[str, Values]]


def row(*cells: object) -> None:
    print(f"| {' | '.join(map(str, cells))} |", flush=True)


def header(*titles: str) -> None:
    print()
    row(*titles)
    print("|---" * len(titles) + "|", flush=True)


class Results:
    """The values of all runs, by case and column."""

    def __init__(self) -> None:
        self.cases: dict[str, list[Values]] = {}

    def add(self, case: str, values: Values) -> None:
        """Also logs the run, so that a later failure does not lose it."""
        known = {column: value for column, value in values.items() if not math.isnan(value)}
        self.cases.setdefault(case, []).append(known)
        rounded = {column: round(value, 2) for column, value in known.items()}
        print(f"{case}, run {len(self.cases[case])}: {json.dumps(rounded, ensure_ascii=False)}", file=sys.stderr)

    def values(self, case: str, column: str) -> list[float]:
        return [run[column] for run in self.cases[case] if column in run]

    def median(self, case: str, column: str) -> float:
        return statistics.median(self.values(case, column))

    def report(self) -> None:
        columns = dict.fromkeys(column for runs in self.cases.values() for run in runs for column in run)
        header("Median (range)", "Runs", *columns)
        for case, runs in self.cases.items():
            row(case, len(runs), *(spread(self.values(case, column)) for column in columns))


def repeat(runs: int, measure: Callable[[], Rows]) -> Results:
    """Prints one table for all runs."""
    results = Results()
    for _ in range(runs):
        for case, values in measure():
            results.add(case, values)
    results.report()
    return results
