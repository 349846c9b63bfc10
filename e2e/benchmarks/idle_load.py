"""Load processes that hold sessions which only ping. Each has its own open files and source address."""

import json
import os
import select
import socket
import subprocess
import sys
import time
from collections import Counter
from contextlib import ExitStack
from pathlib import Path

from .client import BINARY, FINAL, PING, Session, frame
from .deployment import in_parallel
from .seed import PASSWORD
from .support import Figures

PREFIX = "idle"
# A port per session stays well within the ephemeral range, and a file within a hard limit of 20,000.
SESSIONS_PER_PROCESS = 12_500
LOGINS_IN_FLIGHT = 128
LOGIN_TIMEOUT_SECONDS = 10
LOGIN_ATTEMPTS_MAX = 8
BACKOFF_SECONDS = 0.1
TICK_SECONDS = 0.01
# From linux/in.h. Without it, `bind` reserves a port that no other process can use to connect.
IP_BIND_ADDRESS_NO_PORT = 24
PING_FRAME = bytes([FINAL | BINARY, 0x81]) + bytes(4) + frame(PING)


def log_in(source: str, port: int, number: int) -> socket.socket:
    """Makes one attempt. Raises `OSError` or `SystemExit`."""
    with ExitStack() as stack:
        connection = stack.enter_context(socket.socket())
        connection.settimeout(LOGIN_TIMEOUT_SECONDS)
        connection.setsockopt(socket.IPPROTO_IP, IP_BIND_ADDRESS_NO_PORT, 1)
        connection.bind((source, 0))
        connection.connect(("127.0.0.1", port))
        Session(port, f"{PREFIX}{number}", PASSWORD, connection).stream.close()
        stack.pop_all()
    return connection


class Holder:
    """The sessions of one load process. It reads a ping's response with the next ping, so it needs no event loop."""

    def __init__(self, source: str) -> None:
        self.source = source
        self.files: list[int] = []
        self.awaiting: set[int] = set()
        self.next = 0
        self.counts: Counter[str] = Counter()

    def add(self, logins: list[tuple[int, int]], threads: int) -> None:
        pending = iter(logins)
        retries = in_parallel(lambda _: sum(self.add_one(*login) for login in pending), range(threads))
        self.counts["retries"] += sum(retries)

    def add_one(self, port: int, number: int) -> int:
        """Returns the number of retries."""
        for attempt in range(LOGIN_ATTEMPTS_MAX):
            try:
                connection = log_in(self.source, port, number)
            except (OSError, SystemExit) as error:
                cause = str(error)
                time.sleep(BACKOFF_SECONDS * 2**attempt)
            else:
                connection.setblocking(False)
                self.files.append(connection.detach())
                return attempt
        sys.exit(f"a login failed {LOGIN_ATTEMPTS_MAX} times: {cause}")

    def ping_next(self) -> None:
        self.next = (self.next + 1) % len(self.files)
        file = self.files[self.next]
        try:
            if file in self.awaiting and not os.read(file, 256):
                raise ConnectionError
            os.write(file, PING_FRAME)
        except BlockingIOError:
            self.counts["late"] += 1
        except OSError:
            self.counts["lost"] += 1
            self.awaiting.discard(file)
            os.close(self.files.pop(self.next))
        else:
            self.awaiting.add(file)
            self.counts["pings"] += 1

    def ping_until_input(self, interval: float) -> None:
        """Spreads the pings evenly. A process that is short of CPU time makes up for at most a second."""
        due, last = 0.0, time.monotonic()
        while not select.select([sys.stdin], [], [], TICK_SECONDS)[0]:
            now = time.monotonic()
            due += len(self.files) * min(now - last, 1) / interval
            last = now
            while due >= 1 and self.files:
                due -= 1
                self.ping_next()


def main() -> None:
    """Responds to each line with its totals, and runs until its input is closed."""
    holder = Holder(sys.argv[1])
    for line in sys.stdin:
        request = json.loads(line)
        holder.add(request.get("logins", []), request.get("threads", 0))
        print(json.dumps(holder.counts), flush=True)
        holder.ping_until_input(request["interval"])


class Load:
    """Holds up to `capacity` sessions, of the accounts that are numbered from 0."""

    def __init__(self, capacity: int, ping_seconds: float) -> None:
        self.sessions = 0
        self.ping_seconds = ping_seconds
        count = -(-capacity // SESSIONS_PER_PROCESS)
        self.processes = [
            subprocess.Popen(
                [sys.executable, "-m", __name__, f"127.1.0.{number + 1}"],
                cwd=Path(__file__).parents[1],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                text=True,
            )
            for number in range(max(2, count))
        ]

    def grow(self, sessions: int, ports: list[int]) -> None:
        """Spreads further sessions evenly over the nodes and the processes. No session pings meanwhile."""
        logins = [(ports[number % len(ports)], number) for number in range(self.sessions, sessions)]
        count = len(self.processes)
        threads = max(1, LOGINS_IN_FLIGHT // count)
        shares = [logins[len(logins) * n // count : len(logins) * (n + 1) // count] for n in range(count)]
        self.call([{"logins": share, "threads": threads, "interval": float("inf")} for share in shares])
        self.sessions = sessions
        self.totals()

    def totals(self) -> Counter[str]:
        """Applies `ping_seconds`, and returns the `pings`, `late` responses, `lost` sessions and login `retries`."""
        return self.call([{"interval": self.ping_seconds}] * len(self.processes))

    def call(self, requests: list[Figures]) -> Counter[str]:
        totals: Counter[str] = Counter()
        for process, request in zip(self.processes, requests, strict=True):
            print(json.dumps(request), file=process.stdin, flush=True)
        for process in self.processes:
            assert process.stdout
            totals.update(json.loads(process.stdout.readline() or sys.exit("a load process has exited; see its error above")))
        return totals

    def close(self) -> None:
        for process in self.processes:
            process.kill()
        for process in self.processes:
            process.communicate()


if __name__ == "__main__":
    main()
