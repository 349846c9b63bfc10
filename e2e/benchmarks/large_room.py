"""Compares a room with many offline members to one that has only its online members."""

import argparse
from contextlib import closing
from dataclasses import replace
from pathlib import Path

from .client import Session
from .deployment import Shape
from .generator import generating
from .results import Rows
from .seed import PASSWORD, Accounts
from .servers import Server, local_clusters, repeat_on
from .support import percentile

PEER_ITEMS = "tim_peer_items_total"


def create_room(server: Server, members: Accounts) -> Accounts:
    others = (members.member("room", number) for number in range(1, members.count))
    server.seed(members.records(), [members.room("room", 0)], others)
    with closing(Session(server.nodes[0].ports["client"], members.named(0)["name"], PASSWORD)) as founder:
        room = founder.call("conversations", limit=1)["conversations"][0]["room"]
        # Makes the room's home load its members.
        founder.send({"msType": 3, "roomTid": {"node": room}, "dataString": "first"})
    return replace(members, room_ids=(room,))


def measure(server: Server, rooms: list[Accounts]) -> Rows:
    options = server.options
    arguments = f"rooms --members {options.online} --rate {options.rate} --duration {options.seconds}s"
    for members in rooms:
        with generating(server, server.nodes, members, arguments) as generator:
            phases, figures = generator.follow([None]), generator.figures()
        server.await_quiet()
        costs, messages = phases[0], max(1, figures["operations"])
        totals = {
            "Per message: node CPU, ms": 1e3 * costs.seconds["node"],
            "Database CPU, ms": 1e3 * costs.seconds["database"],
            "Generator CPU, ms": 1e3 * costs.seconds["generator"],
            "Statements": sum(costs.calls.values()),
            "Peer packets": sum(costs.packets.values()),
            **{f"Peer items: {kind}": count for kind, count in sorted(costs.by_label(PEER_ITEMS).items())},
        }
        last = {f"Last delivery: {which}, ms": percentile(figures["lastDelivery"], which) for which in ("p50", "max")}
        yield f"{members.count:,} members", last | {title: total / messages for title, total in totals.items()}


def large_room(options: argparse.Namespace, root: Path) -> None:
    sizes = [Accounts("small", options.online), Accounts("large", options.online + options.offline)]
    with local_clusters(options, root, Shape(3, 1)) as servers:
        rooms = {server.name: [create_room(server, members) for members in sizes] for server in servers}
        repeat_on(servers, lambda server: measure(server, rooms[server.name]))
