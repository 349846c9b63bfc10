"""An API as a set of statements that programs can rely on. Every statement of a release must still hold.

A statement is an item's path, a space and a fact. A snapshot has one line per path, with all its facts.
"""

import argparse
import sys
from collections import defaultdict
from collections.abc import Iterable
from pathlib import Path

HEADER = "# Written by `e2e/release/check-api --write`. Each line has a path and the facts that programs can rely on.\n"
SEPARATOR = " · "


def parse_arguments(description: str, directory: str) -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=description)
    parser.add_argument("snapshot", type=Path)
    parser.add_argument("directory", type=Path, help=directory)
    parser.add_argument("--write", action="store_true", help="replace the snapshot")
    return parser.parse_args()


def by_path(statements: Iterable[str]) -> dict[str, list[str]]:
    facts = defaultdict(list)
    for statement in sorted(statements):
        path, fact = statement.split(" ", 1)
        facts[path].append(fact)
    return facts


def read(file: Path) -> set[str]:
    lines = (line.split(" ", 1) for line in file.read_text("utf-8").splitlines() if not line.startswith("#"))
    return {f"{path} {fact}" for path, facts in lines for fact in facts.split(SEPARATOR)}


def write(file: Path, statements: set[str]) -> None:
    lines = (f"{path} {SEPARATOR.join(facts)}\n" for path, facts in by_path(statements).items())
    file.write_text(HEADER + "".join(lines), "utf-8")


def check(file: Path, current: set[str]) -> None:
    """Exits with an error unless all statements of the snapshot are among the current ones."""
    released = read(file)
    if not released:
        sys.exit(f"{file} is empty; restore it")
    added = by_path(current - released)
    for path, facts in by_path(released - current).items():
        print(f"broken: {path} {SEPARATOR.join(facts)}")
        if path in added:
            print(f"   now: {path} {SEPARATOR.join(added[path])}")
    print(f"{len(released & current)} of the {len(released)} statements in {file} hold")
    if not released <= current:
        sys.exit("released programs may break: undo the change, or list it in the changelog with its upgrade step and use --write")
