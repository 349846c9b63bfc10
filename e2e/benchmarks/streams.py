"""The latency of the pieces of streamed messages. Each stream has its own writer, recipient and two connections."""

import argparse
import http.client
import math
import os
import re
import select
import socket
import subprocess
import sys
import time
from contextlib import ExitStack, closing
from pathlib import Path

from .client import (
    BINARY,
    EXTENSION,
    FINAL,
    MESSAGE,
    OFFLINE,
    OFFLINE_END,
    Session,
    connect,
    frame,
    register,
)
from .messenger import in_parallel, serving
from .node import Site, fresh_site
from .repartition import row
from .usage import own_cpu_seconds

# A piece holds the time at which it was due, so a late load generator counts as latency.
PIECE, PIECE_PATTERN, PIECE_BYTES = b"<%016x>", re.compile(rb"<([0-9a-f]{16})>"), 18
# The load generator sends and receives in rounds, which saves system calls and adds up to twice this to a latency.
ROUND_SECONDS = 0.002
STALL_SECONDS = 30
MESSAGE_ID = 1


class HttpWriter:
    """One chunked request to the admin API."""

    def __init__(self, connection: http.client.HTTPConnection, token: str, writer: str, peer: str) -> None:
        self.connection = connection
        connection.putrequest("POST", f"/api/v1/accounts/{writer}/streamed-messages?peer={peer}&id={MESSAGE_ID}")
        connection.putheader("Authorization", f"Bearer {token}")
        connection.putheader("Transfer-Encoding", "chunked")
        connection.endheaders()
        self.socket: socket.socket = connection.sock

    def encode(self, _offset: int, due_ns: int) -> bytes:
        return b"%x\r\n%s\r\n" % (PIECE_BYTES, PIECE % due_ns)

    def finish(self) -> None:
        self.socket.sendall(b"0\r\n\r\n")
        response = self.connection.getresponse()
        if response.status != 200:
            sys.exit(f"the stream failed with {response.status}: {response.read()!r}")


class WebSocketWriter:
    """Command 98. With the request ID 0, the node answers a piece only if it fails."""

    APPEND = frame(EXTENSION) + b'{"id":0,"op":"appendMessage","messageId":%d,"offset":%d,"text":"%s"}'

    def __init__(self, session: Session, peer: str) -> None:
        self.session, self.socket = session, session.socket
        session.call("startMessage", peer=peer, messageId=MESSAGE_ID)

    def encode(self, offset: int, due_ns: int) -> bytes:
        request = self.APPEND % (MESSAGE_ID, offset, PIECE % due_ns)
        return b"%c%c\0\0\0\0%s" % (FINAL | BINARY, 0x80 | len(request), request)

    def finish(self) -> None:
        self.session.call("finishMessage", messageId=MESSAGE_ID)


Writer = HttpWriter | WebSocketWriter


def exchange(writers: list[Writer], readers: list[Session], rate: int, first: int, pieces: int) -> list[int]:
    """Sends that many pieces per stream, evenly spaced over all streams. Returns the latencies at `readers` in nanoseconds."""
    total, interval_ns = pieces * len(writers), 1e9 / (rate * max(1, len(writers)))
    descriptors = [writer.socket.fileno() for writer in writers]
    partial = {reader.socket.fileno(): b"" for reader in readers}
    latencies: list[int] = []
    with select.epoll() as poll:
        for descriptor in partial:
            poll.register(descriptor, select.EPOLLIN)
        sent, start_ns, progress = 0, time.monotonic_ns(), time.monotonic()
        while sent < total or len(latencies) < pieces * len(readers):
            began = time.monotonic()
            due = min(total, sent + len(writers), int((time.monotonic_ns() - start_ns) / interval_ns) + 1)
            for number in range(sent, due):
                piece, stream = divmod(number, len(writers))
                data = writers[stream].encode((first + piece) * PIECE_BYTES, start_ns + int(number * interval_ns))
                os.write(descriptors[stream], data)
            sent = due
            for descriptor, _ in poll.poll(0):
                data = partial[descriptor] + os.read(descriptor, 1 << 16)
                now_ns, partial[descriptor] = time.monotonic_ns(), data[1 - PIECE_BYTES :]
                for due_ns in PIECE_PATTERN.findall(data):
                    latencies.append(now_ns - int(due_ns, 16))
                    progress = began
            if began - progress > STALL_SECONDS:
                sys.exit(f"only {len(latencies)} of {pieces * len(readers)} pieces arrived")
            if (rest := began + ROUND_SECONDS - time.monotonic()) > 0:
                time.sleep(rest)
    return sorted(latencies)


def measure(options: argparse.Namespace, site: Site, pid: int, token: str, kind: str) -> None:
    port, count = site.ports["client"], options.streams
    pieces = max(1, round(options.rate * float(options.duration.removesuffix("s"))))
    ids = in_parallel(lambda number: register(port, f"user-{number}"), 2 * count)
    with ExitStack() as stack:

        def session(number: int) -> Session:
            return stack.enter_context(closing(Session(port, f"user-{number}")))

        def start(number: int) -> Writer:
            if kind == "http":
                connection = stack.enter_context(connect(site.ports["admin"]))
                return HttpWriter(connection, token, ids[count + number], ids[number])
            return WebSocketWriter(session(count + number), ids[number])

        readers = [session(number) for number in range(count)]
        for reader in readers:
            reader.write(frame(OFFLINE))
        for reader in readers:
            reader.receive(OFFLINE_END)
        writers = [start(number) for number in range(count)]
        # The first piece shows that every stream has started.
        exchange(writers, readers, 1, 0, 1)
        rows, cpu, own_cpu = site.database.count("tim_message"), own_cpu_seconds(pid), time.process_time()
        timed = readers[:: options.timed_every]
        latencies = exchange(writers, timed, options.rate, 1, pieces)
        cpu, own_cpu = own_cpu_seconds(pid) - cpu, time.process_time() - own_cpu
        # The other readers' pieces have waited in their sockets.
        exchange([], [reader for reader in readers if reader not in timed], 1, 1, pieces)
        for writer, reader in zip(writers, readers, strict=True):
            writer.finish()
            if len(reader.receive(MESSAGE)["dataString"]) != (1 + pieces) * PIECE_BYTES:
                sys.exit("a stored message lacks pieces")
    title, total = f"{count:,} streams of {options.rate} pieces/s, {kind}", count * pieces
    result = " / ".join(f"{latencies[math.ceil(share * len(latencies)) - 1] / 1e6:.1f}" for share in (0.5, 0.99, 1))
    row(f"{title}: piece latency p50 / p99 / max, ms", result, "p99 < 50")
    row(
        f"{title}: CPU per piece of node / load generator, µs", f"{1e6 * cpu / total:.0f} / {1e6 * own_cpu / total:.0f}"
    )
    row(f"{title}: message rows per stream", f"{(site.database.count('tim_message') - rows) / count:g}", "1")


def streams(options: argparse.Namespace, root: Path) -> None:
    command = [str(options.node), "admin-token", "bench", "--role", "admin"]
    made = subprocess.run(command, capture_output=True, text=True, check=True)
    (root / "administrators.toml").write_text(made.stdout)
    token = next(line for line in made.stderr.splitlines() if line.startswith("tim-admin-"))
    config = f"""
admin.tokens_file = "{root}/administrators.toml"
accounts.strangers_may_write = true
streamed_messages = {{streams_per_node_max = {options.streams}, pieces_per_second = {max(100, options.rate)}}}
"""
    print("| Workload | Result | Target |\n|---|---|---|")
    for kind in options.writers:
        with fresh_site(options, root, "sqlite", config) as site, serving(site, options.node) as pid:
            measure(options, site, pid, token, kind)
