"""Compares the refill of one lost database with the restore of all, and checks chat in the others meanwhile."""

import argparse
import shutil
import sys
import time
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from pathlib import Path

from .aged import timed
from .aged_data import History, call
from .aged_jobs import wait
from .databases import Postgres
from .deployment import NAME, Shape, manifest
from .results import Rows, repeat
from .servers import CURRENT, Server, one_cluster
from .support import run

# Those whose accounts and conversation are all in intact databases keep chatting, which is two thirds.
PAIRS = 24
PAUSE_SECONDS = 0.05


def count_messages(server: Postgres, number: int) -> int:
    return int(run(server.bin / "psql", "-XAtq", server.dsn_of(number), "-c", "SELECT count(*) FROM tim_message"))


def restore(server: Server, backup: Path) -> float:
    """Returns the seconds for restoring all databases to another server."""
    host, directory = server.host, server.host.directory / "spare"
    directory.mkdir()
    directory.chmod(0o711)
    with closing(Postgres(directory)) as target:
        target.add_databases(host.shape.databases)
        path, key = directory / "bench.yaml", host.directory / f".tim/{NAME}/keys/storage.key"
        path.write_text(manifest(host.shape, [target.dsn_of(number) for number in range(host.shape.databases)]))
        command = (host.program, "--dir", directory, "restore", backup, path, "--storage-key-file", key)
        seconds = timed("restore", lambda: run(*command))
    shutil.rmtree(directory)
    return seconds


class Chat:
    """Sends numbered messages in one conversation through the admin API."""

    def __init__(self, server: Server, number: int) -> None:
        self.server, self.sent = server, list[str]()
        accounts = [server.users().named(2 * number + index) for index in range(2)]
        self.sender, self.receiver = call(server, "POST", "import/lookup", {"accounts": accounts})["accounts"]

    def send(self) -> float:
        """Returns the seconds until the message was stored, and exits if it was not."""
        started, text = time.monotonic(), f"message {len(self.sent)}"
        message = {"id": len(self.sent) + 1, "peer": self.receiver, "text": text}
        call(self.server, "POST", f"accounts/{self.sender}/messages", message)
        self.sent.append(text)
        return time.monotonic() - started

    def works(self) -> bool:
        try:
            self.send()
        except SystemExit:
            return False
        return True

    def check(self) -> None:
        stored: list[str] = []
        path, after = f"accounts/{self.sender}/history/{self.receiver}?limit=100&after=", "0"
        while after:
            page = call(self.server, "GET", path + after)
            stored += (message.get("text", "") for message in page["messages"])
            after = page.get("next", "")
        if stored[-len(self.sent) :] != self.sent:
            sys.exit(f"an intact database lacks some of {len(self.sent)} messages, or has them in another order")


def beside(chats: list[Chat], work: Callable[[], float]) -> tuple[float, float]:
    """Returns the seconds of the work, and the longest wait of a message until the rewind was repaired."""
    longest, node = 0.0, chats[0].server.nodes[0]
    with ThreadPoolExecutor(1) as pool:
        result = pool.submit(work)
        while not result.done() or (not result.exception() and not (node.status()["rewind"] or {}).get("repaired")):
            for chat in chats:
                longest = max(longest, chat.send())
                time.sleep(PAUSE_SECONDS)
    for chat in chats:
        chat.check()
    return result.result(), longest


def measure(server: Server) -> Rows:
    host, database, last = server.host, server.databases[0], server.host.shape.databases - 1
    server.seed_users()
    History(server.options.messages, server.users()).store(server)
    chats = [Chat(server, number) for number in range(PAIRS)]
    backup = host.directory / "backup"
    host.tim(f"backup {NAME} --to {backup}")
    counts = [count_messages(database, number) for number in range(last + 1)]
    whole = restore(server, backup)
    for text in (f"DROP DATABASE d{last} WITH (FORCE)", f"CREATE DATABASE d{last}"):
        database.sql(text)
    wait("the detection of the loss", lambda: server.nodes[0].status()["databases"][last]["lost"])
    chats = [chat for chat in chats if chat.works()]
    seconds, longest = beside(chats, lambda: timed("refill", lambda: host.tim(f"refill {NAME} d{last} --from {backup}")))
    if (found := count_messages(database, last)) != counts[last]:
        sys.exit(f"refilled {found} of {counts[last]} messages")
    values = {"Its messages, %": 100 * found / sum(counts), "Restore, s": whole, "Refill, s": seconds}
    yield f"One of {last + 1}", {**values, "Ratio": seconds / whole, "Slowest message meanwhile, ms": 1e3 * longest}


def refill(options: argparse.Namespace, root: Path) -> None:
    def on_a_new_cluster() -> Rows:
        with one_cluster(options, root, CURRENT, options.node, Shape(1, options.databases, shares_server=True)) as server:
            yield from measure(server)

    repeat(options.runs, on_a_new_cluster)
