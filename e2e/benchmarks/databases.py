"""Private databases that can be filled with messages through SQL."""

import os
import shutil
import sqlite3
from collections.abc import Callable
from contextlib import closing
from pathlib import Path

from .support import free_port, run

# Filler rows have realistic sizes but cannot be decrypted, so every cursor moves past them.
FILL = """
INSERT INTO tim_message (slot, conversation, lane, seq, message, client_key, kind, timestamp_ns, sealed, version)
WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < {count})
SELECT slot, conversation, 0, head + i, {random_key}, {growing_key}, {kind}, last_timestamp_ns, {body}, version
FROM tim_conversation CROSS JOIN n {order};
UPDATE tim_conversation SET head = head + {count}, version = version + 1;
UPDATE tim_member SET version = version + 1, position =
    (SELECT head FROM tim_conversation c WHERE c.slot = tim_member.slot AND c.conversation = tim_member.conversation);
"""
SAMPLE = "(SELECT {} FROM tim_message WHERE client_key IS NOT NULL ORDER BY length(sealed) DESC LIMIT 1)"


class Sqlite:
    title = "SQLite"

    def __init__(self, directory: Path) -> None:
        self.path = directory / "d0.db"
        self.dsn = f"sqlite:{self.path}"

    def sql(self, text: str) -> None:
        with closing(sqlite3.connect(self.path, timeout=30, isolation_level=None)) as connection:
            connection.execute(text)

    def count(self, table: str) -> int:
        with closing(sqlite3.connect(self.path)) as connection:
            return int(connection.execute(f"SELECT count(*) FROM {table}").fetchone()[0])

    def fill(self, count: int) -> None:
        script = FILL.format(
            count=count,
            random_key="randomblob(16)",
            growing_key="CAST(char(1) || printf('%015d', head + i) AS BLOB)",
            kind=SAMPLE.format("kind"),
            body=SAMPLE.format("sealed"),
            order="",
        )
        with closing(sqlite3.connect(self.path)) as connection:
            connection.executescript(f"PRAGMA journal_mode = OFF; {script} PRAGMA journal_mode = WAL;")

    def close(self) -> None:
        pass


class Postgres:
    """A private server with the default configuration."""

    title = "PostgreSQL"

    def __init__(self, directory: Path) -> None:
        self.bin = Path(run("pg_config", "--bindir").strip())
        self.user = ["runuser", "-u", "postgres", "--"] if os.geteuid() == 0 else []
        self.data = directory / "postgres"
        self.port = free_port()
        self.dsn = f"postgres://postgres@127.0.0.1:{self.port}/postgres?sslmode=disable"
        if not self.data.exists():
            self.data.mkdir()
            if self.user:
                shutil.chown(self.data, "postgres")
            run(*self.user, self.bin / "initdb", "--auth=trust", "--username=postgres", "--no-sync", self.data)
        self.pid = self.start()

    def start(self) -> int:
        self.control("start", "-l", self.data / "log", "-o", f"-h 127.0.0.1 -p {self.port} -k ''")
        return int((self.data / "postmaster.pid").read_text().split()[0])

    def restart(self) -> None:
        self.control("stop")
        self.pid = self.start()

    def control(self, *arguments: object) -> None:
        run(*self.user, self.bin / "pg_ctl", "-D", self.data, *arguments)

    def sql(self, text: str) -> str:
        return run(self.bin / "psql", "-XAtq", self.dsn, "-c", text)

    def count(self, table: str) -> int:
        return int(self.sql(f"SELECT count(*) FROM {table}"))

    def fill(self, count: int) -> None:
        script = FILL.format(
            count=count,
            random_key="int8send(hashint8extended(head + i, slot)) || int8send(head + i)",
            growing_key="int8send(head + i) || int8send(head + i)",
            kind=SAMPLE.format("kind"),
            body=SAMPLE.format("sealed"),
            order="ORDER BY slot, conversation",
        )
        self.sql(f"SET enable_sort = off; SET jit = off; {script}")
        self.sql("VACUUM ANALYZE")
        self.sql("CHECKPOINT")

    def close(self) -> None:
        self.control("stop", "-m", "immediate")


Database = Sqlite | Postgres
DATABASES: dict[str, Callable[[Path], Database]] = {"sqlite": Sqlite, "postgres": Postgres}
