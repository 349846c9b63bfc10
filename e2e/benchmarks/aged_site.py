"""One node whose PostgreSQL servers are short of memory and behind a delay, started from a cached history."""

import argparse
import os
import shutil
import time
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager, suppress
from dataclasses import replace
from pathlib import Path

from .aged_data import History
from .cgroups import MemoryCgroup
from .databases import Postgres
from .delay import Delay
from .deployment import Deployment, Shape, install
from .servers import CURRENT, TOKEN_FILE, Server
from .support import Figures, run
from .usage import children

# A node's 16 connections take about 200 MiB. Without room for them, the kernel kills the server's processes.
MEMORY_BYTES_MIN = 320 << 20
# An import dates the notices at the beginning of a conversation to the present.
EARLY_NOTICES = """UPDATE tim_message m SET timestamp_ns = f.timestamp_ns - 1 FROM (SELECT conversation, min(seq) AS seq,
min(timestamp_ns) AS timestamp_ns FROM tim_message WHERE kind IN (1, 11) GROUP BY conversation) f
WHERE m.conversation = f.conversation AND m.seq < f.seq"""
ARRIVAL_ORDER = "CREATE INDEX arrival ON tim_message (timestamp_ns); CLUSTER tim_message USING arrival; DROP INDEX arrival"


class AgedSite(Deployment):
    """All slots start in d0, and d1 is empty. With `data_bytes` of 0, the servers have no limit and no delay."""

    def __init__(self, options: argparse.Namespace, root: Path, data_bytes: int) -> None:
        super().__init__(root, install(root, options.tim, options.node), Shape(1, 1, empty_databases=1))
        self.options, self.memory_bytes = options, data_bytes and max(options.nodes * MEMORY_BYTES_MIN, data_bytes // 5)
        self.server = Server(options, CURRENT, "Aged", self, self.directory / TOKEN_FILE, self.nodes, self.databases, [])
        self.history = History(options.messages, replace(self.server.users(), count=options.sessions))

    def start(self) -> None:
        self.databases += (self.processes.enter_context(self.postgres(name)) for name in ("d0", "d1"))
        self.processes.callback(self.stop_nodes)
        self.start_nodes()

    def restart(self, config: Figures) -> None:
        self.server.probed.clear()
        super().restart(config)

    @contextmanager
    def postgres(self, name: str) -> Iterator[Postgres]:
        directory = self.directory / name
        directory.mkdir(exist_ok=True)
        directory.chmod(0o711)
        with ExitStack() as stack:
            group = stack.enter_context(closing(MemoryCgroup(self.memory_bytes))) if self.memory_bytes else None
            database = stack.enter_context(closing(Postgres(directory)))
            if group:
                database.sql(f"ALTER SYSTEM SET shared_buffers = '{self.memory_bytes // 4 >> 10}kB'")
                database.restart()
                for pid in (database.pid, *children(database.pid)):
                    group.add(pid)
                relay = stack.enter_context(closing(Delay(database.port, self.options.database_delay)))
                database.dsn = database.dsn.replace(f":{database.port}/", f":{relay.port}/")
            yield database

    @contextmanager
    def spare_server(self) -> Iterator[Postgres]:
        with self.postgres("spare") as database:
            yield database
        shutil.rmtree(self.directory / "spare")

    def evict(self) -> None:
        """Drops all files from the page cache. Pages that another process has read would not count against a limit."""
        for database in self.databases:
            database.sql("CHECKPOINT")
        for path in self.directory.rglob("*"):
            with suppress(OSError), path.open("rb") as file:
                os.fdatasync(file)
                os.posix_fadvise(file.fileno(), 0, 0, os.POSIX_FADV_DONTNEED)


def cached_history(options: argparse.Namespace, root: Path) -> Path:
    """Returns the directory of a stopped site that has the history. Its file `bytes` holds the database's size."""
    cache: Path = options.cache.resolve() / f"{options.messages}-lines-{options.sessions}-sessions"
    if not (cache / "bytes").exists():
        started = time.monotonic()
        with closing(AgedSite(options, root, 0)) as site:
            site.start()
            site.server.seed_users()
            site.history.store(site.server)
            site.stop_nodes()
            for text in (EARLY_NOTICES, ARRIVAL_ORDER, "VACUUM ANALYZE", "CHECKPOINT"):
                site.databases[0].sql(text)
            size = site.databases[0].sql("SELECT pg_database_size(current_database())")
        shutil.rmtree(cache, ignore_errors=True)
        cache.parent.mkdir(parents=True, exist_ok=True)
        run("mv", site.directory, cache)
        (cache / "bytes").write_text(size)
        print(f"Filled {cache} in {time.monotonic() - started:.0f} s.", flush=True)
    return cache


@contextmanager
def aged_site(options: argparse.Namespace, root: Path, cache: Path, is_empty: bool = False) -> Iterator[AgedSite]:
    with closing(AgedSite(options, root, int((cache / "bytes").read_text()))) as site:
        if not is_empty:
            run("cp", "--archive", "--reflink=auto", f"{cache}/.", site.directory)
            os.sync()
        site.start()
        if is_empty:
            site.server.seed_users()
        yield site
    shutil.rmtree(site.directory)
