"""A relay on loopback that delays or cuts connections. It is a process of its own, so that no client slows it."""

import os
import select
import socket
import subprocess
import sys
import threading
import time
from collections import deque
from contextlib import suppress
from weakref import WeakSet

CHUNK_BYTES = 1 << 16
# Limits the data in flight per connection, as a TCP window does.
CHUNKS_MAX = 256
CUT, HEAL = b"c", b"h"


class Delay:
    """Forwards `self.port` to `port`. Responses get the whole delay, unless it is symmetric."""

    def __init__(self, port: int, round_trip_millis: float, is_symmetric: bool = False) -> None:
        seconds = round_trip_millis / 1e3
        delays = (seconds / 2, seconds / 2) if is_symmetric else (0, seconds)
        with socket.create_server(("127.0.0.1", 0)) as listener:
            self.port: int = listener.getsockname()[1]
            command = [sys.executable, "-I", __file__, *map(str, (listener.fileno(), port, *delays))]
            self.process = subprocess.Popen(
                command, bufsize=0, stdin=subprocess.PIPE, stdout=subprocess.PIPE, pass_fds=[listener.fileno()]
            )

    def cut(self) -> None:
        """Closes all connections, and each new one until `heal`."""
        self.command(CUT)

    def heal(self) -> None:
        self.command(HEAL)

    def command(self, byte: bytes) -> None:
        assert self.process.stdin and self.process.stdout
        self.process.stdin.write(byte)
        if self.process.stdout.read(1) != byte:
            sys.exit("the relay has exited; see its error above")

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


def relay(client: socket.socket, port: int, request_seconds: float, response_seconds: float) -> None:
    with suppress(OSError), client, socket.create_connection(("127.0.0.1", port)) as server:
        for each in (client, server):
            each.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        requests = threading.Thread(target=forward, args=(client, server, request_seconds), daemon=True)
        requests.start()
        forward(server, client, response_seconds)
        requests.join()


def main() -> None:
    """Echoes each command once it has taken effect, and runs until its input is closed."""
    listener, port = socket.socket(fileno=int(sys.argv[1])), int(sys.argv[2])
    delays = [float(word) for word in sys.argv[3:]]
    clients: WeakSet[socket.socket] = WeakSet()
    state = HEAL
    while True:
        if sys.stdin in select.select([listener, sys.stdin], [], [])[0]:
            if not (state := os.read(sys.stdin.fileno(), 1)):
                return
            if state == CUT:
                for client in clients:
                    with suppress(OSError):
                        client.shutdown(socket.SHUT_RDWR)
            os.write(sys.stdout.fileno(), state)
        elif state == CUT:
            listener.accept()[0].close()
        else:
            client = listener.accept()[0]
            clients.add(client)
            threading.Thread(target=relay, args=(client, port, *delays), daemon=True).start()


if __name__ == "__main__":
    main()
