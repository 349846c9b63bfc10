"""Compares a room with many offline members to one that has only its online members."""

import argparse
from contextlib import closing
from dataclasses import replace
from pathlib import Path

from .client import Session
from .counts import PEER_ITEMS, breakdown
from .deployment import Shape, in_parallel
from .generator import generating
from .growth import header, row
from .seed import PASSWORD, Accounts
from .servers import Server, local_clusters
from .support import percentile


def create_room(server: Server, members: Accounts) -> Accounts:
    others = (members.member("room", number) for number in range(1, members.count))
    server.seed(members.records(), [members.room("room", 0)], others)
    with closing(Session(server.nodes[0].ports["client"], members.named(0)["name"], PASSWORD)) as founder:
        room = founder.call("conversations", limit=1)["conversations"][0]["room"]
        # Makes the room's home load its members.
        founder.send({"msType": 3, "roomTid": {"node": room}, "dataString": "first"})
    return replace(members, room_ids=(room,))


def measure(options: argparse.Namespace, server: Server, members: Accounts) -> None:
    server.await_caches()
    arguments = f"rooms --members {options.online} --rate {options.rate} --duration {options.duration}"
    with generating(server, server.nodes, members, arguments) as generator:
        phases, figures = generator.follow([None]), generator.figures()
    costs, messages = phases[0], max(1, figures["operations"])
    latencies = [percentile(figures["lastDelivery"], which) for which in ("p50", "max")]
    totals = [1e3 * costs.seconds[process] for process in ("node", "database", "generator")]
    totals += [sum(costs.calls.values()), sum(costs.packets.values())]
    numbers = [members.count, figures["operations"], *latencies, *(total / messages for total in totals)]
    row(server.name, *(f"{number:,.0f}" for number in numbers), breakdown(costs, PEER_ITEMS, messages))
    server.await_quiet()


def large_room(options: argparse.Namespace, root: Path) -> None:
    sizes = [Accounts("small", options.online), Accounts("large", options.online + options.offline)]
    with local_clusters(options, root, Shape(3, 1)) as servers:
        rooms = in_parallel(lambda server: [create_room(server, members) for members in sizes], servers)
        costs = ("Per message: node CPU, ms", "Database CPU, ms", "Generator CPU, ms", "Statements", "Peer packets")
        header("Build", "Members", "Messages", "Last delivery: p50, ms", "Slowest, ms", *costs, "Peer items")
        for server, both in zip(servers, rooms, strict=True):
            for members in both:
                with server.case():
                    measure(options, server, members)
