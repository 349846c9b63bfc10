"""The control API of healthy nodes on two evenly filled databases. The field numbers are those of node.proto."""

import base64
import json
import random
import subprocess
import sys
from functools import cache
from ipaddress import IPv4Address
from pathlib import Path

from .deployment import SLOTS

DATABASES = ("d0", "d1")
FIRST_ADDRESS = IPv4Address("127.83.0.1")
PEER_PORT = 5083
SERVICE = "/tim.control.v1.NodeControl"
SERVING = 2
FEATURE_LEVEL = 7
BUCKETS = 4_096
# Each call gets one of these variants of its reply, whose counters and samples differ as they do under traffic.
VARIANTS = (1, 2)


def varint(number: int) -> bytes:
    return bytes([number]) if number < 128 else bytes([number & 127 | 128]) + varint(number >> 7)


def field(number: int, value: int | str | bytes) -> bytes:
    if isinstance(value, int):
        return varint(number << 3) + varint(value)
    content = value.encode() if isinstance(value, str) else value
    return varint(number << 3 | 2) + varint(len(content)) + content


def framed(message: bytes) -> str:
    return base64.b64encode(b"\0" + len(message).to_bytes(4, "big") + message).decode()


def status_reply(node: str, members: list[str], variant: int) -> str:
    identity = field(1, node) + field(3, "0.8.0") + field(4, SERVING) + field(6, 1)
    levels = field(18, FEATURE_LEVEL) + field(19, FEATURE_LEVEL)
    traffic = field(9, 100 * variant) + field(23, 1_000 * variant)
    ranges = (field(1, SLOTS * n // len(DATABASES)) + field(2, name) + field(3, 1) for n, name in enumerate(DATABASES))
    partition_map = field(10, field(1, 1) + b"".join(field(2, each) for each in ranges))
    voters = b"".join(field(7, member) for member in members)
    control_group = field(11, field(1, 1) + field(4, node == members[0]) + voters + field(8, 10))
    databases = b"".join(field(12, field(1, name) + field(3, True)) for name in DATABASES)
    storage_key = field(32, field(1, 1) + field(2, 1) + field(3, 1))
    return framed(identity + levels + traffic + partition_map + control_group + databases + storage_key)


@cache
def balance_reply(variant: int) -> str:
    noise = random.Random(variant)
    sizes, rows, written = (
        b"".join(varint(round(mean * noise.uniform(0.8, 1.2))) for _ in range(BUCKETS)) for mean in (1e7, 25e3, 3e4)
    )
    return framed(field(1, field(1, sizes) + field(2, rows) + field(3, written) + field(5, 20_000)))


class SimulatedNodes:
    def __init__(self) -> None:
        script = Path(__file__).with_name("grpc_replies.mjs")
        self.process = subprocess.Popen(["node", script], stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)
        self.count = 0

    def start(self, node: str, members: list[str], secret: dict[str, str]) -> str:
        """Starts a node with its certificate from the Secret's data, and returns its loopback address."""
        host = str(FIRST_ADDRESS + self.count)
        self.count += 1
        files = {"ca": "ca.crt", "cert": f"{node}.crt", "key": f"{node}.key"}
        description = {
            "address": {"host": host, "port": PEER_PORT},
            "tls": {name: base64.b64decode(secret[file]).decode() for name, file in files.items()},
            "replies": {
                f"{SERVICE}/Status": [status_reply(node, members, variant) for variant in VARIANTS],
                f"{SERVICE}/Balance": list(map(balance_reply, VARIANTS)) if node == members[0] else [framed(b"")],
            },
        }
        print(json.dumps(description), file=self.process.stdin, flush=True)
        if not (self.process.stdout and self.process.stdout.readline()):
            sys.exit(f"cannot listen on {host}:{PEER_PORT}. Stop any node that uses this port on all addresses.")
        return host

    def close(self) -> None:
        self.process.kill()
        self.process.wait()
