"""A minimal blocking client for the JSON encoding, so that the benchmarks need only the standard library."""

import base64
import http.client
import json
import os
import socket
import sys
from collections.abc import Callable
from contextlib import closing

from .support import Figures

ACK, PING, REGISTER, LOGIN, OFFLINE, OFFLINE_END, REQUEST, MESSAGE, EXTENSION = 12, 13, 14, 16, 17, 18, 41, 90, 98
ADD_FRIEND, FRIENDS, NEW_ROOM = 4, 5, 8
NODES, USER_INFO = 42, 4
JSON_BIT = SYNC_BIT = 0x80
FINAL, BINARY, CLOSE = 0x80, 2, 8
TIMEOUT_SECONDS = 120
TEXT = "A chat message of a typical length, which is about eighty characters or less."


class Rejected(SystemExit):
    """An error response. It ends the program unless it is caught."""


def connect(port: int) -> closing[http.client.HTTPConnection]:
    return closing(http.client.HTTPConnection("127.0.0.1", port, timeout=TIMEOUT_SECONDS))


def frame(command: int, value: Figures | None = None) -> bytes:
    return bytes([command | JSON_BIT]) + (json.dumps(value).encode() if value else b"")


def register(port: int, name: str, password: str = "") -> str:
    """Returns the new account's ID."""
    with connect(port) as connection:
        connection.request("POST", "/tim2", frame(REGISTER, {"name": name, "pwd": password or name}))
        ack = json.loads(connection.getresponse().read()[1:])
    if not ack["ok"]:
        sys.exit(f"registration failed: {ack}")
    return str(ack["n"])


class Session:
    """A logged-in session that has opted in to the messenger extension. Exits on any error response."""

    def __init__(self, port: int, name: str, password: str = "", connection: socket.socket | None = None) -> None:
        self.socket = connection or socket.create_connection(("127.0.0.1", port), TIMEOUT_SECONDS)
        self.socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.stream = self.socket.makefile("rb")
        self.last_id = 0
        self.socket.sendall(
            b"GET /tim HTTP/1.1\r\nHost: localhost\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
            b"Sec-WebSocket-Version: 13\r\nSec-WebSocket-Key: " + base64.b64encode(os.urandom(16)) + b"\r\n\r\n"
        )
        if b" 101 " not in (status := self.stream.readline()):
            sys.exit(f"the WebSocket handshake failed: {status!r}")
        while self.stream.readline().strip():
            pass
        self.write(frame(LOGIN, {"name": name, "pwd": password or name, "extend": {"tim.extensions": "1"}}))
        self.account = str(self.receive(ACK)["n"])

    def close(self) -> None:
        self.write(b"", CLOSE)
        self.stream.close()
        self.socket.close()

    def write(self, data: bytes, opcode: int = BINARY) -> None:
        size = len(data)
        code, extended = (size, 0) if size < 126 else (126, 2) if size < 1 << 16 else (127, 8)
        length = bytes([0x80 | code]) + (size.to_bytes(extended, "big") if extended else b"")
        # An all-zero mask leaves the payload as it is.
        self.socket.sendall(bytes([FINAL | opcode]) + length + bytes(4) + data)

    def read(self) -> bytes:
        data = b""
        while True:
            header = self.stream.read(2)
            if len(header) < 2 or header[0] & 0xF == CLOSE:
                sys.exit("the node closed the connection")
            size = (
                header[1] if header[1] < 126 else int.from_bytes(self.stream.read(2 if header[1] == 126 else 8), "big")
            )
            payload = self.stream.read(size)
            if header[0] & 0xF < CLOSE:
                data += payload
                if header[0] & FINAL:
                    return data

    def receive(self, command: int, fits: Callable[[Figures], bool] = lambda _: True) -> Figures:
        """Confirms and skips the frames before the wanted one."""
        while True:
            data = self.read()
            start = 5 if data[0] & SYNC_BIT else 1
            if start == 5:
                self.write(frame(ACK) + data[1:5])
            value: Figures = json.loads(data[start:] or b"{}")
            if value.get("error"):
                raise Rejected(f"the node returned an error: {value}")
            if data[0] & ~SYNC_BIT == command and fits(value):
                return value

    def catch_up(self) -> None:
        self.write(frame(OFFLINE))
        self.receive(OFFLINE_END)

    def request(self, **request: object) -> Figures:
        """Sends a request of command 41 and returns its acknowledgement."""
        self.write(frame(REQUEST, request))
        return self.receive(ACK, lambda ack: ack["timType"] == REQUEST)

    def send(self, message: Figures, count: int = 1) -> int:
        """Sends copies of a message, waits until they are stored, and returns the last one's `mid`."""
        for _ in range(count):
            self.last_id += 1
            self.write(frame(MESSAGE, {"odType": 1, "id": self.last_id} | message))
        return int(self.receive(MESSAGE, lambda echo: echo.get("id") == self.last_id)["mid"])

    def call(self, op: str, **request: object) -> Figures:
        """Sends a request of command 98 and returns its response."""
        self.start_call(op, **request)
        return self.response()

    def start_call(self, op: str, **request: object) -> None:
        self.last_id += 1
        self.write(frame(EXTENSION, {"id": self.last_id, "op": op} | request))

    def response(self) -> Figures:
        """Waits for the response to the latest call."""
        return self.receive(EXTENSION, lambda response: response.get("id") == self.last_id)
