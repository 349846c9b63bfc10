"""Messages through mailboxes, compared with ordinary messages on the same node."""

import argparse
from pathlib import Path

from .cluster import fresh_cluster
from .repartition import row
from .support import Figures, rate, spread

NO_RATE_LIMITS = "mailboxes: {requests_per_second: 0, requests_per_address_per_second: 0, requests_per_node_per_second: 0}"


def latency(figures: Figures) -> str:
    delivery = figures["delivery"]
    return f"{delivery['p50Milliseconds']:.1f} / {delivery['p99Milliseconds']:.1f}"


def private_contacts(options: argparse.Namespace, root: Path) -> None:
    print("| Measurement | Result | Target |")
    print("|---|---|---|")
    with fresh_cluster(options, root, options.database) as cluster:
        manifest = cluster.directory / "bench.yaml"
        cluster.down()
        manifest.write_text(
            manifest.read_text().replace(
                "limits: {", f"{NO_RATE_LIMITS}\n      limits: {{"
            )
        )
        cluster.up()
        duration = f"--duration {options.seconds}s"
        load = f"--pairs {options.pairs} --window {options.window} {duration}"
        runs = [
            [rate(cluster.bench(f"{name} {load}")) for name in ("direct", "mailboxes")]
            for _ in range(options.runs)
        ]
        title = f"{options.pairs} pairs with {options.window} in flight, messages/s"
        row(f"Ordinary, {title}", spread([ordinary for ordinary, _ in runs]))
        row(f"Through mailboxes, {title}", spread([private for _, private in runs]))
        row(
            "Ratio, %",
            spread([100 * private / ordinary for ordinary, private in runs]),
            "33",
        )
        paced = cluster.bench(
            f"mailboxes --pairs {options.pairs} --rate {options.rate} {duration}"
        )
        row(
            f"Delivery through mailboxes at {options.rate:,} messages/s, p50 / p99, ms",
            latency(paced),
            "p99 100",
        )
        row(
            "Delivery between two SDK clients, p50 / p99, ms",
            latency(cluster.bench(f"private {duration}")),
            "p99 100",
        )
