"""A year of synthetic history: conversations, rooms and accounts of skewed sizes, with edits and files."""

import itertools
import json
import random
import sys
import time
import urllib.request
from collections.abc import Iterator
from dataclasses import dataclass

from . import chat_text
from .deployment import OPENER, in_parallel
from .seed import BATCH_RECORDS, LANES, ROOM_SIZE, Accounts, import_records
from .servers import Server
from .support import Figures

YEAR_SECONDS = 365 * 86_400
MESSAGES_PER_CONVERSATION = 500
MESSAGES_PER_EDIT = 1_000
MESSAGES_PER_FILE = 5_000
MEMBERS_MAX = 1_000
FILE_BYTES = 32 << 10


def call(server: Server, method: str, path: str, body: Figures | bytes | None = None) -> Figures:
    """Calls the admin API."""
    kind = "octet-stream" if isinstance(body, bytes) else "json"
    headers = {"Authorization": f"Bearer {server.token_file.read_text().strip()}", "Content-Type": f"application/{kind}"}
    data = json.dumps(body).encode() if isinstance(body, dict) else body
    url = f"{server.nodes[0].admin_url.rstrip('/')}/api/v1/{path}"
    try:
        with OPENER.open(urllib.request.Request(url, data, headers, method=method), timeout=60) as response:
            return dict(json.loads(response.read() or "{}"))
    except OSError as error:
        sys.exit(f"{method} {path} failed: {error}")


@dataclass(frozen=True)
class Conversation:
    accounts: Accounts
    members: tuple[int, ...]
    # Empty for a direct conversation.
    room: str
    size: int

    def sender(self, number: int) -> Figures:
        return self.accounts.named(self.members[number % len(self.members)])

    def message(self, number: int, seconds: float) -> Figures:
        place = {"room": self.accounts.named(self.room)} if self.room else {"to": self.sender(number + 1)}
        text = chat_text.line(f"{self.room or self.members} {number}")
        fields = {"id": number + 1, "from": self.sender(number), "sentAt": round(1e3 * seconds), "text": text}
        return {"type": "message"} | fields | place


class History:
    """The same sizes give the same history. Some of its rooms are those of the app's users."""

    def __init__(self, messages: int, users: Accounts) -> None:
        count = max(20, messages // MESSAGES_PER_CONVERSATION)
        self.messages, self.others = messages, Accounts("old", count + 1)
        self.conversations: list[Conversation] = []
        scale, generator = messages / sum(1 / (rank + 5) for rank in range(count)), random.Random(1)
        for rank in range(count):
            size, first = round(scale / (rank + 5)), rank // 5 * ROOM_SIZE
            if rank % 5 == 0:
                members = range(max(3, min(count, MEMBERS_MAX) * 5 // (rank + 5)))
                chosen = Conversation(self.others, tuple(rank // 2 + n for n in members), f"room{rank}", size)
            elif rank % 5 == 1 and first < users.count:
                chosen = Conversation(users, tuple(range(first, first + ROOM_SIZE)), f"room{rank // 5}", size)
            else:
                chosen = Conversation(self.others, (int(rank * generator.random() ** 3), rank), "", size)
            self.conversations.append(chosen)

    def of_others(self) -> list[Conversation]:
        return [each for each in self.conversations if each.accounts == self.others]

    def store(self, server: Server) -> None:
        others, rooms = self.others, [each for each in self.of_others() if each.room]
        pairs = (each for each in self.of_others() if not each.room)
        server.seed(
            others.records(),
            ({"type": "friendship", "account": each.sender(0), "peer": each.sender(1)} for each in pairs),
            (others.room(each.room, each.members[0]) for each in rooms),
            (others.member(each.room, member) for each in rooms for member in each.members[1:]),
        )
        in_parallel(lambda lane: send(server, year_of(server, self.conversations[lane::LANES])), range(LANES))
        share = self.messages / MESSAGES_PER_EDIT / sum(each.size for each in rooms)
        for room in rooms:
            edit(server, room, share)

    def add_a_hundredth(self, server: Server) -> None:
        share, now = self.messages / 100 / sum(each.size for each in self.of_others()), time.time()
        send(server, (c.message(c.size + n, now) for c in self.of_others() for n in range(round(share * c.size))))


def year_of(server: Server, conversations: list[Conversation]) -> Iterator[Figures]:
    """Spreads each conversation's messages over the year, and uploads their files."""
    start, counter, generator = time.time() - YEAR_SECONDS, itertools.count(1), random.Random(2)
    for each in conversations:
        for number in range(each.size):
            message = each.message(number, start + YEAR_SECONDS * (number + generator.random()) / each.size)
            if next(counter) % MESSAGES_PER_FILE == 0:
                message["file"] = {"path": "photo.jpg"}
                body = f"{json.dumps(message)}\n".encode() + generator.randbytes(FILE_BYTES)
                call(server, "POST", f"import/files?size={FILE_BYTES}", body)
            yield message


def send(server: Server, messages: Iterator[Figures]) -> None:
    """Imports one batch after another, which keeps each conversation in order."""
    while batch := list(itertools.islice(messages, BATCH_RECORDS)):
        import_records(server.nodes[0], server.token_file.read_text().strip(), batch)


def edit(server: Server, room: Conversation, share: float) -> None:
    for number in random.Random(3).sample(range(room.size), round(share * room.size)):
        names = {"accounts": [room.sender(number)], "rooms": [room.accounts.named(room.room)]}
        ids = call(server, "POST", "import/lookup", names)
        source = {"conversation": ids["rooms"][0], "id": str(number + 1)}
        (stored,) = call(server, "POST", "import/lookup", {"messages": [source]})["messages"]
        call(server, "PUT", f"accounts/{ids['accounts'][0]}/rooms/{ids['rooms'][0]}/history/{stored}", {"text": "edited"})
