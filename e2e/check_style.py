#!/usr/bin/env python3
"""Checks the two rules for Rust source that neither rustfmt nor clippy enforces."""

import doctest
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent
GENERATED = ("node/shared/proto/generated/", "node/clients/web/dist/")
WIDTH = 110  # as in rustfmt.toml

COMMENT_OR_LITERAL = re.compile(
    r"""//[^\n]* | \bb?r(\#*)".*?"\1 | "(?:\\.|[^"\\])*" | '(?:\\.[^']*|[^'\\])'""",
    re.DOTALL | re.VERBOSE,
)

# An offset in the source, and the remedy.
Finding = tuple[int, str]


def long_comments(source: str) -> Iterator[Finding]:
    """Finds comment lines beyond the width, except for table rows and single words such as URLs.

    >>> words = "a " * 60
    >>> [len(list(long_comments(text))) for text in (f"/// {words}", f"/// | {words}", f'"\\n// {words}"')]
    [1, 0, 0]
    """
    for token in COMMENT_OR_LITERAL.finditer(source):
        if not token[0].startswith("//"):
            continue
        line_start = source.rfind("\n", 0, token.start()) + 1
        words = token[0].split()[1:]
        if token.end() - line_start > WIDTH and len(words) > 1 and words[0] != "|":
            yield token.start(), f"wrap the comment at {WIDTH} columns"


def outline(code: str, start: int) -> str:
    """Returns the statement at `start`, with only the outermost commas inside its brackets."""
    depth = 0
    kept = ""
    for index in range(start, len(code)):
        character = code[index]
        depth -= character in ")]}"
        if depth < 0 or (depth == 0 and character == ";"):
            break
        if (depth == 0 and not character.isspace()) or (depth == 1 and character == ","):
            kept += character
        depth += character in "([{"
    return kept


def packed_lets(source: str) -> Iterator[Finding]:
    """Finds statements that build a tuple only to take it apart.

    >>> len(list(packed_lets('let (a, b): (u8, _) = (\\nf(1, 2), ")",\\n);')))
    1
    >>> list(packed_lets("let (a, b) = f(1, 2);\\nlet (Some(a), 1) = (c, d) else { return };"))
    []
    """
    code = COMMENT_OR_LITERAL.sub(lambda token: " " * len(token[0]), source)
    for statement in re.finditer(r"^ *(let \()", code, re.MULTILINE):
        if re.fullmatch(r"let\(,+\)(:[^=]+)?=\(,+\)", outline(code, statement.start(1))):
            yield statement.start(1), "bind one variable per `let`"


def main() -> int:
    failures = doctest.testmod().failed
    names = subprocess.check_output(["git", "ls-files", "*.rs"], cwd=ROOT, text=True)
    for name in names.splitlines():
        if name.startswith(GENERATED) or not (ROOT / name).exists():
            continue
        source = (ROOT / name).read_text(encoding="utf-8")
        for offset, remedy in sorted([*long_comments(source), *packed_lets(source)]):
            line = source.count("\n", 0, offset) + 1
            print(f"{name}:{line}: {remedy}")
            failures += 1
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
