"""A relay on loopback that delays a database's responses. It is a process of its own, so that no client slows it."""

import select
import socket
import subprocess
import sys
import threading
import time
from collections import deque
from contextlib import suppress

CHUNK_BYTES = 1 << 16
# Limits the data in flight per connection, as a TCP window does.
CHUNKS_MAX = 256


class Delay:
    """Forwards `self.port` to `port`."""

    def __init__(self, port: int, round_trip_millis: float) -> None:
        with socket.create_server(("127.0.0.1", 0)) as listener:
            self.port: int = listener.getsockname()[1]
            command = [sys.executable, "-I", __file__, *map(str, (listener.fileno(), port, round_trip_millis))]
            self.process = subprocess.Popen(command, stdin=subprocess.PIPE, pass_fds=[listener.fileno()])

    def close(self) -> None:
        self.process.communicate()


def forward(source: socket.socket, target: socket.socket, seconds: float) -> None:
    """Sends each chunk `seconds` after its arrival. The end of the stream is an empty chunk."""
    chunks: deque[tuple[float, bytes]] = deque()
    with suppress(OSError):
        while True:
            if chunks and (wait := chunks[0][0] - time.monotonic()) <= 0:
                if not (data := chunks.popleft()[1]):
                    break
                target.sendall(data)
            elif not chunks or select.select([source] * (len(chunks) < CHUNKS_MAX), [], [], wait)[0]:
                data = source.recv(CHUNK_BYTES)
                chunks.append((time.monotonic() + seconds, data))
    with suppress(OSError):
        target.shutdown(socket.SHUT_RDWR)


def relay(client: socket.socket, port: int, seconds: float) -> None:
    with suppress(OSError), client, socket.create_connection(("127.0.0.1", port)) as server:
        for each in (client, server):
            each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        requests = threading.Thread(target=forward, args=(client, server, 0), daemon=True)
        requests.start()
        forward(server, client, seconds)
        requests.join()


def main() -> None:
    """Runs until its input is closed."""
    listener, port, seconds = socket.socket(fileno=int(sys.argv[1])), int(sys.argv[2]), float(sys.argv[3]) / 1e3
    while sys.stdin not in select.select([listener, sys.stdin], [], [])[0]:
        threading.Thread(target=relay, args=(listener.accept()[0], port, seconds), daemon=True).start()


if __name__ == "__main__":
    main()
