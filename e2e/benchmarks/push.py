"""Wake latency at a fixed rate, and send throughput with push on. All notifications go to a receiver on loopback."""

import argparse
import asyncio
import json
import math
import statistics
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from concurrent.futures import Future, ThreadPoolExecutor, wait
from contextlib import ExitStack, closing, contextmanager
from pathlib import Path

from .client import MESSAGE, Session, connect, frame, register
from .messenger import direct, in_parallel, serving, until
from .node import Site, fresh_site
from .repartition import row
from .support import Figures, rate, run, spread

SENDERS = 10
WORKLOADS = {"1,000 pairs, window 1": (1_000, 1), "8 pairs, window 32": (8, 32)}


class Receiver:
    """A Web Push service that records when each device was woken."""

    def __init__(self, response_seconds: float) -> None:
        self.response_seconds = response_seconds
        self.wakes: list[tuple[str, float]] = []
        self.origin = ""

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """The requests have no body."""
        with closing(writer):
            try:
                while head := await reader.readuntil(b"\r\n\r\n"):
                    self.wakes.append((head.split(b" ", 2)[1][1:].decode(), time.monotonic()))
                    await asyncio.sleep(self.response_seconds)
                    writer.write(b"HTTP/1.1 201 Created\r\nContent-Length: 0\r\n\r\n")
            except (asyncio.IncompleteReadError, ConnectionError):
                pass

    @contextmanager
    def running(self) -> Iterator[None]:
        with closing(asyncio.new_event_loop()) as loop:
            server = loop.run_until_complete(asyncio.start_server(self.serve, "127.0.0.1", 0, backlog=1024))
            self.origin = f"http://127.0.0.1:{server.sockets[0].getsockname()[1]}"
            thread = threading.Thread(target=loop.run_forever)
            thread.start()
            try:
                yield
            finally:
                loop.call_soon_threadsafe(loop.stop)
                thread.join()
                server.close()


def push_config(root: Path, receiver: Receiver) -> str:
    key = root / "vapid.pem"
    run("openssl", "genpkey", "-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256", "-out", key)
    return (
        f'push.web = {{key_file = "{key}", subject = "mailto:admin@bench.test", hosts = [], '
        f'exempt_origins = ["{receiver.origin}"]}}\n'
    )


def wake_latency(options: argparse.Namespace, site: Site, receiver: Receiver) -> None:
    """Each message goes to another offline device, in a conversation that exists."""
    port, count = site.ports["client"], options.devices
    accounts = in_parallel(lambda number: register(port, f"device-{number}"), count)
    in_parallel(lambda number: register(port, f"sender-{number}"), SENDERS)

    def subscribe(number: int) -> str:
        with closing(Session(port, f"device-{number}")) as session:
            session.catch_up()
            session.call("registerPush", provider="web", address=f"{receiver.origin}/{number}")
        return ""

    def send_all(sessions: list[Session], first_id: int, per_second: float) -> list[float]:
        def await_echoes(sender: int) -> None:
            for _ in range(sender, count, SENDERS):
                sessions[sender].receive(MESSAGE)

        sent, started = [], time.monotonic()
        with ThreadPoolExecutor(SENDERS) as pool:
            echoes = pool.map(await_echoes, range(SENDERS))
            for number, account in enumerate(accounts):
                time.sleep(max(0, started + number / per_second - time.monotonic()))
                sent.append(time.monotonic())
                message = {"odType": 1, "id": first_id + number} | direct(account)
                sessions[number % SENDERS].write(frame(MESSAGE, message))
            list(echoes)
        return sent

    with ExitStack() as stack:
        sessions = [stack.enter_context(closing(Session(port, f"sender-{number}"))) for number in range(SENDERS)]
        for session in sessions:
            session.catch_up()
        send_all(sessions, 1, 500)
    in_parallel(subscribe, count)
    until("the first messages' checks", lambda: site.database.count("tim_outbox") == 0)
    time.sleep(1)
    receiver.wakes.clear()
    with ExitStack() as stack:
        sessions = [stack.enter_context(closing(Session(port, f"sender-{number}"))) for number in range(SENDERS)]
        for session in sessions:
            session.catch_up()
        sent = send_all(sessions, 1 + count, options.rate)
    until("all wakes", lambda: len(receiver.wakes) >= count)
    time.sleep(2)
    if sorted(int(device) for device, _ in receiver.wakes) != list(range(count)):
        sys.exit(f"expected one wake for each of {count} devices, got {len(receiver.wakes)} wakes")
    times = sorted(at - sent[int(device)] for device, at in receiver.wakes)
    latency = " / ".join(f"{times[math.ceil(share * count) - 1]:.2f}" for share in (0.5, 0.99, 1))
    achieved = count / (receiver.wakes[-1][1] - receiver.wakes[0][1])
    title = f"{site.database.title}, {count:,} devices at {options.rate:,} messages/s"
    row(f"{title}: wake latency, p50 / p99 / max", f"{latency} s", "5 s")
    row(f"{title}: wakes", f"{achieved:,.0f}/s", "1,000/s")


def register_online(site: Site, token: str, bench: Future[Figures], count: int, receiver: Receiver | None) -> None:
    """Waits for the accounts of a running `tim bench`, and registers their devices unless push is off."""
    online: dict[str, int] = {}

    def call(method: str, path: str, body: Figures | None = None) -> Figures:
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
        with connect(site.ports["admin"]) as connection:
            connection.request(method, f"/api/v1{path}", json.dumps(body) if body else None, headers)
            response = connection.getresponse()
            text = response.read()
        if response.status >= 300:
            sys.exit(f"{method} {path} failed: {text!r}")
        return dict(json.loads(text or b"{}"))

    def are_online() -> bool:
        page: Figures = {"next": ""}
        while "next" in page:
            page = call("GET", "/sessions?limit=1000" + (page["next"] and f"&cursor={page['next']}"))
            for item in page["accounts"]:
                online[item["account"]] = next(iter(item["deviceClasses"].values()))[0]
        return len(online) >= count

    while not are_online():
        if wait([bench], timeout=0.5).done:
            bench.result()
            sys.exit(f"only {len(online)} of the {count} accounts of tim bench were seen online")
    if not receiver:
        return
    for account, termtyp in online.items():
        address = {"provider": "web", "address": f"{receiver.origin}/{account}"}
        call("PUT", f"/accounts/{account}/push/{termtyp}", address)


def send_rate(options: argparse.Namespace, root: Path, engine: str, load: str, receiver: Receiver | None) -> float:
    """A first run creates the accounts. With push on, each of them has a registration in the second."""
    command = [str(options.node), "admin-token", "bench", "--role", "operate"]
    made = subprocess.run(command, capture_output=True, text=True, check=True)
    (root / "administrators.toml").write_text(made.stdout)
    token = next(line for line in made.stderr.splitlines() if line.startswith("tim-admin-"))
    config = f'admin.tokens_file = "{root}/administrators.toml"\n' + (push_config(root, receiver) if receiver else "")
    pairs, window = WORKLOADS[load]
    arguments = f"direct --pairs {pairs} --window {window}"
    with fresh_site(options, root, engine, config) as site:
        with serving(site, options.node) as pid, ThreadPoolExecutor(1) as pool:
            first = pool.submit(site.load, pid, f"{arguments} --rate 100 --duration 3s")
            register_online(site, token, first, 2 * pairs, receiver)
            first.result()
        with serving(site, options.node) as pid:
            return rate(site.load(pid, arguments))


def push(options: argparse.Namespace, root: Path) -> None:
    print("| Workload | Result | Target |\n|---|---|---|")
    receiver = Receiver(options.response_millis / 1000)
    with receiver.running():
        config = push_config(root, receiver) + "accounts.allow_non_friend_messages = true\n"
        for engine in options.databases if "wake" in options.workloads else []:
            with fresh_site(options, root, engine, config) as site, serving(site, options.node):
                wake_latency(options, site, receiver)
        for engine in options.databases if "send" in options.workloads else []:
            for load in WORKLOADS:
                runs = [
                    [send_rate(options, root, engine, load, target) for target in (None, receiver)]
                    for _ in range(options.runs)
                ]
                off, on = (list(rates) for rates in zip(*runs, strict=True))
                result = f"{spread(off)} → {spread(on)}, {100 * statistics.median(on) / statistics.median(off):.0f} %"
                row(f"{engine}, {load}: messages/s with push off → on", result, "90 %")
