"""Creates accounts, friendships and rooms with the bulk import."""

import itertools
import json
import sys
import urllib.request
from collections.abc import Iterable, Iterator
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass

from .deployment import OPENER, Node
from .support import Figures

PASSWORD = "benchmark"
PASSWORD_HASH = "$argon2id$v=19$m=64,t=1,p=1$YmVuY2htYXJr$FIu8Nycx/+5kupgIW7TAdoszvB3kwXoXNFXfxDrNVM0"
# The defaults of `tim bench app`.
GROUP_SIZE = 32
ROOM_SIZE = 16
BATCH_RECORDS = 2_000
LANES = 2


@dataclass(frozen=True)
class Accounts:
    """Numbered accounts with one password."""

    prefix: str
    count: int
    domain: str = ""
    room_ids: tuple[str, ...] = ()
    # The token of the guests who watch the first room.
    guest: str | None = None

    def document(self) -> str:
        """Returns the file for `tim bench --accounts`."""
        fields = {"prefix": self.prefix, "password": PASSWORD, "domain": self.domain, "rooms": self.room_ids}
        return json.dumps(fields | ({"guest": self.guest} if self.guest else {}))

    def named(self, suffix: object) -> Figures:
        return {"name": f"{self.prefix}{suffix}"} | ({"domain": self.domain} if self.domain else {})

    def records(self) -> Iterator[Figures]:
        for number in range(self.count):
            yield {"type": "account", "account": self.named(number), "passwordHash": PASSWORD_HASH}

    def friendships(self, group_size: int) -> Iterator[Figures]:
        for number in range(self.count):
            for other in range(number - number % group_size, number):
                yield {"type": "friendship", "account": self.named(number), "peer": self.named(other)}

    def room(self, name: str, founder: int) -> Figures:
        return {"type": "room", "room": self.named(name), "founder": self.named(founder), "private": False}

    def member(self, name: str, number: int) -> Figures:
        return {"type": "member", "room": self.named(name), "account": self.named(number)}

    def of_app(self) -> list[Iterable[Figures]]:
        """Returns the stages that create the topology of `tim bench app`."""
        rooms = (self.room(f"room{n // ROOM_SIZE}", n) for n in range(0, self.count, ROOM_SIZE))
        members = (self.member(f"room{n // ROOM_SIZE}", n) for n in range(self.count) if n % ROOM_SIZE)
        return [self.records(), self.friendships(GROUP_SIZE), rooms, members]


def import_records(node: Node, token: str, records: Iterable[Figures]) -> None:
    """Sends batches concurrently, so the records must not refer to each other."""

    def send(batch: str) -> None:
        headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/x-ndjson"}
        request = urllib.request.Request(f"{node.admin_url.rstrip('/')}/api/v1/import", batch.encode(), headers)
        try:
            with OPENER.open(request, timeout=300) as response:
                result = json.load(response)
        except OSError as error:
            sys.exit(f"the import failed: {error}")
        if "refused" in result["outcomes"]:
            sys.exit(f"the import refused records: {result['notes'][:3]}")

    lines = map(json.dumps, records)
    with ThreadPoolExecutor(LANES) as pool:
        list(pool.map(send, iter(lambda: "\n".join(itertools.islice(lines, BATCH_RECORDS)), "")))
