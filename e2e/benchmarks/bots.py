"""Compares durable throughput with a send hook that allows everything after a delay, and without one."""

import argparse
import asyncio
import json
import secrets
import statistics
import sys
import threading
from collections.abc import Iterator
from contextlib import closing, contextmanager, suppress
from pathlib import Path

from .node import fresh_site
from .support import free_port, rate, spread


class Hook:
    """An HTTP/1.1 endpoint on loopback. It shares the machine with the node, so it only parses and counts."""

    def __init__(self, delay_seconds: float) -> None:
        self.delay_seconds, self.port = delay_seconds, free_port()
        self.requests = self.messages = 0

    async def respond(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        with closing(writer), suppress(asyncio.IncompleteReadError, ConnectionError):
            while head := (await reader.readuntil(b"\r\n\r\n")).lower():
                length = int(head.split(b"content-length:")[1].split(b"\r")[0])
                count = len(json.loads(await reader.readexactly(length))["messages"])
                self.requests += 1
                self.messages += count
                await asyncio.sleep(self.delay_seconds)
                body = b'{"results":[%s]}' % b",".join([b'{"action":"allow"}'] * count)
                writer.write(b"HTTP/1.1 200 OK\r\ncontent-length: %d\r\n\r\n%s" % (len(body), body))

    @contextmanager
    def running(self) -> Iterator[None]:
        with closing(asyncio.new_event_loop()) as loop:
            server = loop.run_until_complete(asyncio.start_server(self.respond, "127.0.0.1", self.port))
            thread = threading.Thread(target=loop.run_forever)
            thread.start()
            try:
                yield
            finally:
                loop.call_soon_threadsafe(loop.stop)
                thread.join()
                server.close()


def measure(options: argparse.Namespace, root: Path, arguments: str, hook: Hook | None) -> float:
    config = ""
    if hook:
        config = f'send_hook = {{url = "http://127.0.0.1:{hook.port}/", secret_file = "{root}/hook.secret"}}\n'
    before = hook.messages if hook else 0
    with fresh_site(options, root, options.database, config) as site:
        figures = site.bench(options.node, arguments)
    if figures["checks"]["refused"]:
        sys.exit(f"the node refused messages: {figures['checks']}")
    if hook and hook.messages - before < figures["operations"]:
        sys.exit(f"the hook saw {hook.messages - before} of {figures['operations']} messages")
    return rate(figures)


def send_hook(options: argparse.Namespace, root: Path) -> None:
    (root / "hook.secret").write_text(secrets.token_hex())
    title = f"With a {options.response_millis} ms hook"
    print(f"| Workload | No hook, messages/s | {title} | Ratio (target: 70 %) | Messages per request |")
    print("|---|---|---|---|---|")
    for load in options.loads:
        pairs, window = load.split("x")
        arguments = f"direct --pairs {pairs} --window {window}"
        hook = Hook(options.response_millis / 1000)
        with hook.running():
            runs = [[measure(options, root, arguments, used) for used in (None, hook)] for _ in range(options.runs)]
        off, on = (list(rates) for rates in zip(*runs, strict=True))
        ratio = 100 * statistics.median(on) / statistics.median(off)
        cells = [spread(off), spread(on), f"{ratio:.0f} %", f"{hook.messages / hook.requests:.1f}"]
        print(f"| {int(pairs):,} pairs, window {window} | {' | '.join(cells)} |", flush=True)
