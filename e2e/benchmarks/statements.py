"""Counts a PostgreSQL server's statements with pg_stat_statements."""

import json
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

from .databases import Postgres

# The counter's own statements run in another database than the node's.
OWN_DATABASE = "template1"
STATEMENTS = """
SELECT coalesce(jsonb_agg(jsonb_build_array(query, calls, milliseconds) ORDER BY calls DESC), '[]')
FROM (
    SELECT query, sum(calls) AS calls, sum(total_exec_time) AS milliseconds FROM pg_stat_statements
    WHERE dbid <> (SELECT oid FROM pg_database WHERE datname = current_database()) GROUP BY query
) AS statements
"""
TOTALS = """
SELECT jsonb_build_array(
    coalesce(sum(rows), 0), coalesce(sum(shared_blks_hit + shared_blks_read), 0), coalesce(sum(wal_bytes), 0)
) FROM pg_stat_statements WHERE dbid <> (SELECT oid FROM pg_database WHERE datname = current_database())
"""


@dataclass(frozen=True)
class Statement:
    text: str
    calls: int
    milliseconds: float


@dataclass(frozen=True)
class Totals:
    rows: int
    buffers: int
    log_bytes: int


@dataclass(frozen=True)
class StatementCounter:
    """Keeps a session open, because starting one would delay a sample and cost the server CPU time."""

    psql: subprocess.Popen[str]

    def query(self, text: str) -> str:
        """Runs a statement that returns one line."""
        assert self.psql.stdin and self.psql.stdout
        print(f"{text};", file=self.psql.stdin, flush=True)
        return str(self.psql.stdout.readline()) or sys.exit("psql has exited; see its error above")

    def reset(self) -> None:
        self.query("SELECT pg_stat_statements_reset()")

    def read(self) -> list[Statement]:
        """Returns the statements since the reset, the most frequent first."""
        return [Statement(*fields) for fields in json.loads(self.query(STATEMENTS))]

    def totals(self) -> Totals:
        """Returns the sums over all statements since the reset."""
        return Totals(*json.loads(self.query(TOTALS)))

    def calls(self) -> int:
        return sum(each.calls for each in self.read())


@contextmanager
def counting_statements(database: Postgres) -> Iterator[StatementCounter]:
    """Restarts the server to load the extension."""
    database.sql("ALTER SYSTEM SET shared_preload_libraries = pg_stat_statements")
    # Each database of the server has its own entries.
    with (database.data / "postgresql.conf").open("a") as settings:
        print("pg_stat_statements.max = 50000", file=settings)
    database.restart()
    dsn = f"{database.dsn}&dbname={OWN_DATABASE}&options=-cstatement_timeout%3D60s"
    command = [str(database.bin / "psql"), "-XAtq", "-v", "ON_ERROR_STOP=1", dsn]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as psql:
        counter = StatementCounter(psql)
        counter.query("SET client_min_messages = error; CREATE EXTENSION IF NOT EXISTS pg_stat_statements; SELECT 1")
        yield counter
