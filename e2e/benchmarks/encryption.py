"""The targets of end-to-end encryption, and the time and memory of an export and its import."""

import argparse
import os
import select
import subprocess
import sys
import time
from pathlib import Path

from .cluster import Cluster, fresh_cluster
from .repartition import row

TEXT = "x" * 56


def targets(options: argparse.Namespace, cluster: Cluster) -> None:
    figures = cluster.bench(f"encrypted --messages {options.messages} --members {options.members}")
    result = figures["encryption"]
    page, room = result["historyPage"], result["firstRoomMessage"]
    row("Ciphertext of a 64-byte text, bytes", f"{result['ciphertextBytes']}", "450")
    row("Its whole Thrift frame, bytes", f"{result['frameBytes']}")
    title = f"Page of 30 from {options.messages:,} messages on a new device"
    row(f"{title}, p50 / p99, ms", f"{page['p50Milliseconds']:.1f} / {page['p99Milliseconds']:.1f}", "p99 100")
    row("Requests per page, at most", f"{result['historyPageRequests']}", "2")
    times = f"{room['p50Milliseconds']:,.0f} / {room['maxMilliseconds']:,.0f}"
    row(f"First message to {options.members:,} members, median / maximum of {room['count']}, ms", times, "2,000")


def command(cluster: Cluster, arguments: str) -> list[str]:
    return [str(cluster.program), "--dir", str(cluster.directory), *arguments.split()]


def chat(cluster: Cluster, name: str, peer: str, messages: int) -> None:
    """Sends encrypted messages with `tim chat`."""
    arguments = command(cluster, f"chat --as {name} {peer} --encrypt")
    pipe, quiet = subprocess.PIPE, subprocess.DEVNULL
    with subprocess.Popen(arguments, cwd=cluster.directory, stdin=pipe, stdout=pipe, stderr=quiet, text=True) as tim:
        assert tim.stdin and tim.stdout
        for number in range(messages):
            print(f"{number:07} {TEXT}", file=tim.stdin, flush=True)
            if not select.select([tim.stdout], [], [], 60)[0] or "stored" not in tim.stdout.readline():
                sys.exit(f"tim chat stopped after {number} messages")
    if tim.returncode != 0:
        sys.exit(f"{' '.join(arguments)} failed")


def measure(cluster: Cluster, arguments: str, expected: str) -> str:
    """Returns the command's duration and peak resident memory."""
    started = time.monotonic()
    pipe = subprocess.PIPE
    with subprocess.Popen(command(cluster, arguments), cwd=cluster.directory, stdout=pipe, text=True) as tim:
        assert tim.stdout
        output = tim.stdout.read()
        _, status, usage = os.wait4(tim.pid, 0)
    if status != 0 or expected not in output:
        sys.exit(f"tim {arguments} failed:\n{output}")
    return f"{time.monotonic() - started:.1f} s, {usage.ru_maxrss / 1024:.0f} MiB"


def export(options: argparse.Namespace, cluster: Cluster) -> None:
    # Both need keys, and bob's friend request needs alice's account.
    chat(cluster, "alice", "bob", 0)
    chat(cluster, "bob", "alice", 0)
    sent = 0
    for count in sorted(options.exported):
        chat(cluster, "alice", "bob", count - sent)
        sent, name, expected = count, f"bob-{count}.jsonl", f" {count:,} messages"
        result = measure(cluster, f"export --as bob {name}", expected)
        with (cluster.directory / name).open() as lines:
            if sum(TEXT in line for line in lines) != count:
                sys.exit(f"{name} lacks decrypted messages")
        row(f"Export of {count:,} encrypted messages, time and peak memory", result, "bounded")
        row("Its import", measure(cluster, f"import --as bob {name}", expected), "bounded")


def encryption(options: argparse.Namespace, root: Path) -> None:
    print("| Measurement | Result | Target |")
    print("|---|---|---|")
    with fresh_cluster(options, root, options.database) as cluster:
        manifest = cluster.directory / "bench.yaml"
        cluster.down()
        manifest.write_text(manifest.read_text().replace("limits: {", "limits: {encrypted_room_members_max: 1000, "))
        cluster.up()
        if "targets" in options.workloads:
            targets(options, cluster)
        if "export" in options.workloads:
            export(options, cluster)
